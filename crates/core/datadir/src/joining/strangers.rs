//! Members that keep calling this member's peer URL, although they are not of its cluster.
//!
//! They expect one of their own at this address. So this machine may have lost its disk, and then started a second cluster
//! because it could not reach them. That is only reported: the address may just as well have been given to a new cluster
//! on purpose.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{CALL_WINDOW, PeerCall};

/// A member that was just added is a stranger too, until this member has applied its addition.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
/// Far more than a cluster has members.
const CALLERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub struct Strangers {
    /// By the IDs of cluster and member.
    callers: BTreeMap<(u64, u64), Calls>,
}

/// Calls without a gap longer than [`CALL_WINDOW`].
#[derive(Debug)]
struct Calls {
    first_at: Duration,
    last_at: Duration,
    urls: String,
}

impl Strangers {
    /// `urls` are the peer URLs that the caller has given as its own.
    pub fn note(&mut self, call: PeerCall, urls: &str, now: Duration) {
        self.callers.retain(|_, calls| calls.go_on(now));
        let caller = (call.cluster_id, call.from);
        if self.callers.len() < CALLERS_MAX || self.callers.contains_key(&caller) {
            let first = || Calls { first_at: now, last_at: now, urls: urls.to_owned() };
            self.callers.entry(caller).or_insert_with(first).last_at = now;
        }
    }

    /// Names those that have been calling for a while. Only a leader is sure to know all members of its own cluster.
    pub fn describe(&self, own_cluster_id: u64, is_leader: bool, now: Duration) -> Option<String> {
        let mut named = Vec::new();
        for (&(cluster_id, id), calls) in &self.callers {
            let is_lasting = calls.go_on(now) && calls.last_at >= calls.first_at + REPORTED_AFTER;
            if is_lasting && (is_leader || cluster_id != own_cluster_id) {
                named.push(format!("{id:x} of the cluster {cluster_id:x} at [{}]", calls.urls));
            }
        }
        (!named.is_empty())
            .then(|| format!("its peer URL is called by members that it does not know: {}", named.join(", ")))
    }
}

impl Calls {
    fn go_on(&self, now: Duration) -> bool {
        now < self.last_at + CALL_WINDOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a member of cluster 1 reports a member of `cluster_id` that calls at the seconds `calls`.
    fn reported_at(cluster_id: u64, is_leader: bool, calls: &[u64]) -> Vec<u64> {
        let mut strangers = Strangers::default();
        let is_reported = |second: &u64| {
            let now = Duration::from_secs(*second);
            if calls.contains(second) {
                strangers.note(PeerCall { cluster_id, from: 7, to: 8 }, "http://m7:2380", now);
            }
            strangers.describe(1, is_leader, now).is_some()
        };
        (0..20).filter(is_reported).collect()
    }

    #[test]
    fn only_lasting_calls_are_reported_and_only_while_they_last() {
        assert_eq!(reported_at(2, false, &[0, 1, 2, 3, 4, 5, 6]), [5, 6, 7]);
        assert_eq!(reported_at(2, false, &[0, 1, 2, 3, 6, 7, 8, 9]), [0; 0]);
    }

    #[test]
    fn only_a_leader_reports_unknown_members_with_its_own_cluster_id() {
        assert_eq!(reported_at(1, true, &[0, 1, 2, 3, 4, 5]), [5, 6]);
        assert_eq!(reported_at(1, false, &[0, 1, 2, 3, 4, 5]), [0; 0]);
    }

    #[test]
    fn a_flood_of_callers_is_cut_off_but_those_that_are_known_go_on() {
        let mut strangers = Strangers::default();
        for second in 0..=5 {
            for from in 0..100 {
                strangers.note(PeerCall { cluster_id: 2, from, to: 8 }, "url", Duration::from_secs(second));
            }
        }
        let text = strangers.describe(1, false, Duration::from_secs(5)).unwrap();
        assert_eq!(text.matches("of the cluster 2 at [url]").count(), CALLERS_MAX);
    }
}
