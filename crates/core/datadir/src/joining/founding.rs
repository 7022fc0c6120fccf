//! How empty members agree on a new cluster.
//!
//! Each member durably agrees to the list of all founders. It starts once it sees that all have agreed, or that one of
//! them is running. A member agrees to a second list only if that accounts for everybody on its first. So a founder
//! that runs, and has kept its disk, is missing among the empty members of any later list, and no such list gets all
//! its agreements.

use node::{cluster_id, member_id};
use serde::{Deserialize, Serialize};

use super::{Answer, FirstStart, Offer, RECOVER, Step, Survey};
use crate::boot::InitialMember;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Founder {
    pub name: String,
    pub peer_urls: Vec<String>,
    pub nonce: String,
}

/// The first members of a cluster, sorted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Founding(pub Vec<Founder>);

impl Founding {
    /// The nonces make all IDs fresh.
    fn token(&self) -> String {
        self.0.iter().map(|founder| founder.nonce.as_str()).collect()
    }

    pub fn cluster_id(&self) -> u64 {
        let token = self.token();
        cluster_id(&self.0.iter().map(|founder| member_id(&founder.peer_urls, &token, None)).collect::<Vec<_>>())
    }

    pub fn first_start(&self) -> FirstStart {
        let initial =
            |founder: &Founder| InitialMember { name: founder.name.clone(), peer_urls: founder.peer_urls.clone() };
        FirstStart { members: self.0.iter().map(initial).collect(), token: self.token(), existing: None }
    }

    /// Whether this list contains that founder, with the same disk or with a new one in its place.
    fn accounts_for(&self, earlier: &Founder) -> bool {
        self.0.iter().any(|founder| founder.nonce == earlier.nonce || founder.peer_urls == earlier.peer_urls)
    }
}

/// The next step if no address leads to a member with data.
pub(super) fn decide(own: &Offer, survey: &Survey) -> Step {
    let (mut offers, mut silent) = (Vec::new(), Vec::new());
    for (address, answer) in &survey.answers {
        match answer {
            Answer::Empty(offer) => offers.push(offer),
            other => silent.push(format!("{address}: {other}")),
        }
    }
    silent.sort();
    if let Some(call) = survey.calls.first() {
        // The caller may be at a silent address, with the last copy of the data. Without a leader, it can't answer a login.
        let advice = match silent.join("; ") {
            silent if silent.is_empty() => "add them to --join, or stop them".to_owned(),
            silent => format!("no majority of the cluster answers ({silent}); check that --join leads to its members"),
        };
        return Step::Wait(format!(
            "members of the cluster {:x} call this member's peer URL, so it founds no other one; {advice}; {RECOVER}",
            call.cluster_id
        ));
    }
    if !silent.is_empty() {
        return Step::Wait(format!(
            "not all addresses answer ({}); start the other members, or take the address of a machine that is gone out \
             of --join or its DNS name; {RECOVER}",
            silent.join("; ")
        ));
    }
    if let Some(offer) = offers.iter().chain([&own]).find(|offer| offer.was_removed) {
        return Step::Wait(format!("{:?} has data of an earlier cluster; {RECOVER}", offer.founder.name));
    }
    let Some(size) = own.size else {
        return Step::Wait(
            "the addresses lead to no cluster, and only members with --cluster-size found one".to_owned(),
        );
    };
    // Several addresses may lead to one member.
    offers.sort_by_key(|offer| &offer.founder);
    offers.dedup_by(|one, other| one.founder == other.founder);
    let founding = Founding(offers.iter().map(|offer| offer.founder.clone()).collect());
    if !founding.0.contains(&own.founder) {
        return Step::Wait("the addresses lead to no cluster yet, and this member is not among them".to_owned());
    }
    if let Some(why) = offers.iter().find_map(|other| contradiction(own, other)) {
        return Step::Refuse(why);
    }
    if let Some(other) = offers.iter().find(|other| settings(other) != settings(own)) {
        let why = format!("{:?} has {}, but this member {}", other.founder.name, settings(other), settings(own));
        let alike = |one: &Offer| offers.iter().filter(|offer| settings(offer) == settings(one)).count();
        return if alike(own) > alike(other) { Step::Wait(why) } else { Step::Refuse(why) };
    }
    if offers.len() != size {
        let names: Vec<&str> = founding.0.iter().map(|founder| founder.name.as_str()).collect();
        return Step::Wait(format!("a new cluster needs exactly {size} members, but the addresses lead to {names:?}"));
    }
    if let Some(lost) = own.agreed.iter().flat_map(|agreed| &agreed.0).find(|earlier| !founding.accounts_for(earlier)) {
        return Step::Wait(format!(
            "a founding has begun with {:?}, to which no address leads now; start it, or an empty machine at {}. If it is \
             gone for good, stop the other founders, delete join.json in their data directories, and start them again",
            lost.name,
            lost.peer_urls.join(",")
        ));
    }
    if !survey.has_listened {
        return Step::Wait("it listens whether members of an earlier cluster call its peer URL".to_owned());
    }
    match offers.iter().find(|offer| offer.agreed.as_ref() != Some(&founding)) {
        _ if own.agreed.as_ref() != Some(&founding) => Step::Agree(founding),
        Some(offer) => Step::Wait(format!("{:?} has not agreed to the new cluster yet", offer.founder.name)),
        None => Step::Found(founding),
    }
}

fn settings(offer: &Offer) -> String {
    format!("--cluster-size={} --initial-cluster-token={:?}", offer.size.unwrap_or(0), offer.token)
}

fn contradiction(own: &Offer, other: &Offer) -> Option<String> {
    let what = match &other.founder {
        founder if *founder == own.founder => return None,
        founder if founder.name == own.founder.name => "the same --name",
        founder if founder.peer_urls.iter().any(|url| own.founder.peer_urls.contains(url)) => {
            "the same --initial-advertise-peer-urls"
        }
        _ => return None,
    };
    Some(format!("the new member {:?} at {} has {what}", other.founder.name, other.founder.peer_urls.join(",")))
}
