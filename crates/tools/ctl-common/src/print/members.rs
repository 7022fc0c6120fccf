//! `-w simple` for membership changes.

use gotext::quote;
use proto::etcdserverpb::{MemberAddResponse, ResponseHeader};

use super::Output;

/// The lines without newlines; empty for other outputs.
pub fn lines(response: &Output<'_>) -> Vec<String> {
    match response {
        Output::Added { name, peer_urls, response } => added(name, peer_urls, response),
        Output::Removed(id, response) => vec![changed(*id, "removed from", &response.header)],
        Output::Updated(id, response) => vec![changed(*id, "updated in", &response.header)],
        Output::Promoted(id, response) => vec![changed(*id, "promoted in", &response.header)],
        _ => Vec::new(),
    }
}

/// Ids are aligned to the right of 16 columns.
fn changed(id: u64, how: &str, header: &Option<ResponseHeader>) -> String {
    format!("Member {id:16x} {how} cluster {:16x}", header.unwrap_or_default().cluster_id)
}

/// The new member, and the settings to start it with.
fn added(name: &str, peer_urls: &str, response: &MemberAddResponse) -> Vec<String> {
    let member = response.member.clone().unwrap_or_default();
    let how = if member.is_learner { "added as learner to" } else { "added to" };
    let mut cluster = Vec::new();
    for other in &response.members {
        let name = if other.id == member.id { name } else { &other.name };
        cluster.extend(other.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    vec![
        changed(member.id, how, &response.header),
        String::new(),
        format!("ETCD_NAME={}", quote(name)),
        format!("ETCD_INITIAL_CLUSTER={}", quote(&cluster.join(","))),
        format!("ETCD_INITIAL_ADVERTISE_PEER_URLS={}", quote(peer_urls)),
        "ETCD_INITIAL_CLUSTER_STATE=\"existing\"".to_owned(),
    ]
}
