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
    let users = newest(cluster).map(|facts| facts.unchecked_count).filter(|users| *users > 0)?;
    Some(format!("whether the password of {} is empty (the check is still running)", count(users, "user")))
}

/// A member that is behind may still have an old password. Among the others, the one that knows most counts.
fn newest<'a>(cluster: &'a Cluster<'_>) -> Option<&'a PasswordFacts> {
    let reports = cluster.reporting().filter_map(|facts| Some((facts.applied_index, facts.passwords.as_ref()?)));
    reports.max_by_key(|(index, facts)| (*index, facts.empty_count, -facts.unchecked_count)).map(|(_, facts)| facts)
}
