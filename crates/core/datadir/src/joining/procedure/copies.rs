//! Refuses to start a clone of a member. A cloned machine would use the original's ID, and vote a second time.

use proto::etcdserverpb::Member;

use super::{Host, JoinError};

/// `own` is the member as its data directory lists it. A new name or address alone does not prove a clone, unless the original
/// still answers at the old address. `ids_at` asks peer URLs for the IDs of their members. This process does not listen yet, so an
/// answer comes from another one.
pub async fn refuse_copy(
    host: &impl Host,
    own: Member,
    ids_at: impl AsyncFnOnce(&[String]) -> Vec<u64>,
) -> Result<(), JoinError> {
    if !host.has_moved(&own) {
        return Ok(());
    }
    let is_renamed = !own.name.is_empty() && own.name != host.joiner().name;
    let rule = if is_renamed {
        "must keep its name"
    } else if ids_at(&own.peer_urls).await.contains(&own.id) {
        "must first be stopped there"
    } else {
        return Ok(());
    };
    Err(JoinError::Copied { name: own.name, peer_urls: own.peer_urls, rule })
}
