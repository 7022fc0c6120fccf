//! Drives node, log writer and applier of a process. Each takes some time, and its pending work ends with the process.

use std::collections::BTreeMap;
use std::time::Duration;

use config::Config;
use datadir::boot::BootedMember;
use node::loops::{ApplierMessage, DriverOutput, End, OldLogMessage};
use node::{ApplierError, ApplierOutput, ApplyBatch, Event, LogRead, Now, SnapshotTo};
use operator::Observation;
use proto::raftpb::Message;

use super::autopilot_driver::AutopilotDriver;
use super::removal::Reported;
use super::transport::Connections;
use super::world::{Pid, Work, World};
use crate::queues::{Queues, Task};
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
    pub queues: Queues,
    is_applier_busy: bool,
    is_committer_busy: bool,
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

impl Member {
    pub fn new(booted: BootedMember, config: &Config, settings: &[u8]) -> Member {
        Member {
            connections: Connections::new(&booted, config.force_new_cluster),
            autopilot: AutopilotDriver::new(booted.cluster_id, config, settings),
            booted,
            results: BTreeMap::new(),
            saved_snapshot: None,
            is_published: false,
            queues: Queues::default(),
            is_applier_busy: false,
            is_committer_busy: false,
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

    pub fn tell_applier(&mut self, pid: Pid, message: ApplierMessage) {
        let Some(member) = self.member(pid) else { return };
        member.queues.tell_applier(message);
        self.start_loops(pid);
    }

    pub fn work(&mut self, pid: Pid, work: MemberWork) {
        let true_now = self.schedule.now();
        let Some((member, now)) = self.member_now(pid) else { return };
        let Member { booted, queues, .. } = member;
        match work {
            MemberWork::Event(event) => queues.tell_driver(event),
            MemberWork::Receive(from, message, database) => self.receive(from, pid, message, database),
            MemberWork::Wake if true_now < member.wake_at => return,
            MemberWork::Wake => {
                member.wake_at = Duration::MAX;
                if queues.driver_wakeup(booted) <= now.monotonic {
                    queues.wake_driver();
                }
                if queues.applier_wakeup(booted) <= now.monotonic {
                    queues.tasks.push_back(Task::Wake);
                }
            }
            MemberWork::SyncLog => queues.end_log_turn(booted).expect("a disk without faults"),
            MemberWork::ReadLog(read) => queues.tell_driver(booted.log_reader.read(read)),
            MemberWork::RunApplier => self.run_applier(pid),
            MemberWork::RunCommit => {
                member.is_committer_busy = false;
                queues.run_committer().expect("a disk without faults");
            }
        }
        self.flush(pid);
    }

    /// Gives the driver its turn, and schedules what follows from it.
    pub fn flush(&mut self, pid: Pid) {
        let Some((member, now)) = self.member_now(pid) else { return };
        if let Some(is_removed) = member.queues.ended() {
            return self.stopped(pid, is_removed);
        }
        if let Some(output) = member.queues.run_driver(&mut member.booted.node, now) {
            self.deliver_driver_output(pid, output);
        }
        self.start_loops(pid);
        let earliest = self.schedule.now() + WAKE_PAUSE;
        let Some(process) = self.process(pid) else { return };
        let Some(member) = &mut process.member else { return };
        let due = member.queues.driver_wakeup(&member.booted).min(member.queues.applier_wakeup(&member.booted));
        if due == Duration::MAX {
            return;
        }
        let wake_at = process.clock.true_time(due).max(earliest);
        if wake_at < member.wake_at {
            member.wake_at = wake_at;
            self.schedule.at(wake_at, (Some(pid), Work::Member(MemberWork::Wake)));
        }
    }

    /// Starts log writer, applier and committer if they are idle and have work.
    fn start_loops(&mut self, pid: Pid) {
        let Some(Member { booted, queues, is_applier_busy, is_committer_busy, .. }) = self.member(pid) else { return };
        let starts_log = queues.is_log_due(booted);
        if starts_log {
            queues.begin_log_turn(booted).expect("a disk without faults");
        }
        let starts_applier = !queues.tasks.is_empty() && !std::mem::replace(is_applier_busy, true);
        let starts_committer = !queues.jobs.is_empty() && !std::mem::replace(is_committer_busy, true);
        if starts_log {
            self.after_us(200, 5000, pid, MemberWork::SyncLog);
        }
        if starts_applier {
            self.after_us(10, 400, pid, MemberWork::RunApplier);
        }
        if starts_committer {
            self.after_us(500, 20_000, pid, MemberWork::RunCommit);
        }
    }

    fn after_us(&mut self, min: u64, max: u64, pid: Pid, work: MemberWork) {
        let delay = Duration::from_micros(self.rng.between(min, max));
        self.after(delay, pid, work);
    }

    /// It ignores checks of links: the other simulation moves the leadership around broken ones.
    fn deliver_driver_output(&mut self, pid: Pid, output: DriverOutput) {
        if let Some(End::Failed(cause)) = output.end {
            return self.fail(pid, cause);
        }
        let Some(member) = self.member(pid) else { return };
        // A member that stops serves no more clients.
        member.is_published = (member.is_published || output.is_published) && output.end.is_none();
        member.queues.log.extend(output.log);
        for message in output.applier {
            let ApplierMessage::Batch(ApplyBatch { snapshot, entries }) = message else {
                member.queues.tell_applier(message);
                continue;
            };
            // One at a time, so that the states can be compared at every index.
            let install = snapshot.is_some().then(|| ApplyBatch { snapshot, entries: Vec::new() });
            let single = entries.into_iter().map(|entry| ApplyBatch { snapshot: None, entries: vec![entry] });
            install
                .into_iter()
                .chain(single)
                .for_each(|batch| member.queues.tell_applier(ApplierMessage::Batch(batch)));
        }
        output.replies.into_iter().for_each(|(ticket, response)| member.reply(ticket, CallResult::Node(response)));
        output.reads.into_iter().for_each(|ticket| member.reply(ticket, CallResult::ReadReady));
        output.old_log.into_iter().for_each(|message| self.work_on_old_log(pid, message));
        if output.needs_versions {
            self.fetch_versions(pid);
        }
        output.messages.into_iter().for_each(|message| self.send(pid, Box::new(message), None));
    }

    fn work_on_old_log(&mut self, pid: Pid, message: OldLogMessage) {
        match message {
            OldLogMessage::ReadLog(read) => self.after_us(200, 5000, pid, MemberWork::ReadLog(read)),
            OldLogMessage::Purge { needed } => {
                let Some(member) = self.member(pid) else { return };
                member.booted.purger.purge_snapshots().expect("a disk without faults");
                member.booted.purger.purge_segments(needed, u64::MAX).expect("a disk without faults");
            }
        }
    }

    fn run_applier(&mut self, pid: Pid) {
        let Some((member, now)) = self.member_now(pid) else { return };
        member.is_applier_busy = false;
        let entry = match member.queues.tasks.front() {
            Some(Task::Take(ApplierMessage::Batch(batch))) => batch.entries.last().cloned(),
            _ => None,
        };
        let (output, cluster_id) = (member.queues.run_applier(&mut member.booted, now), member.booted.cluster_id);
        if let Some(entry) = entry {
            self.comparison.note_entry(cluster_id, &entry);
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
        let Some(member) = self.member(pid) else { return };
        output.replies.into_iter().for_each(|(ticket, result)| member.reply(ticket, CallResult::Applied(result)));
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
        let Some(member) = self.process(pid).and_then(|process| process.member.take()) else { return };
        let reported = Reported::of(&member.booted);
        member.booted.log_writer.close().expect("a disk without faults");
        if is_removed { self.stopped_as_removed(pid, reported) } else { self.exit(pid, Observation::Ended) }
    }
}
