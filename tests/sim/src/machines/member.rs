//! Drives node, log writer and applier of a process. Each takes some time, and its pending work ends with the process.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use config::Config;
use node::{Action, ApplierError, ApplierOutput, ApplyBatch, BootedMember, CommitJob, Event, LogRead, Now, SnapshotTo};
use operator::Observation;
use proto::raftpb::Message;

use super::autopilot_driver::AutopilotDriver;
use super::removal::Reported;
use super::transport::Connections;
use super::world::{Pid, Work, World};
use crate::scenario::CallResult;

/// The shortest interval between two wake-ups.
const WAKE_PAUSE: Duration = Duration::from_micros(500);

pub struct Member {
    pub booted: BootedMember,
    pub connections: Connections,
    /// The requests that somebody waits for, by ticket.
    pub results: BTreeMap<u64, Option<CallResult>>,
    /// The file that a client has asked for.
    pub saved_snapshot: Option<Vec<u8>>,
    /// Whether it serves clients.
    pub is_published: bool,
    pub autopilot: AutopilotDriver,
    tasks: VecDeque<ApplierTask>,
    job: Option<CommitJob>,
    is_syncing: bool,
    unwritten: Vec<node::LogBatch>,
    wake_at: Duration,
}

pub enum MemberWork {
    Event(Event),
    /// A message of a peer, with the database of a snapshot.
    Receive(Pid, Box<Message>, Option<Vec<u8>>),
    Wake,
    SyncLog,
    ReadLog(LogRead),
    RunApplier,
    RunCommit,
}

pub enum ApplierTask {
    Apply(ApplyBatch),
    Durable(u64),
    SnapshotRecorded(u64),
    SendSnapshot(Box<Message>),
    SaveSnapshot,
    LearnerDecided { index: u64, is_admitted: bool },
}

impl Member {
    pub fn new(booted: BootedMember, config: &Config, settings: &[u8]) -> Member {
        Member {
            connections: Connections::new(&booted, config.force_new_cluster),
            autopilot: AutopilotDriver::new(booted.cluster_id, config, settings),
            booted,
            results: BTreeMap::new(),
            saved_snapshot: None,
            is_published: false,
            tasks: VecDeque::new(),
            job: None,
            is_syncing: false,
            unwritten: Vec::new(),
            wake_at: Duration::MAX,
        }
    }

    pub fn is_learner(&self) -> bool {
        self.booted.reader.view().members().is_learner(self.booted.member_id)
    }

    fn reply(&mut self, ticket: u64, result: CallResult) {
        if let Some(waiting @ None) = self.results.get_mut(&ticket) {
            *waiting = Some(result);
        }
    }

    /// Commits what is applied, and closes the log.
    fn close(mut self, now: Now) -> Result<(), ApplierError> {
        let last = self.booted.applier.stop(now)?.job;
        let mut job = self.job.take().or(last);
        while let Some(next) = job {
            job = self.booted.applier.committed(next.run()?, now)?.job;
        }
        self.booted.log_writer.close().expect("a disk without faults");
        Ok(())
    }
}

impl World {
    /// The member of a process, and the time on its clock.
    pub fn member_now(&mut self, pid: Pid) -> Option<(&mut Member, Now)> {
        let now = self.schedule.now();
        let process = self.process(pid)?;
        Some((process.member.as_mut()?, process.clock.read(now)))
    }

    pub fn notify(&mut self, pid: Pid, event: Event) {
        self.after(Duration::ZERO, pid, MemberWork::Event(event));
    }

    pub fn enqueue(&mut self, pid: Pid, task: ApplierTask) {
        let Some(member) = self.member(pid) else { return };
        member.tasks.push_back(task);
        if member.tasks.len() == 1 {
            self.after_us(10, 400, pid, MemberWork::RunApplier);
        }
    }

    pub fn work(&mut self, pid: Pid, work: MemberWork) {
        let true_now = self.schedule.now();
        let Some((member, now)) = self.member_now(pid) else { return };
        let booted = &mut member.booted;
        match work {
            MemberWork::Event(event) => booted.node.handle(event, now),
            MemberWork::Receive(from, message, database) => self.receive(from, pid, message, database),
            MemberWork::Wake if true_now < member.wake_at => return,
            MemberWork::Wake => {
                member.wake_at = Duration::MAX;
                booted.node.wake(now);
                if booted.applier.next_wakeup() <= now.monotonic {
                    let output = booted.applier.wake(now);
                    self.deliver_output(pid, output);
                }
            }
            MemberWork::SyncLog => {
                member.is_syncing = false;
                if let Some(persisted) = booted.log_writer.sync().expect("a disk without faults") {
                    booted.node.handle(Event::Persisted(persisted), now);
                }
            }
            MemberWork::ReadLog(read) => booted.node.handle(booted.log_reader.read(read), now),
            MemberWork::RunApplier => self.run_applier(pid),
            MemberWork::RunCommit => {
                let done = member.job.take().expect("a scheduled commit").run().expect("a disk without faults");
                let output = booted.applier.committed(done, now);
                self.deliver_output(pid, output);
            }
        }
        self.flush(pid);
    }

    /// Carries out the node's actions, and schedules what follows from them.
    pub fn flush(&mut self, pid: Pid) {
        let Some((member, now)) = self.member_now(pid) else { return };
        member.booted.node.flush(now);
        while let Some(action) = self.member(pid).and_then(|member| member.booted.node.next_action()) {
            self.execute(pid, action);
        }
        let earliest = self.schedule.now() + WAKE_PAUSE;
        let Some(process) = self.process(pid) else { return };
        let Some(member) = &mut process.member else { return };
        let starts_sync = !member.is_syncing && !member.unwritten.is_empty();
        if starts_sync {
            member.is_syncing = true;
            for batch in member.unwritten.drain(..) {
                member.booted.log_writer.append(batch).expect("a disk without faults");
            }
        }
        let due = member.booted.node.next_wakeup().min(member.booted.applier.next_wakeup());
        let wake_at = process.clock.true_time(due).max(earliest);
        if wake_at < member.wake_at {
            member.wake_at = wake_at;
            self.schedule.at(wake_at, (Some(pid), Work::Member(MemberWork::Wake)));
        }
        if starts_sync {
            self.after_us(200, 5000, pid, MemberWork::SyncLog);
        }
    }

    fn after_us(&mut self, min: u64, max: u64, pid: Pid, work: MemberWork) {
        let delay = Duration::from_micros(self.rng.between(min, max));
        self.after(delay, pid, work);
    }

    fn execute(&mut self, pid: Pid, action: Action) {
        let Some(member) = self.member(pid) else { return };
        match action {
            Action::Persist(batch) => member.unwritten.push(batch),
            Action::Send(messages) => messages.into_iter().for_each(|message| self.send(pid, Box::new(message), None)),
            Action::Apply(ApplyBatch { snapshot, entries }) => {
                // One at a time, so that the states can be compared at every index.
                let install = snapshot.is_some().then(|| ApplyBatch { snapshot, entries: Vec::new() });
                let single = entries.into_iter().map(|entry| ApplyBatch { snapshot: None, entries: vec![entry] });
                install.into_iter().chain(single).for_each(|batch| self.enqueue(pid, ApplierTask::Apply(batch)));
            }
            Action::SnapshotRecorded { index } => self.enqueue(pid, ApplierTask::SnapshotRecorded(index)),
            Action::Durable { commit } => self.enqueue(pid, ApplierTask::Durable(commit)),
            Action::SendSnapshot(message) => self.enqueue(pid, ApplierTask::SendSnapshot(message)),
            Action::Reply(ticket, response) => member.reply(ticket, CallResult::Node(response)),
            Action::ReadReady(tickets) => {
                tickets.into_iter().for_each(|ticket| member.reply(ticket, CallResult::ReadReady));
            }
            // The other simulation moves the leadership around broken links.
            Action::CheckLinks(_) => {}
            Action::FetchVersions => self.fetch_versions(pid),
            Action::ReadLog(read) => self.after_us(200, 5000, pid, MemberWork::ReadLog(read)),
            Action::Purge { needed } => {
                member.booted.purger.purge_snapshots().expect("a disk without faults");
                member.booted.purger.purge_segments(needed, u64::MAX).expect("a disk without faults");
            }
            Action::Published => member.is_published = true,
            Action::RoleChanged { .. } => {}
            Action::Stopped { removed } => self.stopped(pid, removed),
            Action::Failed(cause) => self.fail(pid, cause),
        }
    }

    fn run_applier(&mut self, pid: Pid) {
        let Some((member, now)) = self.member_now(pid) else { return };
        let Some(task) = member.tasks.pop_front() else { return };
        let has_more = !member.tasks.is_empty();
        let applier = &mut member.booted.applier;
        let mut entry = None;
        let output = match task {
            ApplierTask::Apply(batch) => {
                entry = batch.entries.last().cloned();
                applier.apply(batch, now)
            }
            ApplierTask::SnapshotRecorded(index) => applier.snapshot_recorded(index, now),
            ApplierTask::Durable(commit) => applier.durable(commit, now),
            ApplierTask::SendSnapshot(message) => applier.send_snapshot(*message, now),
            ApplierTask::SaveSnapshot => applier.snapshot(0, now),
            ApplierTask::LearnerDecided { index, is_admitted } => applier.learner_decided(index, is_admitted, now),
        };
        if has_more {
            self.after_us(10, 400, pid, MemberWork::RunApplier);
        }
        if let Some(entry) = entry {
            let member = self.processes[&pid.machine].member.as_ref().expect("it has just applied");
            self.comparison.note_entry(member.booted.cluster_id, &entry);
        }
        self.deliver_output(pid, output);
    }

    fn deliver_output(&mut self, pid: Pid, output: Result<ApplierOutput, ApplierError>) {
        let output = match output {
            Ok(output) => output,
            Err(error) => return self.fail(pid, format!("failed to apply: {error}")),
        };
        let has_applied = output.driver.iter().any(|event| matches!(event, Event::Applied(_)));
        if let Some(member) = self.processes[&pid.machine].member.as_ref().filter(|_| has_applied) {
            self.comparison.note_state(pid.machine, &member.booted);
        }
        let Some((member, now)) = self.member_now(pid) else { return };
        output.driver.into_iter().for_each(|event| member.booted.node.handle(event, now));
        output.replies.into_iter().for_each(|(ticket, result)| member.reply(ticket, CallResult::Applied(result)));
        assert!(output.hash.is_none(), "the clients have no passwords");
        if output.job.is_some() {
            member.job = output.job;
            self.after_us(500, 20_000, pid, MemberWork::RunCommit);
        }
        if let Some(question) = output.question {
            self.schedule.after(Duration::ZERO, (Some(pid), Work::Answer(question)));
        }
        if output.installed {
            self.count("snapshot installed");
        }
        for snapshot in output.snapshots {
            let mut database = Vec::new();
            let mut chunks = snapshot.source.stream();
            while let Some(chunk) = chunks.next_chunk().expect("a disk without faults") {
                database.extend_from_slice(&chunk);
            }
            match (snapshot.to, self.member(pid)) {
                (SnapshotTo::Peer(message), _) => self.send(pid, message, Some(database)),
                (SnapshotTo::Client(_), Some(member)) => member.saved_snapshot = Some(database),
                (SnapshotTo::Client(_), None) | (SnapshotTo::Repair(..), _) => {}
            }
        }
    }

    fn stopped(&mut self, pid: Pid, is_removed: bool) {
        let Some((_, now)) = self.member_now(pid) else { return };
        let Some(member) = self.process(pid).and_then(|process| process.member.take()) else { return };
        let reported = Reported::of(&member.booted);
        member.close(now).expect("a stop in good order");
        if is_removed { self.stopped_as_removed(pid, reported) } else { self.exit(pid, Observation::Ended) }
    }
}
