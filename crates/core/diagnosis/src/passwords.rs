//! Users whose stored password is empty. Members refuse a new one, but etcd and Quorate 0.4.0 accept it.

use proto::quoratepb::{Finding, PasswordFacts};

use crate::cluster::Cluster;
use crate::finding::{Parts, count, critical, shell_word, shown};

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let Some(facts) = newest(cluster).filter(|facts| facts.empty_count > 0) else { return };
    let names = Vec::from_iter(facts.empty_users.iter().map(|name| shown(name.as_bytes())));
    let evidence = match facts.empty_count - names.len() as i64 {
        _ if names.is_empty() => "Only root can see the names.".to_owned(),
        0 => format!("A login without a password works for {}.", names.join(", ")),
        more => format!("A login without a password works for {}, and {more} more.", names.join(", ")),
    };
    let finding = critical("empty-password", format!("The password of {} is empty", count(facts.empty_count, "user")))
        .because(evidence)
        .so("Anybody who knows the name of such a user has all its permissions.")
        .remedy("Give each of them a password. For a client with a certificate, any long password will do.");
    let passwd = |name: &String| format!("etcdctl user passwd -- {}", shell_word(name.as_bytes()));
    findings.push(facts.empty_users.iter().map(passwd).fold(finding, Parts::run));
}

pub(crate) fn unchecked(cluster: &Cluster<'_>) -> Option<String> {
    let Some(facts) = newest(cluster) else {
        let has_users = cluster.reporting().any(|facts| facts.has_users);
        return has_users.then(|| "whether a password is empty (no member that answers can check that)".to_owned());
    };
    let users = count(facts.unchecked_count, "user");
    is_checking(cluster).then(|| format!("whether the password of {users} is empty (the check is still running)"))
}

pub(crate) fn is_checking(cluster: &Cluster<'_>) -> bool {
    newest(cluster).is_some_and(|facts| facts.unchecked_count > 0)
}

/// A member that is behind may still have an old password. Among the others, the one that knows most counts.
fn newest<'a>(cluster: &'a Cluster<'_>) -> Option<&'a PasswordFacts> {
    let reports = cluster.reporting().filter_map(|facts| Some((facts.applied_index, facts.passwords.as_ref()?)));
    reports.max_by_key(|(index, facts)| (*index, facts.empty_count, -facts.unchecked_count)).map(|(_, facts)| facts)
}
