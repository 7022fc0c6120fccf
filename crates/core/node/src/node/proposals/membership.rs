//! Which membership changes may be proposed: a quorum of started and connected voters must remain. Changes that
//! violate the replicated membership are refused at apply.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::errors::ClientError;
use proto::etcdserverpb::Member;
use proto::raftpb::{ConfChange, ConfChangeType};

use crate::node::peers::PeerConnections;

/// For requests on this member, a peer counts as connected after this time.
pub(in crate::node) const CONNECTED_FOR: Duration = Duration::from_secs(5);
/// A learner can be promoted if it has this percentage of the leader's log.
const LEARNER_READY_PERCENT: u64 = 90;

/// The input of the checks.
pub(in crate::node) struct ReconfigRules<'a> {
    pub own: u64,
    pub members: &'a [Member],
    pub peers: &'a PeerConnections,
    /// A peer counts if it was connected at this time; `None` if none can count, because this member started too
    /// recently.
    pub connected_by: Option<Duration>,
    pub strict: bool,
    /// Whether a learner may join while voters are down, in order to replace one.
    pub takes_spares: bool,
    /// The last matching log index of each member; `None` if this member is not the leader.
    pub matched: Option<&'a BTreeMap<u64, u64>>,
}

impl ReconfigRules<'_> {
    /// Whether the change may be proposed.
    pub fn check(&self, change: &ConfChange) -> Result<(), ClientError> {
        let promotion = is_promotion(change);
        match ConfChangeType::try_from(change.change_type) {
            Ok(ConfChangeType::ConfChangeAddNode) if promotion => self.check_promotion(change.node_id),
            Ok(ConfChangeType::ConfChangeAddNode) => {
                self.check_new_voter().and_then(|()| self.check_connected_to_add())
            }
            Ok(ConfChangeType::ConfChangeAddLearnerNode) if self.takes_spares => Ok(()),
            Ok(ConfChangeType::ConfChangeAddLearnerNode) => self.check_connected_to_add(),
            Ok(ConfChangeType::ConfChangeRemoveNode) => self.check_removal(change.node_id),
            Ok(ConfChangeType::ConfChangeUpdateNode) | Err(_) => Ok(()),
        }
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.is_learner)
    }

    fn started_voters(&self) -> usize {
        self.voters().filter(|member| is_started(member)).count()
    }

    fn check_new_voter(&self) -> Result<(), ClientError> {
        let (voters, started) = (self.voters().count(), self.started_voters());
        if voters == 1 && started == 1 { Ok(()) } else { self.check_started("add", started, voters + 1) }
    }

    /// Whether a quorum of the future voters has started. `change` is etcd's name of the change, for the log.
    fn check_started(&self, change: &str, started: usize, voters: usize) -> Result<(), ClientError> {
        let quorum = quorum(voters);
        if !self.strict || started >= quorum {
            return Ok(());
        }
        tracing::warn!(
            "number-of-started-member" = started,
            quorum,
            "local-member-id" = format!("{:x}", self.own),
            "rejecting member {change}; started member will be less than quorum"
        );
        Err(ClientError::MemberNotEnoughStarted)
    }

    fn check_connected_to_add(&self) -> Result<(), ClientError> {
        let voters = self.voters().count();
        if !self.strict || voters == 1 || self.connected_voters() >= quorum(voters + 1) {
            Ok(())
        } else {
            Err(ClientError::Unhealthy)
        }
    }

    fn check_removal(&self, id: u64) -> Result<(), ClientError> {
        let Some(target) = self.members.iter().find(|member| member.id == id) else { return Ok(()) };
        if !self.strict || target.is_learner {
            return Ok(());
        }
        let remaining = self.voters().count() - 1;
        let started = self.voters().filter(|member| member.id != id && is_started(member)).count();
        self.check_started("remove", started, remaining)?;
        if id != self.own && !self.peers.is_active(id) {
            return Ok(());
        }
        if self.connected_voters() > quorum_of_rest(remaining) { Ok(()) } else { Err(ClientError::Unhealthy) }
    }

    fn check_promotion(&self, id: u64) -> Result<(), ClientError> {
        // Only the leader knows the learner's progress.
        let Some(matched) = self.matched else { return Err(ClientError::NotLeader) };
        let Some(target) = self.members.iter().find(|member| member.id == id) else {
            return Err(ClientError::MemberNotFound);
        };
        if !target.is_learner {
            return Err(ClientError::MemberNotLearner);
        }
        let leader = matched.get(&self.own).copied().unwrap_or(0);
        let learner = matched.get(&id).copied().unwrap_or(0);
        if learner * 100 < leader * LEARNER_READY_PERCENT {
            // Despite their names, etcd's fields are fractions of one.
            tracing::error!(
                "learner-ready-percent" = learner as f64 / leader as f64,
                "ready-percent-threshold" = LEARNER_READY_PERCENT as f64 / 100.0,
                "rejecting promote learner: learner is not ready"
            );
            return Err(ClientError::LearnerNotReady);
        }
        let voters = self.voters().count();
        self.check_started("promote", self.started_voters() + 1, voters + 1)
    }

    /// This member and the voters that have been connected for long enough.
    fn connected_voters(&self) -> usize {
        let Some(moment) = self.connected_by else { return 1 };
        self.voters().filter(|m| m.id == self.own || self.peers.connected_since(m.id, moment)).count()
    }
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// The connected voters without the removed one must number at least `1 + (voters - 1) / 2`.
fn quorum_of_rest(remaining: usize) -> usize {
    1 + remaining / 2
}

/// A member counts as started after it has published its name.
fn is_started(member: &Member) -> bool {
    !member.name.is_empty()
}

/// Whether the change promotes a learner.
pub(in crate::node) fn is_promotion(change: &ConfChange) -> bool {
    #[derive(serde::Deserialize)]
    struct Context {
        #[serde(default, rename = "isPromote")]
        is_promote: bool,
    }
    serde_json::from_slice::<Context>(&change.context).is_ok_and(|context| context.is_promote)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses members from a line such as `a b* c~`: `*` = not started, `~` = learner. Ids start at 1.
    fn members(line: &str) -> Vec<Member> {
        line.split_whitespace()
            .enumerate()
            .map(|(i, word)| Member {
                id: i as u64 + 1,
                name: if word.contains('*') { String::new() } else { word.into() },
                is_learner: word.contains('~'),
                ..Member::default()
            })
            .collect()
    }

    fn change(kind: ConfChangeType, node_id: u64, context: &'static str) -> ConfChange {
        ConfChange { id: 1, change_type: kind as i32, node_id, context: context.as_bytes().into() }
    }

    fn check(line: &str, connected: &[u64], change: &ConfChange) -> Result<(), ClientError> {
        let members = members(line);
        let mut peers = PeerConnections::default();
        for peer in connected {
            peers.set(*peer, true, Duration::from_secs(10));
        }
        let matched = BTreeMap::from([(1, 1000), (2, 1000), (3, 899), (4, 900)]);
        let rules = ReconfigRules {
            own: 1,
            members: &members,
            peers: &peers,
            connected_by: Some(Duration::from_secs(10)),
            strict: true,
            takes_spares: false,
            matched: Some(&matched),
        };
        rules.check(change)
    }

    #[test]
    fn adding_a_voter() {
        let add = change(ConfChangeType::ConfChangeAddNode, 9, "{}");
        assert_eq!(check("a", &[], &add), Ok(()));
        assert_eq!(check("a b*", &[2], &add), Err(ClientError::MemberNotEnoughStarted));
        assert_eq!(check("a b", &[2], &add), Ok(()));
        assert_eq!(check("a b", &[], &add), Err(ClientError::Unhealthy));
        assert_eq!(check("a b c", &[2, 3], &add), Ok(()));
        assert_eq!(check("a b c", &[2], &add), Err(ClientError::Unhealthy));
        assert_eq!(check("a b c d", &[2, 3], &add), Ok(()));
    }

    #[test]
    fn adding_a_learner_needs_connections_only() {
        let add = change(ConfChangeType::ConfChangeAddLearnerNode, 9, "{}");
        assert_eq!(check("a b*", &[2], &add), Ok(()));
        assert_eq!(check("a b", &[], &add), Err(ClientError::Unhealthy));
    }

    #[test]
    fn removing() {
        let remove = |id| change(ConfChangeType::ConfChangeRemoveNode, id, "");
        assert_eq!(check("a", &[], &remove(1)), Err(ClientError::MemberNotEnoughStarted));
        assert_eq!(check("a b*", &[], &remove(1)), Err(ClientError::MemberNotEnoughStarted));
        assert_eq!(check("a b*", &[], &remove(2)), Ok(()));
        assert_eq!(check("a b", &[], &remove(2)), Ok(()), "a failed member can be removed");
        assert_eq!(check("a b", &[2], &remove(2)), Ok(()));
        assert_eq!(check("a b c", &[2], &remove(2)), Err(ClientError::Unhealthy));
        assert_eq!(check("a b c", &[2], &remove(3)), Ok(()));
        assert_eq!(check("a b~", &[], &remove(2)), Ok(()));
        assert_eq!(check("a b", &[], &remove(9)), Ok(()), "refused at apply");
    }

    #[test]
    fn promoting() {
        let promote = |id| change(ConfChangeType::ConfChangeAddNode, id, r#"{"id":3,"isPromote":true}"#);
        assert_eq!(check("a b c~", &[2, 3], &promote(3)), Err(ClientError::LearnerNotReady));
        assert_eq!(check("a b c d~", &[2, 3, 4], &promote(4)), Ok(()));
        assert_eq!(check("a b", &[2], &promote(2)), Err(ClientError::MemberNotLearner));
        assert_eq!(check("a b", &[2], &promote(7)), Err(ClientError::MemberNotFound));
    }

    /// Every cluster of up to five members, in which the first is a voter, and whether each peer is connected.
    fn clusters() -> Vec<(String, Vec<u64>)> {
        let mut all = vec![("a".to_owned(), vec![]), ("a*".to_owned(), vec![])];
        let mut largest = all.clone();
        for id in 2..=5 {
            let grow = |(line, connected): &(String, Vec<u64>)| {
                [("v", true), ("v", false), ("v*", true), ("v*", false), ("l~", true)].map(|(word, is_connected)| {
                    (format!("{line} {word}"), connected.iter().copied().chain(is_connected.then_some(id)).collect())
                })
            };
            largest = largest.iter().flat_map(grow).collect();
            all.extend_from_slice(&largest);
        }
        all
    }

    #[test]
    fn a_change_must_leave_a_majority_of_the_future_voters_started_and_connected() {
        for (line, connected) in clusters() {
            let voters = Vec::from_iter(members(&line).into_iter().filter(|member| !member.is_learner));
            let is_connected = |member: &&Member| member.id == 1 || connected.contains(&member.id);
            let verdict = |staying: &[Member], future: usize, needs_connections: bool| {
                if 2 * staying.iter().filter(|member| !member.name.is_empty()).count() <= future {
                    Err(ClientError::MemberNotEnoughStarted)
                } else if needs_connections && 2 * staying.iter().filter(is_connected).count() <= future {
                    Err(ClientError::Unhealthy)
                } else {
                    Ok(())
                }
            };
            // Otherwise a single member could never grow.
            let is_single = voters.len() == 1 && line.starts_with("a ") || line == "a";
            let expected = if is_single { Ok(()) } else { verdict(&voters, voters.len() + 1, true) };
            assert_eq!(
                check(&line, &connected, &change(ConfChangeType::ConfChangeAddNode, 9, "")),
                expected,
                "{line} {connected:?}"
            );
            for voter in &voters {
                let rest = Vec::from_iter(voters.iter().filter(|other| *other != voter).cloned());
                let removal = change(ConfChangeType::ConfChangeRemoveNode, voter.id, "");
                let expected = verdict(&rest, rest.len(), is_connected(&voter));
                assert_eq!(check(&line, &connected, &removal), expected, "{line} {connected:?} without {}", voter.id);
            }
            if line.split(' ').nth(3) == Some("l~") {
                let future = [&voters[..], &members("l")].concat();
                let promotion = change(ConfChangeType::ConfChangeAddNode, 4, r#"{"isPromote":true}"#);
                assert_eq!(check(&line, &connected, &promotion), verdict(&future, future.len(), false), "{line}");
            }
        }
    }

    #[test]
    fn without_strict_checks_anything_goes_and_a_spare_may_join_while_voters_are_down() {
        let (members, peers) = (members("a b* c*"), PeerConnections::default());
        let allowed = |strict, takes_spares| {
            let rules = ReconfigRules {
                own: 1,
                members: &members,
                peers: &peers,
                connected_by: None,
                strict,
                takes_spares,
                matched: None,
            };
            [
                ConfChangeType::ConfChangeAddNode,
                ConfChangeType::ConfChangeAddLearnerNode,
                ConfChangeType::ConfChangeRemoveNode,
            ]
            .map(|kind| rules.check(&change(kind, 1, "")).is_ok())
        };
        assert_eq!(
            [allowed(true, false), allowed(true, true), allowed(false, false)],
            [[false; 3], [false, true, false], [true; 3]]
        );
    }

    #[test]
    fn the_log_says_how_far_a_learner_is_from_being_ready() {
        let promotion = change(ConfChangeType::ConfChangeAddNode, 3, r#"{"isPromote":true}"#);
        let lines = crate::captured_log::logged("not ready", || assert!(check("a b c~", &[2, 3], &promotion).is_err()));
        assert!(lines[0].ends_with("learner-ready-percent=0.899 ready-percent-threshold=0.9"), "{lines:?}");
    }
}
