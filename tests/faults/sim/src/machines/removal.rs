//! What a process does once its member has stopped as removed.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use autopilot::stored;
use datadir::boot::BootedMember;
use datadir::joining::Record;
use datadir::joining::procedure::{JoinError, await_verdict};
use datadir::joining::removal::Verdict;
use operator::Observation;
use state::members::Membership;

use super::join::Joining;
use super::member::Member;
use super::tasks::Tasks;
use super::world::{Directory, Pid, Work, World};

/// What a member knew when it stopped.
pub struct Reported {
    id: u64,
    cluster_id: u64,
    members: Arc<Membership>,
}

impl Reported {
    pub fn of(booted: &BootedMember) -> Reported {
        let members = booted.reader.view().members().clone();
        Reported { id: booted.member_id, cluster_id: booted.cluster_id, members }
    }
}

impl World {
    pub fn stopped_as_removed(&mut self, pid: Pid, reported: Reported) {
        if reported.members.is_removed(reported.id) || !self.joins(pid) {
            self.leave_cluster(pid);
        } else {
            self.schedule.after(Duration::ZERO, (Some(pid), Work::ConfirmRemoval(Box::new(reported))));
        }
    }

    /// With `--join`, the process sets its data aside and starts anew.
    pub fn leave_cluster(&mut self, pid: Pid) {
        if !self.joins(pid) {
            return self.exit(pid, Observation::Ended);
        }
        let record = Record { set_aside: Some("removed".to_owned()), ..Record::default() };
        let mut set_aside_at = std::mem::take(&mut self.directory(pid.machine).set_aside_at);
        set_aside_at.push(self.schedule.now());
        *self.directory(pid.machine) = Directory { record, set_aside_at, ..Directory::empty(self.rng.next_u64()) };
        self.schedule.after(Duration::ZERO, (Some(pid), Work::StartAnew));
        self.count("data set aside");
    }

    fn joins(&mut self, pid: Pid) -> bool {
        self.process(pid).is_some_and(|process| !process.config.automation.join_urls.is_empty())
    }

    /// Whether only a forced member counts this one as removed, and is still the only voter of a larger size.
    fn is_word_of_forced_member(&self, reported: &Reported) -> bool {
        let disowns = |member: &&Member| {
            let is_same_cluster = member.booted.cluster_id == reported.cluster_id;
            is_same_cluster && member.booted.reader.view().members().is_removed(reported.id)
        };
        let is_forced_and_alone = |member: &Member| {
            let view = member.booted.reader.view();
            let size = view.kv().get_kv(stored::SIZE, 0).expect("a readable database");
            let wants_more = size.is_some_and(|size| size.value != "1");
            self.forced.contains(&member.booted.member_id) && view.members().voters().count() == 1 && wants_more
        };
        let disowning: Vec<&Member> = self.members().map(|(_, member)| member).filter(disowns).collect();
        let had_other_voters = reported.members.voters().count() > 1;
        had_other_voters && !disowning.is_empty() && disowning.into_iter().all(is_forced_and_alone)
    }
}

impl Tasks {
    pub async fn confirm_removal(self, pid: Pid, reported: Reported) {
        if self.world().directory(pid.machine).is_removal_disputed {
            return self.world().fail(pid, JoinError::RemovalDisputed.to_string());
        }
        let was_forced_out = Cell::new(false);
        let look = || was_forced_out.set(self.world().is_word_of_forced_member(&reported));
        let mut joining = Joining::new(&self, pid);
        joining.before_survey = &look;
        match await_verdict(&joining, reported.id, reported.cluster_id, &reported.members).await {
            Verdict::Confirmed => {
                let is_forced_out = was_forced_out.get() && self.world().is_word_of_forced_member(&reported);
                assert!(!is_forced_out, "it sets its data aside on the word of a lone forced member");
                self.world().leave_cluster(pid);
            }
            Verdict::Disputed => {
                self.world().count("removal disputed");
                self.world().directory(pid.machine).is_removal_disputed = true;
                self.world().fail(pid, JoinError::RemovalDisputed.to_string());
            }
            Verdict::Unknown => self.world().fail(pid, JoinError::RemovalUnconfirmed.to_string()),
        }
    }
}
