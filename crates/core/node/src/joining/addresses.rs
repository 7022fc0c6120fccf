//! Whether the addresses of `--join` lead to another cluster too. Clients use the same addresses, so at most one of the
//! clusters should be ready.
//!
//! Between two clusters, each URL has one vote, for the one with more members behind it. So one wrong URL can't outvote a right one,
//! however many addresses its host name has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use state::members::Membership;

/// The time between two checks.
pub const INTERVAL: Duration = Duration::from_secs(3);
/// An address that is silent or has no leader counts as before for this long, so that a restart changes nothing.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);

/// What a running member says about itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub cluster_id: u64,
    pub member_id: u64,
    /// 0 if it knows none.
    pub leader: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum Reply {
    Member(Identity),
    /// A member that waits to join.
    Empty,
    Silent,
}

/// The replies of one URL's addresses; `None` if its host name could not be resolved.
pub type UrlReplies = Option<Vec<(String, Reply)>>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherCluster {
    /// Whether this member must not be ready.
    pub is_outnumbered: bool,
    pub evidence: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
    Own,
    /// It has this ID, which is the own one if a member has been forced into a new cluster.
    Other(u64),
}

#[derive(Debug, Default)]
pub struct AddressCheck {
    /// By the position of the URL and by address, with the time of the reply.
    seen: BTreeMap<(usize, String), (Identity, Duration)>,
    is_outnumbered: bool,
}

impl AddressCheck {
    /// `urls` has the same order in each call.
    pub fn update(
        &mut self,
        cluster_id: u64,
        members: &Membership,
        urls: &[UrlReplies],
        now: Duration,
    ) -> Option<OtherCluster> {
        self.note(urls, now);
        let side_of = |seen: &Identity| {
            // A leader that was removed steps down at once. One that goes on leading has a cluster of its own.
            let is_split_off = members.is_removed(seen.leader) && members.is_removed(seen.member_id);
            if seen.cluster_id == cluster_id && !is_split_off { Side::Own } else { Side::Other(seen.cluster_id) }
        };
        let mut addresses = BTreeMap::<Side, BTreeSet<&str>>::new();
        let mut by_url = vec![BTreeMap::<Side, BTreeSet<u64>>::new(); urls.len()];
        for ((position, address), (seen, _)) in &self.seen {
            addresses.entry(side_of(seen)).or_default().insert(address);
            by_url[*position].entry(side_of(seen)).or_default().insert(seen.member_id);
        }
        // How many more votes a cluster has than the own one, between these two alone.
        let lead = |id: u64| {
            by_url.iter().map(|sides| count(sides, Side::Other(id)).cmp(&count(sides, Side::Own)) as i64).sum::<i64>()
        };
        let others = addresses.keys().filter_map(|side| match side {
            Side::Own => None,
            Side::Other(id) => Some(*id),
        });
        let Some(other) = others.max_by_key(|id| (lead(*id), addresses[&Side::Other(*id)].len())) else {
            self.is_outnumbered = false;
            return None;
        };
        // A cluster to which no address leads can't be mistaken for the other one. That, and a tie, change nothing.
        if addresses.contains_key(&Side::Own) && lead(other) != 0 {
            self.is_outnumbered = lead(other) > 0;
        }
        let list = |side: Side| Vec::from_iter(addresses.get(&side).into_iter().flatten().copied()).join(", ");
        let evidence = format!(
            "--join leads to another cluster, {other:x}, at [{}], and to this member's cluster {cluster_id:x} at [{}]",
            list(Side::Other(other)),
            list(Side::Own)
        );
        Some(OtherCluster { is_outnumbered: self.is_outnumbered, evidence })
    }

    fn note(&mut self, urls: &[UrlReplies], now: Duration) {
        self.seen.retain(|(position, address), (_, at)| {
            let is_still_silent = |(asked, reply): &(String, Reply)| {
                asked == address && matches!(reply, Reply::Silent | Reply::Member(Identity { leader: 0, .. }))
            };
            let is_unanswered = urls[*position].as_ref().is_none_or(|replies| replies.iter().any(is_still_silent));
            is_unanswered && now < *at + REMEMBERED_FOR
        });
        for (position, replies) in urls.iter().enumerate() {
            for (address, reply) in replies.iter().flatten() {
                // The remains of a cluster that has lost its majority must not outnumber its successor.
                if let Reply::Member(seen @ Identity { leader: 1.., .. }) = reply {
                    self.seen.insert((position, address.clone()), (*seen, now));
                }
            }
        }
    }
}

fn count(sides: &BTreeMap<Side, BTreeSet<u64>>, side: Side) -> usize {
    sides.get(&side).map_or(0, BTreeSet::len)
}
