//! Compares this member's list of members with the others' lists, also with those of etcd.

use crate::AutopilotDriver;
use autopilot::comparison::{Compared, Comparison, roles, roles_hash};
use futures_util::future::join_all;
use member::handle::MemberHandle;
use node::Event;
use proto::etcdserverpb::Member;
use state::Version;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

const INTERVAL: Duration = Duration::from_secs(2);
/// The interval is short right after a start, because a member forgets its results when it stops.
const FIRST_INTERVAL: Duration = Duration::from_millis(250);
const FIRST_TURNS: usize = 8;

impl AutopilotDriver {
    pub(crate) async fn compare_forever(&self, handle: &MemberHandle) {
        let own_id = self.member.member_id();
        let mut comparison = Comparison::default();
        let mut own = OwnList::of(handle);
        let mut may_skip_turn = false;
        for turn in 0..usize::MAX {
            tokio::time::sleep(if turn < FIRST_TURNS { FIRST_INTERVAL } else { INTERVAL }).await;
            let present = OwnList::of(handle);
            if !present.has_members_of(&own) {
                own = present;
            } else if std::mem::take(&mut may_skip_turn) {
                continue;
            }
            let members = self.members();
            let others = members.iter().filter(|member| member.id != own_id);
            let answers = join_all(others.map(|other| self.ask_for_comparison(other, &own, handle))).await;
            let answers: Vec<Answer> = answers.into_iter().flatten().collect();
            // While all members agree, comparing on every second turn is enough. An idle cluster then sends less than
            // an etcd cluster.
            let agreeing = answers.iter().filter(|answer| matches!(answer.compared, Some(Compared::Equal)));
            may_skip_turn = turn >= FIRST_TURNS && agreeing.count() + 1 == members.len();
            let reads_learner_limit = answers.iter().map(|answer| (answer.id, answer.reads_learner_limit)).collect();
            let results = answers.into_iter().filter_map(|answer| Some((answer.id, answer.compared?)));
            let members = self.members();
            let standing = comparison.update(own_id, &members, results);
            self.member.notify(Event::Compared { standing, reads_learner_limit });
            self.note_membership(standing, comparison.describe(&members));
            self.publish_strangers();
        }
    }

    async fn ask_for_comparison(&self, other: &Member, own: &OwnList, handle: &MemberHandle) -> Option<Answer> {
        let (url, report) = self.report_of(other).await.ok()?;
        let is_caught_up = report.as_ref().is_some_and(|report| report.applied_index >= own.since_index.max(1));
        let own_hash = roles_hash(self.member.cluster_id(), &own.roles);
        let compared = match &report {
            Some(report) if report.roles_hash == own_hash => Some(Compared::Equal),
            _ => self.compare(url?, is_caught_up, own, handle).await,
        };
        Some(Answer { id: other.id, reads_learner_limit: report.is_some_and(|it| it.reads_learner_limit), compared })
    }

    /// `None` if nothing is known, for example because the members have changed meanwhile.
    ///
    /// One of the two members may simply be behind. But suppose that the other member has applied an index at which
    /// this member had its list, and this member still has that list after a linearizable read. Then both lists belong
    /// to the same index, because no change is ever undone.
    async fn compare(&self, url: &str, is_caught_up: bool, own: &OwnList, handle: &MemberHandle) -> Option<Compared> {
        let cluster_id = self.member.cluster_id();
        let list = self.peers.members(url, self.timeout()).await.ok().filter(|list| list.cluster == cluster_id)?;
        if roles(&list.members) == own.roles {
            return Some(Compared::Equal);
        }
        let current = if is_caught_up {
            // A member with a wrong list may be unable to make a linearizable read.
            list.members
        } else {
            // Members of 3.4 can't show that they are current.
            handle.view().versions().cluster.filter(|version| *version >= Version::V3_5)?;
            self.peers.current_members(url, cluster_id, self.timeout()).await.ok()?
        };
        timeout(self.timeout(), handle.catch_up()).await.ok()?.ok()?;
        if !OwnList::of(handle).has_members_of(own) {
            return None;
        }
        Some(if roles(&current) == own.roles { Compared::Equal } else { Compared::Differs(current) })
    }
}

/// This member's list, and an index at which it had that list.
struct OwnList {
    roles: BTreeMap<u64, bool>,
    removed: Vec<u64>,
    since_index: u64,
}

impl OwnList {
    fn of(handle: &MemberHandle) -> OwnList {
        let view = handle.view();
        OwnList {
            roles: roles(&view.members().to_proto()),
            removed: view.members().removed().collect(),
            since_index: view.applied_entry().index,
        }
    }

    fn has_members_of(&self, other: &OwnList) -> bool {
        self.roles == other.roles && self.removed == other.removed
    }
}

struct Answer {
    id: u64,
    reads_learner_limit: bool,
    compared: Option<Compared>,
}
