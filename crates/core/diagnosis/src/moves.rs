//! Members that have moved to another peer URL, and the commands that correct the list of members.

use std::collections::BTreeMap;

use proto::quoratepb::Finding;

use crate::cluster::Cluster;
use crate::finding::{Parts, shell_word, shown, warning};

/// Peer URLs by the ID of their member.
type Urls = BTreeMap<u64, Vec<String>>;

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let listed: Urls = cluster.members.iter().map(|member| (member.id, member.peer_urls.clone())).collect();
    // The flag of a member may well differ from the list, as long as the others reach it.
    let is_missed = |id: u64| cluster.links_to(id).any(|(_, link)| link.has_failed());
    let moved: Urls = cluster
        .reporting()
        .filter(|facts| !facts.moved_to.is_empty() && facts.moved_to != listed[&facts.id] && is_missed(facts.id))
        .map(|facts| (facts.id, facts.moved_to.clone()))
        .collect();
    let Some(first) = moved.keys().next() else { return };
    findings.retain(|finding| finding.kind != "link-broken" || !moved.contains_key(&finding.member_id));

    let text = |urls: &[String]| shown(urls.join(", ").as_bytes());
    let describe = |(id, urls): (&u64, &Vec<String>)| {
        format!("{} is listed at {}, but answers at {}.", cluster.name(*id), text(&listed[id]), text(urls))
    };
    let title = format!("The peer URL of {} has changed", cluster.names(moved.keys().copied()));
    let finding = warning("member-moved", title)
        .because(moved.iter().map(describe).collect::<Vec<_>>().join(" "))
        .so("The others can't connect to a member that has moved. An election may fail, and it may be unable to catch up.")
        .of(if moved.len() == 1 { *first } else { 0 });
    if cluster.leader.is_none() {
        findings.push(finding.remedy(
            "Only a majority can change the list of members. Give the members their old addresses back, and move one at a \
             time. If you can't, make a new cluster with etcdutl recover (docs/recovery.md).",
        ));
        return;
    }
    let finding = finding.remedy(
        "If members have got each other's data directories by mistake, stop them and give them back. Otherwise correct the \
         list of members, in this order. If a URL is still taken, its holder first gets one that leads nowhere:",
    );
    findings.push(updates(listed, moved).into_iter().fold(finding, |finding, (id, urls)| {
        finding.run(format!("etcdctl member update {id:x} --peer-urls={}", shell_word(urls.join(",").as_bytes())))
    }));
}

/// The updates in an order that the cluster accepts. It refuses a URL that another member has, so two members can't
/// simply swap theirs.
fn updates(mut listed: Urls, mut moved: Urls) -> Vec<(u64, Vec<String>)> {
    let mut updates = Vec::new();
    loop {
        let holders = |id: u64| -> Vec<u64> {
            let holds = |urls: &[String]| urls.iter().any(|url| moved[&id].contains(url));
            listed.iter().filter(|(other, urls)| **other != id && holds(urls)).map(|(other, _)| *other).collect()
        };
        let next = moved.keys().map(|id| (*id, holders(*id))).min_by_key(|(_, holders)| holders.len());
        let Some((id, holders)) = next else { return updates };
        let urls = moved.remove(&id).expect("invariant: the ID is one of its keys");
        for holder in holders {
            let mut rest: Vec<String> = listed[&holder].iter().filter(|url| !urls.contains(url)).cloned().collect();
            if rest.is_empty() {
                // RFC 2606 reserves this domain.
                rest.push(format!("http://{holder:x}.invalid:2380"));
            }
            listed.insert(holder, rest.clone());
            updates.push((holder, rest));
        }
        listed.insert(id, urls.clone());
        updates.push((id, urls));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The members 1 to 3 are listed at `a`, `b` and `c`.
    fn planned(moves: &[(u64, &str)]) -> Vec<String> {
        let urls = |pairs: &[(u64, &str)]| pairs.iter().map(|(id, url)| (*id, vec![(*url).to_owned()])).collect();
        let updates = updates(urls(&[(1, "a"), (2, "b"), (3, "c")]), urls(moves));
        updates.iter().map(|(id, urls)| format!("{id} {}", urls.join(","))).collect()
    }

    #[test]
    fn no_update_names_a_url_that_is_still_taken() {
        assert_eq!(planned(&[(2, "d")]), ["2 d"]);
        assert_eq!(planned(&[(2, "c"), (3, "d")]), ["3 d", "2 c"]);
        assert_eq!(planned(&[(2, "c"), (3, "b")]), ["3 http://3.invalid:2380", "2 c", "3 b"]);
        assert_eq!(planned(&[(1, "b"), (2, "c"), (3, "a")]), ["2 http://2.invalid:2380", "1 b", "3 a", "2 c"]);
        // The member 3 is down, and has lost its address to the member 2.
        assert_eq!(planned(&[(2, "c")]), ["3 http://3.invalid:2380", "2 c"]);
    }
}
