//! Drives the members: carries out their actions with simulated delays.

mod applier;
mod injected_bugs;
mod log;

use std::time::Duration;

use datadir::boot::{BootError, ExistingCluster, InitialMember};
use node::Event;
use node::loops::{ApplierMessage, DriverOutput, End, LogMessage, OldLogMessage};
use proto::peer::Program;
use proto::raftpb::{Message, MessageType};
use state::Version;

use crate::event_counts::EventKind;
use crate::member::{Cluster, Lifecycle, Running, UNSYNCED_BYTES_MAX};
use crate::model::LeaseEvent;
use crate::options::OWN_VERSION;
use crate::queues::Task;
use crate::simulation::{MemberEvent, SimEvent, Simulation};

/// A single large append may exceed the limit for unsynced bytes.
const UNSYNCED_SLACK: usize = 2 << 20;
/// Interval for checking a stalled disk or a paused member again.
const STALL_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// A probe of a broken link waits that long.
const LINK_CHECK_TIME: Duration = Duration::from_secs(1);
const LOG_READ_TIME: Duration = Duration::from_millis(3);
/// The shortest interval between two wake-ups of an applier.
const APPLIER_PAUSE: Duration = Duration::from_micros(500);
/// The most committed but unapplied entries: the limit for proposals, and the entries that raft returns beyond it.
const TASKS_MAX: usize = 12_000;
/// The most bytes of entries in all queues of a member, by the limits for proposals and received appends.
const QUEUED_BYTES_MAX: usize = 8 * UNSYNCED_BYTES_MAX + UNSYNCED_SLACK;
/// Counting is slow, so it is only done every this many steps.
const COUNT_EVERY: u64 = 16;

/// Whether a start failed because of the member's version.
fn is_version(error: &BootError) -> bool {
    matches!(error, BootError::State(state::Error::ClusterTooNew { .. } | state::Error::StorageTooNew { .. }))
}

impl Simulation {
    pub fn start_member(&mut self, member: usize) {
        let now = self.schedule.now();
        let upgraded = self.options.upgrades && self.hosts[member].incarnation > 0 && self.rng.permille(300);
        let Some(cluster) = self.cluster_info(member) else { return self.schedule_restart(member) };
        self.observe_before_start(member);
        self.fail_start(member);
        let cluster_version = self.consensus.model.members.version;
        let host = &mut self.hosts[member];
        host.paused_until = None;
        let early = std::mem::take(&mut host.downgrades_early);
        let is_ready = |to: &Version| early || cluster_version.is_some_and(|version| version <= *to);
        let downgrade_to = host.downgrade_to.take().filter(is_ready);
        if let Some(to) = downgrade_to {
            host.compat = to;
            self.statistics.counts.one(EventKind::MemberDowngraded);
        } else if upgraded && host.compat < OWN_VERSION {
            host.upgrade();
            self.statistics.counts.one(EventKind::MemberUpgraded);
        }
        let (joins_now, joins) = (host.needs_cluster_info(), cluster.existing.is_some());
        match host.start(&self.options, cluster, now) {
            Ok(()) => self.statistics.joined += u64::from(joins_now),
            // the power failed during the start, or the disk still has faults
            Err(error) if host.disk_may_fail() && !is_version(&error) => {
                self.statistics.counts.one(EventKind::StartFailed);
                return self.disk_failed(member);
            }
            Err(error) if error.is_database_damage() && host.damage.has_any => {
                host.damage.keeps_from_starting = true;
                self.statistics.counts.one(EventKind::StartRefused);
                return self.schedule_restart(member);
            }
            // the operator restarted the member too early, or the cluster was upgraded in the meantime
            Err(error) if is_version(&error) => return self.version_refused(member),
            Err(BootError::Removed) if host.lifecycle == Lifecycle::Removed => return self.retire(member),
            // the cluster version has increased since the member was added
            Err(BootError::Incompatible) if joins => {
                host.upgrade();
                return self.schedule_restart(member);
            }
            Err(BootError::TooManyLearners) if joins => return self.schedule_restart(member),
            Err(error) => panic!("{} does not start again: {error}", host.name),
        }
        self.hosts[member].damage.keeps_from_starting = false;
        self.observe_after_start(member);
        for peer in 0..self.hosts.len() {
            let peer_id = self.hosts[peer].id;
            if peer != member && self.hosts[peer].running.is_some() {
                self.handle(member, Event::PeerActivity { peer: peer_id, connected: true });
                let id = self.hosts[member].id;
                self.handle(peer, Event::PeerActivity { peer: id, connected: true });
                // some pairs behave as if one of them were etcd
                let are_agreed = !(id ^ peer_id ^ u64::from(self.hosts[member].incarnation)).is_multiple_of(4);
                self.handle(member, Event::PeerShortcuts { peer: peer_id, are_agreed });
                self.handle(peer, Event::PeerShortcuts { peer: id, are_agreed });
                // and some of those as if it were an unknown program
                let is_unknown = !are_agreed && self.options.clients > 0 && self.options.seed.is_multiple_of(2);
                let opened_by = Some(if is_unknown { Program::Unknown } else { Program::Current });
                self.handle(member, Event::PeerStream { peer: peer_id, opened_by });
                self.handle(peer, Event::PeerStream { peer: id, opened_by });
            }
        }
        self.step(member);
    }

    fn schedule_restart(&mut self, member: usize) {
        let delay = Duration::from_millis(self.rng.between(100, 1000));
        self.schedule.after(delay, SimEvent::Restart { member });
    }

    /// The information about the cluster that a starting member needs; `None` if no member can provide it.
    fn cluster_info(&self, member: usize) -> Option<Cluster> {
        let host = &self.hosts[member];
        if !host.needs_cluster_info() {
            return Some(Cluster { members: self.initial_members.clone(), existing: None });
        }
        let reached =
            |peer: &usize| *peer != member && self.network.passes(member, *peer) && self.network.passes(*peer, member);
        let peers: Vec<_> =
            self.members().filter(reached).filter_map(|peer| self.hosts[peer].running.as_ref()).collect();
        let views = peers.iter().map(|peer| (peer.booted.cluster_id, peer.booted.reader.view()));
        let (cluster_id, view) = views.into_iter().find(|(_, view)| view.members().get(host.id).is_some())?;
        let members: Vec<_> = view.members().iter().cloned().collect();
        let name = |id: &u64| self.host_by_id.get(id).map(|index| self.hosts[*index].name.clone());
        let named = members.iter().map(|m| Some(InitialMember { name: name(&m.id)?, peer_urls: m.peer_urls.clone() }));
        let cluster_version = |peer: &&Running| {
            let version = peer.booted.reader.view().versions().cluster;
            (peer.booted.member_id, version.map_or("not_decided".into(), |version| version.to_string()))
        };
        let existing = ExistingCluster {
            cluster_id,
            cluster_versions: peers.iter().map(cluster_version).collect(),
            members: members.clone(),
            ..ExistingCluster::default()
        };
        Some(Cluster { members: named.collect::<Option<_>>()?, existing: Some(existing) })
    }

    /// Schedules an event for the current process of the member.
    pub fn schedule_member_event(&mut self, member: usize, delay: Duration, event: MemberEvent) {
        let incarnation = self.hosts[member].incarnation;
        self.schedule.after(delay, SimEvent::MemberEvent { member, incarnation, event });
    }

    pub fn handle_member_event(&mut self, member: usize, incarnation: u32, event: MemberEvent) {
        let now = self.schedule.now();
        let host = &self.hosts[member];
        if host.incarnation != incarnation || host.running.is_none() {
            return;
        }
        if host.is_paused(now) {
            return self.schedule_member_event(member, STALL_CHECK_INTERVAL, event);
        }
        match event {
            MemberEvent::Wake => self.wake(member),
            MemberEvent::LogSynced => self.log_synced(member),
            MemberEvent::ApplierDone => self.applier_done(member),
            MemberEvent::JobDone => self.job_done(member),
            MemberEvent::Question { question, asked_at } => self.answer_question(member, question, asked_at),
            MemberEvent::Versions => self.report_versions(member),
            MemberEvent::ReadLog(read) => self.read_log(member, read),
            MemberEvent::Repeat(ticket) => self.repeat_write(member, ticket),
            MemberEvent::CheckLinks(check) => self.check_links(member, check),
            MemberEvent::Repair => self.continue_repair(member),
        }
        self.step(member);
    }

    /// Passes an event to a running member that is not paused, and carries out the resulting actions.
    pub fn handle(&mut self, member: usize, event: Event) {
        if let Some(running) = &mut self.hosts[member].running {
            running.queues.tell_driver(event);
            self.step(member);
        }
    }

    fn wake(&mut self, member: usize) {
        let now = self.schedule.now();
        let Some(running) = &mut self.hosts[member].running else { return };
        if now >= running.wake_at {
            running.wake_at = Duration::MAX;
            running.queues.wake_driver();
        }
        if now >= running.applier_wake_at {
            running.applier_wake_at = Duration::MAX;
            running.queues.tasks.push_back(Task::Wake);
        }
    }

    /// Gives the driver its turn, and starts the other loops if they have work.
    pub fn step(&mut self, member: usize) {
        let local = self.hosts[member].member_time(self.schedule.now());
        let Some(running) = &mut self.hosts[member].running else { return };
        if running.queues.ended().is_some() {
            return self.stopped(member);
        }
        let output = running.queues.run_driver(&mut running.booted.node, local);
        self.check_bounds(member);
        if let Some(output) = output {
            self.deliver_driver_output(member, output);
        }
        self.start_log(member);
        self.start_applier(member);
        self.start_committer(member);
        self.schedule_wakeup(member);
    }

    /// Checks that all queues are bounded, even if the disk hangs.
    fn check_bounds(&mut self, member: usize) {
        let Some(running) = &self.hosts[member].running else { return };
        let status = running.booted.node.status();
        self.statistics.unsynced_bytes_max = self.statistics.unsynced_bytes_max.max(status.unsynced_bytes);
        assert!(status.unsynced_bytes <= UNSYNCED_BYTES_MAX + UNSYNCED_SLACK, "too many unsynced bytes: {status:?}");
        if self.statistics.events_handled.is_multiple_of(COUNT_EVERY) {
            let held = running.queues.bytes();
            self.statistics.queued_bytes_max = self.statistics.queued_bytes_max.max(held);
            assert!(held <= QUEUED_BYTES_MAX, "{held} bytes of entries in queues: {status:?}");
        }
        let tasks = running.queues.tasks.len();
        assert!(tasks <= TASKS_MAX, "the applier's queue has no bound: {tasks}");
    }

    /// The member may end at any point, and then the rest has no effect.
    fn deliver_driver_output(&mut self, member: usize, output: DriverOutput) {
        if let Some(End::Failed(why)) = &output.end {
            panic!("{}: {why}", self.hosts[member].name);
        }
        for change in output.roles.iter().filter(|change| change.role == node::Role::Leader) {
            self.note_leader(member, change.term);
        }
        for message in output.log {
            match (message, &mut self.hosts[member].running) {
                (LogMessage::Batch(batch), _) => self.append_to_log(member, batch),
                (message, Some(running)) => running.queues.log.push(message),
                (_, None) => {}
            }
        }
        output.applier.into_iter().for_each(|message| self.pass_to_applier(member, message));
        if output.needs_versions {
            self.schedule_member_event(member, Duration::from_millis(20), MemberEvent::Versions);
        }
        if let Some(check) = output.link_check {
            self.schedule_member_event(member, LINK_CHECK_TIME, MemberEvent::CheckLinks(check));
        }
        for message in output.old_log {
            match message {
                OldLogMessage::ReadLog(read) => {
                    self.schedule_member_event(member, LOG_READ_TIME, MemberEvent::ReadLog(read));
                }
                OldLogMessage::Purge { needed } => self.purge(member, needed),
            }
        }
        let is_running = |simulation: &Simulation| simulation.hosts[member].running.is_some();
        if is_running(self) {
            self.send_all(member, output.messages);
        }
        for (ticket, response) in output.replies {
            if is_running(self) {
                self.node_replied(member, ticket, &response);
            }
        }
        for ticket in output.reads {
            if is_running(self) {
                self.read(member, ticket);
            }
        }
        if let Some(End::Stopped { removed: true }) = output.end {
            self.stopped_as_removed(member);
        }
    }

    fn note_leader(&mut self, member: usize, term: u64) {
        let host = &self.hosts[member];
        let Some(running) = &host.running else { return };
        let leases = self.consensus.model.leases.len() as u64;
        self.statistics.counts.add(EventKind::LeaseOverLeaderChange, leases);
        self.consensus.record_leader(host.id, term, self.schedule.now(), |index| running.booted.node.log_term(index));
    }

    fn send_all(&mut self, member: usize, messages: Vec<Message>) {
        let voted = |m: &Message| m.msg_type == MessageType::MsgVoteResp as i32 && !m.reject;
        let has_voted = messages.iter().any(voted);
        messages.into_iter().for_each(|message| self.send(member, message));
        if has_voted && !self.faults_over && self.rng.permille(self.options.crash_on_vote_permille) {
            self.crash_for(member, true, Duration::from_millis(2));
        }
    }

    fn pass_to_applier(&mut self, member: usize, message: ApplierMessage) {
        let messages = match message {
            ApplierMessage::Batch(mut batch) => {
                for entry in &batch.entries {
                    if self.consensus.record_applied(self.hosts[member].id, entry) {
                        self.committed(entry);
                    }
                }
                self.skip_entries(member, &mut batch);
                applier::split(batch).into_iter().map(ApplierMessage::Batch).collect()
            }
            message => vec![message],
        };
        if let Some(running) = &mut self.hosts[member].running {
            messages.into_iter().for_each(|message| running.queues.tell_applier(message));
        }
    }

    /// Without the pauses, segments go as early as they can.
    fn purge(&mut self, member: usize, needed: Option<u64>) {
        while let Some(running) = &self.hosts[member].running {
            let purger = &running.booted.purger;
            match purger.purge_snapshots().and_then(|_| purger.purge_segments(needed, self.options.free_bytes)) {
                Ok(purged) if purged.pause.is_some() => {}
                Ok(_) => break,
                Err(_) => return self.disk_failed(member),
            }
        }
    }

    fn schedule_wakeup(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        let (node_wake, applier_wake) = match &host.running {
            Some(running) => {
                (running.queues.driver_wakeup(&running.booted), running.queues.applier_wakeup(&running.booted))
            }
            None => return,
        };
        let (node_wake, applier_wake) = (host.true_time(node_wake), host.true_time(applier_wake));
        let now = self.schedule.now();
        let incarnation = host.incarnation;
        let Some(running) = &mut host.running else { return };
        let mut wakeups = Vec::new();
        let node_wake = node_wake.max(now);
        if node_wake < running.wake_at {
            running.wake_at = node_wake;
            wakeups.push(node_wake);
        }
        let applier_wake = applier_wake.max(now + APPLIER_PAUSE);
        if applier_wake < running.applier_wake_at {
            running.applier_wake_at = applier_wake;
            wakeups.push(applier_wake);
        }
        for at in wakeups {
            self.schedule.at(at, SimEvent::MemberEvent { member, incarnation, event: MemberEvent::Wake });
        }
    }

    /// Handles a disk error, which stops the member. It must have been injected.
    pub fn disk_failed(&mut self, member: usize) {
        let host = &self.hosts[member];
        assert!(host.disk_may_fail(), "{}: unexpected disk failure", host.name);
        // After a crash during a write or a disk error, the machine may keep running, so that the next process
        // starts from the page cache.
        let power = self.rng.permille(if host.disk.is_cut() { 700 } else { 400 });
        self.statistics.disk_failures += u64::from(!host.disk.is_cut());
        self.statistics.counts.add(EventKind::RestartFromPageCache, u64::from(!power));
        self.crash(member, power);
        if !power && self.rng.permille(400) {
            self.evict(member);
        }
    }

    /// The member cannot start or continue with the version chosen by the operator. It is restarted with its own
    /// version.
    pub fn version_refused(&mut self, member: usize) {
        self.statistics.counts.one(EventKind::VersionRefused);
        self.hosts[member].upgrade();
        self.crash(member, false);
    }

    /// Handles an entry when the first member applies it.
    fn committed(&mut self, entry: &proto::raftpb::Entry) {
        let now = self.schedule.now();
        if self.consensus.model.was_corrupt {
            self.consensus.model.corrupt_until = now;
        }
        for event in self.consensus.model.take_lease_events() {
            match event {
                LeaseEvent::Granted { id, ttl_secs } => self.leases.granted(id, ttl_secs, now),
                LeaseEvent::Revoked { id, request } => {
                    let proposed = self.consensus.written_at(entry.index, entry.term).unwrap_or(now);
                    self.leases.revoked(id, request, proposed, self.consensus.leader_of(entry.term));
                }
            }
        }
        for event in self.consensus.model.members.take_events() {
            self.membership_changed(event);
        }
    }
}
