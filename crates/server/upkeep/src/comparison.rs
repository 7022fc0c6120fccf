//! Compares this member's list of members with the others' lists, also with those of etcd.

use crate::Upkeep;
use autopilot::comparison::{Compared, Comparison, roles};
use futures_util::future::join_all;
use member::handle::MemberHandle;
use node::Event;
use proto::etcdserverpb::Member;
use state::Version;
use std::time::Duration;
use tokio::time::timeout;

const INTERVAL: Duration = Duration::from_secs(2);
/// Right after a start, since a member forgets its results when it ends.
const FIRST_INTERVAL: Duration = Duration::from_millis(250);
const FIRST_TURNS: usize = 8;

impl Upkeep {
    pub(crate) async fn compare_forever(&self, handle: &MemberHandle) {
        let own_id = self.member.identity.member_id;
        let mut comparison = Comparison::default();
        for turn in 0.. {
            tokio::time::sleep(if turn < FIRST_TURNS { FIRST_INTERVAL } else { INTERVAL }).await;
            let members = self.members();
            let others = members.iter().filter(|member| member.id != own_id);
            let answers = join_all(others.map(|other| self.ask_for_comparison(other, handle))).await;
            let answers: Vec<Answer> = answers.into_iter().flatten().collect();
            let reads_learner_limit = answers.iter().map(|answer| (answer.id, answer.reads_learner_limit)).collect();
            let results = answers.into_iter().filter_map(|answer| Some((answer.id, answer.compared?)));
            let members = self.members();
            let standing = comparison.update(own_id, &members, results);
            self.member.notify(Event::Compared { standing, reads_learner_limit });
            self.note_membership(standing, comparison.describe(&members));
        }
    }

    async fn ask_for_comparison(&self, other: &Member, handle: &MemberHandle) -> Option<Answer> {
        let (url, report) = self.report_of(other).await.ok()?;
        Some(Answer {
            id: other.id,
            reads_learner_limit: report.is_some_and(|report| report.reads_learner_limit),
            compared: self.compare(url?, handle).await,
        })
    }

    /// `None` if nothing is known, for example because the members have changed meanwhile.
    async fn compare(&self, url: &str, handle: &MemberHandle) -> Option<Compared> {
        let cluster_id = self.member.identity.cluster_id;
        let list = self.peers.members(url, self.timeout()).await.ok().filter(|list| list.cluster == cluster_id)?;
        let before = handle.view().members().clone();
        if roles(&list.members) == roles(&before.to_proto()) {
            return Some(Compared::Equal);
        }
        // Members of 3.4 can't show that they are current.
        handle.view().versions().cluster.filter(|version| *version >= Version::V3_5)?;
        // One of the two may only be behind. But a list that is read between two equal ones of this member, each side
        // after a linearizable read, is of an index at which this member had the same one. No change is ever undone.
        let current = self.peers.current_members(url, cluster_id, self.timeout()).await.ok()?;
        timeout(self.timeout(), handle.read_index()).await.ok()?.ok()?;
        let after = handle.view().members().clone();
        let own = roles(&after.to_proto());
        if own != roles(&before.to_proto()) || !after.removed().eq(before.removed()) {
            return None;
        }
        Some(if roles(&current) == own { Compared::Equal } else { Compared::Differs(current) })
    }
}

struct Answer {
    id: u64,
    reads_learner_limit: bool,
    compared: Option<Compared>,
}
