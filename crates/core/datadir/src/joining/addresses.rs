//! Whether the addresses of `--join` lead to another cluster too. Clients use the same addresses, so at most one of the
//! clusters should be ready.
//!
//! Between two clusters, each URL has one vote, for the one with more members behind it. So one wrong URL can't outvote a right one,
//! however many addresses its host name has. A cluster of one member always loses: it is most likely a machine that was
//! started before it got `--join`, and all other machines may be such clusters too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The time between two checks.
pub const INTERVAL: Duration = Duration::from_secs(3);
/// An address that is silent or has no leader counts as before for this long, so that a restart changes nothing.
const REMEMBERED_FOR: Duration = Duration::from_secs(30);
/// A member that was really removed loses its leader, or stops, well within this time.
const SPLIT_AFTER: Duration = Duration::from_secs(10);

/// What a running member says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub cluster_id: u64,
    pub member_id: u64,
    /// 0 if it knows none.
    pub leader: u64,
    /// The members that it counts as removed. Members of etcd don't report them.
    pub removed: Vec<u64>,
    /// Random at each start, so that a member can tell a copy of its data directory from itself. 0 if the member
    /// doesn't report it.
    #[serde(default)]
    pub process: u64,
}

#[derive(Clone, Debug)]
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
    /// It has this ID, which is the own one if a member has been forced into a new cluster, or has been copied.
    Other(u64),
}

/// The last reply of an address that had a leader.
#[derive(Debug)]
struct Sighting {
    member_id: u64,
    side: Side,
    at: Duration,
    /// Since when one of the two members has counted the other as removed.
    disowned_since: Option<Duration>,
}

#[derive(Debug, Default)]
pub struct AddressCheck {
    /// By the position of the URL and by address.
    seen: BTreeMap<(usize, String), Sighting>,
    outnumbered_by: Option<u64>,
}

impl AddressCheck {
    /// `urls` has the same order in each call. `own_members` is the number of members in the own cluster, after the replies.
    pub fn update(
        &mut self,
        own: &Identity,
        own_members: usize,
        urls: &[UrlReplies],
        now: Duration,
    ) -> Option<OtherCluster> {
        self.note(own, own_members, urls, now);
        let mut addresses = BTreeMap::<Side, BTreeSet<&str>>::new();
        let mut members = Members::new();
        let mut by_url = vec![Members::new(); urls.len()];
        for ((position, address), seen) in &self.seen {
            addresses.entry(seen.side).or_default().insert(address);
            members.entry(seen.side).or_default().insert(seen.member_id);
            by_url[*position].entry(seen.side).or_default().insert(seen.member_id);
        }
        // How many more votes a cluster has than the own one, between these two alone.
        let lead = |id: u64| by_url.iter().map(|members| surplus(members, id).signum()).sum::<i64>();
        // The number of members counts too, or one foreign member behind two URLs could outvote a whole cluster.
        let is_larger = |id: u64| lead(id) > 0 && surplus(&members, id) > 0;
        let others = addresses.keys().filter_map(|side| match side {
            Side::Own => None,
            Side::Other(id) => Some(*id),
        });
        let Some(other) = others.max_by_key(|id| (is_larger(*id), surplus(&members, *id))) else {
            self.outnumbered_by = None;
            return None;
        };
        // A cluster to which no address leads can't be mistaken for the other one. That, and a tie, change nothing.
        if addresses.contains_key(&Side::Own) {
            let is_tie = lead(other) == 0 && surplus(&members, other) == 0;
            self.outnumbered_by = (is_larger(other) || (is_tie && self.outnumbered_by == Some(other))).then_some(other);
        }
        let list = |side: Side| Vec::from_iter(addresses.get(&side).into_iter().flatten().copied()).join(", ");
        let name = if other == own.cluster_id { "with the same ID".to_owned() } else { format!("{other:x}") };
        let is_copy = other == own.cluster_id && members[&Side::Other(other)].contains(&own.member_id);
        let what = if is_copy { "a copy of this member" } else { "another cluster" };
        let evidence = format!(
            "--join leads to {what}, {name}, at [{}], and to this member's cluster {:x} at [{}]",
            list(Side::Other(other)),
            own.cluster_id,
            list(Side::Own)
        );
        Some(OtherCluster { is_outnumbered: self.outnumbered_by.is_some() || own_members == 1, evidence })
    }

    fn note(&mut self, own: &Identity, own_members: usize, urls: &[UrlReplies], now: Duration) {
        let mut earlier = std::mem::take(&mut self.seen);
        for (position, replies) in urls.iter().enumerate() {
            for (address, reply) in replies.iter().flatten() {
                // The remains of a cluster that has lost its majority must not outnumber its successor.
                if let Reply::Member(other @ Identity { leader: 1.., .. }) = reply {
                    let key = (position, address.clone());
                    let since = earlier.get(&key).and_then(|seen| seen.disowned_since);
                    self.seen.insert(key, Sighting::of(own, own_members, other, since, now));
                }
            }
        }
        earlier.retain(|(position, address), seen| {
            let is_still_silent = |(asked, reply): &(String, Reply)| {
                asked == address && matches!(reply, Reply::Silent | Reply::Member(Identity { leader: 0, .. }))
            };
            let is_unanswered = urls[*position].as_ref().is_none_or(|replies| replies.iter().any(is_still_silent));
            is_unanswered && now < seen.at + REMEMBERED_FOR
        });
        self.seen.extend(earlier);
    }
}

impl Sighting {
    /// After `--force-new-cluster` two clusters have one ID. One of them has removed the members of the other.
    fn of(
        own: &Identity,
        own_members: usize,
        other: &Identity,
        disowned_since: Option<Duration>,
        now: Duration,
    ) -> Sighting {
        let is_disowned = own.removed.contains(&other.member_id) || other.removed.contains(&own.member_id);
        let disowned_since = is_disowned.then(|| disowned_since.unwrap_or(now));
        // A leader that was really removed steps down at once.
        let has_own_leader = is_disowned && own.removed.contains(&other.leader);
        let is_split_off = has_own_leader || disowned_since.is_some_and(|since| now >= since + SPLIT_AFTER);
        let is_copy = other.member_id == own.member_id && ![0, own.process].contains(&other.process);
        // All clusters that have begun with the default flags have the same ID.
        let is_unknown = own_members == 1 && other.member_id != own.member_id && !is_disowned;
        let is_own = other.cluster_id == own.cluster_id && !is_split_off && !is_copy && !is_unknown;
        let side = if is_own { Side::Own } else { Side::Other(other.cluster_id) };
        Sighting { member_id: other.member_id, side, at: now, disowned_since }
    }
}

/// The IDs of the members that were seen.
type Members = BTreeMap<Side, BTreeSet<u64>>;

/// How many more of them this other cluster has than the own one.
fn surplus(members: &Members, other: u64) -> i64 {
    let count = |side: Side| members.get(&side).map_or(0, BTreeSet::len) as i64;
    count(Side::Other(other)) - count(Side::Own)
}
