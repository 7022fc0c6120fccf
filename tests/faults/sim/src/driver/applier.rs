//! The applier of a member: processes one task at a time and delivers the results.

use std::time::Duration;

use mvcc::HashRule;
use node::loops::{ApplierMessage, Job};
use node::{ApplierOutput, ApplyBatch, Event, LearnerQuestion};
use state::v2::ListOptions;

use crate::event_counts::EventKind;
use crate::model::member_line;
use crate::simulation::{MemberEvent, Simulation};

/// States are compared at multiples of this index.
const COMPARE_EVERY: u64 = 32;
/// The interval at which a member asks the others whether they have admitted a learner.
const QUESTION_INTERVAL: Duration = Duration::from_millis(50);
const HASH_TIME: Duration = Duration::from_millis(50);
/// A commit of the database takes this many syncs.
const SYNCS_PER_JOB: u32 = 4;
/// The users and roles in the simulation.
const AUTH_NAMES: [&str; 4] = ["root", "user", "ann", "bob"];

impl Simulation {
    pub fn start_applier(&mut self, member: usize) {
        let Some(running) = &mut self.hosts[member].running else { return };
        if running.applier_busy || running.queues.tasks.is_empty() {
            return;
        }
        running.applier_busy = true;
        let latency = Duration::from_micros(self.rng.between(10, 400));
        self.schedule_member_event(member, latency, MemberEvent::ApplierDone);
    }

    pub(super) fn applier_done(&mut self, member: usize) {
        let local = self.hosts[member].member_time(self.schedule.now());
        let Some(running) = &mut self.hosts[member].running else { return };
        running.applier_busy = false;
        let output = running.queues.run_applier(&mut running.booted, local);
        self.deliver_output(member, output);
    }

    pub(super) fn start_committer(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        let Some(running) = host.running.as_mut().filter(|running| !running.committer_busy) else { return };
        let latency = match running.queues.jobs.front() {
            Some(Job::Commit(_)) => {
                Duration::from_micros(self.rng.between(500, 20_000)) + SYNCS_PER_JOB * host.sync_time
            }
            Some(Job::Hash(_)) => HASH_TIME,
            None => return,
        };
        running.committer_busy = true;
        self.schedule_member_event(member, latency, MemberEvent::JobDone);
    }

    pub(super) fn job_done(&mut self, member: usize) {
        let Some(running) = &mut self.hosts[member].running else { return };
        running.committer_busy = false;
        if running.queues.run_committer().is_err() {
            self.disk_failed(member);
        }
    }

    /// Delivers the output of the applier.
    fn deliver_output(&mut self, member: usize, output: Result<ApplierOutput, node::ApplierError>) {
        let output = match output {
            Ok(output) => output,
            // the member was downgraded too early, or joined with an old version while the others were upgraded
            Err(node::ApplierError::State(state::Error::ClusterTooNew { .. })) => return self.version_refused(member),
            Err(_) if self.hosts[member].disk_may_fail() => return self.disk_failed(member),
            Err(node::ApplierError::State(error))
                if error.is_damage() && self.hosts[member].damage.is_in_staged_database =>
            {
                return self.crash(member, false);
            }
            Err(error) => panic!("{} stopped at apply: {error}", self.hosts[member].name),
        };
        if output.installed {
            self.note_installation(member);
        }
        let Some(running) = &mut self.hosts[member].running else { return };
        if output.installed {
            running.hub.reset(running.booted.reader.view().kv());
        }
        let mut deliveries = Vec::new();
        output.events.iter().for_each(|events| running.router.route(events, &mut deliveries));
        deliveries.iter().for_each(|(_, quiet)| running.hub.skip(*quiet));
        if let Some(events) = output.events.as_ref().filter(|_| !deliveries.is_empty())
            && let Err(error) = running.hub.publish(events)
            && !error.is_damage()
        {
            assert!(self.hosts[member].disk_may_fail(), "{}: {error}", self.hosts[member].name);
            return self.disk_failed(member);
        }
        let applied = running.booted.applier.applied_index();
        // a restarted member replays entries that its database already contains
        let stands_there = running.booted.reader.view().kv().applied().index == applied;
        let at_mark = applied.is_multiple_of(COMPARE_EVERY) && stands_there;
        let compare = at_mark && output.driver.iter().any(|e| matches!(e, Event::Applied(_)));
        let stalls = output.driver.iter().filter(|event| matches!(event, Event::Stalled(true)));
        self.statistics.counts.add(EventKind::Stalled, stalls.count() as u64);
        if let Some(question) = output.question {
            let event = MemberEvent::Question { question, asked_at: self.schedule.now() };
            self.schedule_member_event(member, QUESTION_INTERVAL, event);
        }
        if compare
            && !self.hosts[member].disk.is_cut()
            && let Some(state) = self.state_text(member)
        {
            if !self.has_wrong_data(member) {
                self.consensus.compare_state(self.hosts[member].id, applied, state);
            }
            self.compare_members(member, applied);
        }
        self.note_applied(member);
        for (ticket, reply) in output.replies {
            self.applier_replied(member, ticket, reply);
        }
        for snapshot in output.snapshots {
            self.send_snapshot(member, snapshot);
        }
    }

    /// Any reachable member that has applied the entry knows the answer.
    pub(super) fn answer_question(&mut self, member: usize, question: LearnerQuestion, asked_at: Duration) {
        let now = self.schedule.now();
        self.last_question_at = now;
        let answer_of = |peer: usize| {
            let view = self.hosts[peer].running.as_ref()?.booted.reader.view();
            let is_reachable = self.network.passes(member, peer) && self.network.passes(peer, member);
            let has_applied = view.applied_entry().index >= question.index;
            (is_reachable && has_applied).then(|| view.members().has_had(question.learner))
        };
        let answer = (0..self.hosts.len()).find_map(answer_of);
        let Some(running) = &mut self.hosts[member].running else { return };
        let status = running.booted.node.status();
        match answer.or_else(|| question.own_answer(status.id, status.leader, now - asked_at)) {
            Some(is_admitted) => {
                running.queues.tell_applier(ApplierMessage::LearnerDecided { index: question.index, is_admitted });
            }
            None => self.schedule_member_event(member, QUESTION_INTERVAL, MemberEvent::Question { question, asked_at }),
        }
    }

    /// The member's view of the membership must match the log.
    fn compare_members(&self, member: usize, applied: u64) {
        let Some(running) = &self.hosts[member].running else { return };
        let view = running.booted.reader.view();
        let lines = view.members().iter().map(|m| member_line(m.id, &m.peer_urls, m.is_learner));
        let lines = lines.collect::<Vec<_>>().join(" ");
        let expected = self.consensus.model.members.text_at(applied);
        assert_eq!(
            lines, expected,
            "members at index {applied} (left: {}'s, right: expected)",
            self.hosts[member].name
        );
    }

    /// Everything that must be equal on all members at the same index. `None` if damage keeps it from being read.
    pub fn state_text(&self, member: usize) -> Option<String> {
        let running = self.hosts[member].running.as_ref()?;
        let view = running.booted.reader.view();
        self.hosts[member].disk.hold_faults(true);
        let hash = view.hash_kv(0, HashRule::V3_7);
        self.hosts[member].disk.hold_faults(false);
        let hash = hash.inspect_err(|error| assert!(self.hosts[member].explains(error), "{error}")).ok()?;
        // A member that starts without its snapshot file counts the index of the empty v2 tree anew.
        let v2 = v2_text(running.booted.applier.v2_view(), !self.options.damages_snapshot_files());
        // below cluster version 3.6, remaining TTLs are lost in a restart unless the flag is set
        let keeps_times = self.options.persist_checkpoints || self.options.lease_checkpoints.is_none();
        let remaining = |lease: &state::lease::Lease| if keeps_times { lease.remaining_secs } else { 0 };
        let leases: Vec<_> = view.leases().iter().map(|l| (l.id, l.ttl_secs, remaining(l), &l.keys)).collect();
        let leases = crc32c::crc32c(format!("{leases:?}").as_bytes());
        let members: Vec<_> = view.members().iter().collect();
        let auth = auth_text(view.auth());
        Some(format!(
            "revision {} compacted {} hash {:08x} leases {leases:08x} auth {auth} alarms {:?} versions {:?} \
             downgrade {:?} v2 [{v2}] members {members:?}",
            hash.current_revision,
            hash.compact_revision,
            hash.hash,
            view.alarms().all(),
            view.versions().cluster,
            view.versions().downgrade.target,
        ))
    }
}

/// The v2 keys, and the index of the tree.
fn v2_text(view: &state::v2::TreeView, with_index: bool) -> String {
    let keys = view.get("/1", ListOptions { recursive: true }, 0).map(|event| event.node.below).unwrap_or_default();
    let line = |node: &state::v2::NodeView| {
        let indexes = (node.created_index, node.modified_index);
        format!("{}={:?} {indexes:?} until {:?}", node.key, node.value, node.expiration)
    };
    let lines: Vec<_> = keys.iter().map(|(_, node)| line(node)).collect();
    format!("{:?}: {}", with_index.then(|| view.index()), lines.join(" "))
}

/// The users and roles that the simulation creates.
fn auth_text(auth: &state::auth::AuthStore) -> String {
    let users = AUTH_NAMES.map(|name| auth.user(name).map(|user| user.stored.clone()));
    let roles = AUTH_NAMES.map(|name| auth.role(name).cloned());
    let text = format!("{users:?} {roles:?}");
    format!("{} {} {:08x}", auth.is_enabled(), auth.revision(), crc32c::crc32c(text.as_bytes()))
}

/// Splits a batch at the indexes at which states are compared.
pub(super) fn split(batch: ApplyBatch) -> Vec<ApplyBatch> {
    let mut parts = vec![ApplyBatch { snapshot: batch.snapshot, entries: Vec::new() }];
    for entry in batch.entries {
        let index = entry.index;
        if let Some(part) = parts.last_mut() {
            part.entries.push(entry);
        }
        if index.is_multiple_of(COMPARE_EVERY) {
            parts.push(ApplyBatch::default());
        }
    }
    parts.retain(|part| part.snapshot.is_some() || !part.entries.is_empty());
    parts
}
