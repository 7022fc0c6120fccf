//! Keeps `--force-new-cluster` from stopping a cluster that works.
//!
//! A member with this flag tells each member that calls it that it was removed, which stops that member. This fences
//! off what is left of a lost cluster. But the flag may just have been forgotten in a unit file, or given to the wrong
//! member.

use super::calls::PeerCalls;
use crate::{OpenListener, ServeError};
use config::Config;
use datadir::joining::CALL_WINDOW;
use futures_util::future::join_all;
use member::startup::options;
use peer::{Dialing, PeerClient};

/// A cluster without settings, such as a size, uses no automation. There the flag works exactly as in etcd.
pub(crate) fn needs_check(config: &Config) -> bool {
    // Settings beside a restored database are those of another cluster.
    let is_replaced = || datadir::boot::stale::origin(&disk::RealDisk, &options::member_dir(config)).is_foreign();
    config.force_new_cluster
        && autopilot_driver::has_settings(&config.data_dir)
        && options::has_log(config)
        && !is_replaced()
}

/// Fails if this member is called by one that can make a linearizable read without it. The listeners are closed
/// afterwards.
pub(crate) fn refuse_if_majority_runs(
    config: &Config,
    peer_listeners: Vec<OpenListener>,
    dialing: &Dialing,
) -> Result<(), ServeError> {
    runtime::block_on(async {
        let calls = PeerCalls::listen(peer_listeners)?;
        tokio::time::sleep(CALL_WINDOW).await;
        let peers = PeerClient::new(dialing.clone());
        // The one request between members for which etcd too makes a linearizable read. A change of the leader may end
        // the first attempt.
        let read = async |url: &str| peers.downgrade_enabled(url, 2 * config.election_timeout).await.is_ok();
        let has_majority = async |url: String| (read(&url).await || read(&url).await).then_some(url);
        let working = join_all(calls.urls_of_callers().into_iter().map(&has_majority)).await;
        working.into_iter().flatten().next().map_or(Ok(()), |url| Err(ServeError::ForcedBesideMajority { url }))
    })?
}
