//! Recognises a member that has never been a part of its cluster, and never can be. Its first start checks that too, but
//! only if another member answers at that moment.
//!
//! Such a member is a failed start. One that was removed after it had joined exits cleanly instead, so that a service
//! manager leaves it alone.

use config::Config;
use datadir::boot::{BootError, NewCluster};
use member::context::MemberContext;

/// The term of the entries that a first start writes itself. Each leader has a later one.
const BOOTSTRAP_TERM: u64 = 1;
/// The revision of a store that has never had a key.
const FIRST_REVISION: i64 = 1;

/// Whether the member has never met a leader. With `--join`, it gets a new ID by itself.
pub(super) fn applies(config: &Config, member: &MemberContext) -> bool {
    config.automation.join_urls.is_empty() && member.status().get().term <= BOOTSTRAP_TERM
}

/// Ends if a running cluster waits for this peer URL under another ID of the member or of the cluster.
pub(super) async fn until_refused(config: &Config, member: &MemberContext) -> BootError {
    let peers = member.peer_client();
    let (member_id, cluster_id) = (member.member_id(), member.cluster_id());
    let is_empty = member.view().kv().revision() == FIRST_REVISION;
    loop {
        tokio::time::sleep(config.request_timeout()).await;
        let members = member.view().members().iter().cloned().collect();
        let own = NewCluster { member_id, cluster_id, members };
        let others = own.members.iter().filter(|other| other.id != member_id && applies(config, member));
        for url in others.flat_map(|other| &other.peer_urls) {
            let Ok(answer) = peers.members(url, config.election_timeout).await else { continue };
            let listed: Vec<_> = answer.members.iter().map(state::members::Member::from_proto).collect();
            match own.check_not_bootstrapped(answer.cluster, &listed) {
                Err(refusal @ BootError::AddedToExisting { .. }) => return refusal,
                Err(refusal @ BootError::ExpectedByOtherCluster { .. }) if is_empty => return refusal,
                // The other refusals are about a member without data, and this one may have been restored.
                _ => {}
            }
        }
    }
}
