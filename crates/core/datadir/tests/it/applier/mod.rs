//! Tests of the applier by itself. [`Driven`] takes the place of the node and of the committer.

mod commits;
mod damage;
mod entries;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use datadir::boot::{BootOptions, BootedMember};
use disk::MemDisk;
use node::loops::{ApplierLoop, ApplierMessage, Job};
use node::{AppliedBatch, Applier, ApplierOutput, ApplyBatch, Event, LearnerQuestion, Now, ReadySnapshot};
use prost::Message as _;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest, PutRequest, RequestHeader};
use proto::raftpb::{Entry, EntryType};

use crate::common::{Member, Reply, config, options};

/// Times are milliseconds since the member has come to rest.
struct Driven {
    booted: BootedMember,
    disk: MemDisk,
    steps: ApplierLoop,
    start: Duration,
    now: u64,
    /// Of the last entry.
    index: u64,
    /// Whether the log confirms a commit index as soon as the applier asks.
    is_durable: bool,
    runs_jobs: bool,
    jobs: VecDeque<Job>,
    /// When the jobs that write changes were started.
    commits: Vec<u64>,
    replies: Vec<(u64, Reply)>,
    events: Vec<(u64, Event)>,
    snapshots: Vec<ReadySnapshot>,
    questions: Vec<LearnerQuestion>,
}

fn put(key: &str, bytes: usize) -> InternalRaftRequest {
    let put = PutRequest { key: key.to_owned().into(), value: vec![b'v'; bytes].into(), ..PutRequest::default() };
    InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }
}

fn compaction(revision: i64, physical: bool) -> InternalRaftRequest {
    InternalRaftRequest { compaction: Some(CompactionRequest { revision, physical }), ..InternalRaftRequest::default() }
}

impl Driven {
    fn start(adjust: impl FnOnce(&mut BootOptions)) -> Driven {
        let disk = MemDisk::new(1);
        let mut options = options(Arc::new(disk.clone()), config());
        adjust(&mut options);
        let mut member = Member::start(options).unwrap();
        member.wait(Duration::from_secs(10));
        Driven {
            index: member.booted.applier.applied_index(),
            booted: member.booted,
            disk,
            steps: ApplierLoop::default(),
            start: member.now,
            now: 0,
            is_durable: true,
            runs_jobs: true,
            jobs: VecDeque::new(),
            commits: Vec::new(),
            replies: Vec::new(),
            events: Vec::new(),
            snapshots: Vec::new(),
            questions: Vec::new(),
        }
    }

    fn moment(&self) -> Now {
        Now { monotonic: self.start + Duration::from_millis(self.now), unix_millis: 1_800_000_000_000 + self.now }
    }

    fn send(&mut self, message: ApplierMessage) {
        let now = self.moment();
        let output = self.steps.take(&mut self.booted.applier, message, now).unwrap();
        self.deliver(output);
    }

    fn deliver(&mut self, mut output: ApplierOutput) {
        self.commits.extend(output.job.iter().filter(|job| job.is_commit()).map(|_| self.now));
        self.jobs.extend(Job::take_from(&mut output));
        self.replies.extend(output.replies);
        self.snapshots.extend(output.snapshots);
        self.questions.extend(output.question);
        for event in output.driver {
            self.events.push((self.now, event.clone()));
            if let (Event::DurableCommitNeeded { index }, true) = (event, self.is_durable) {
                self.send(ApplierMessage::Durable { commit: index });
            }
        }
        while self.runs_jobs && self.run_job() {}
    }

    /// Runs the oldest job, if there is one.
    fn run_job(&mut self) -> bool {
        let Some(job) = self.jobs.pop_front() else { return false };
        self.send(job.run(&mut |_| {}).unwrap());
        true
    }

    fn call(&mut self, function: impl FnOnce(&mut Applier) + Send + 'static) {
        self.send(ApplierMessage::Call(Box::new(function)));
    }

    /// Wakes the applier only at the times that it asks for.
    fn wait(&mut self, millis: u64) {
        let end = self.now + millis;
        for _ in 0..10_000 {
            let due = self.steps.next_wakeup(&self.booted.applier).saturating_sub(self.start);
            self.now = due.as_micros().div_ceil(1000).clamp(self.now.into(), end.into()) as u64;
            let now = self.moment();
            match self.steps.wake(&mut self.booted.applier, now).unwrap() {
                Some(output) => self.deliver(output),
                None => return assert_eq!(self.now, end),
            }
        }
        panic!("the applier does not come to rest at {} ms", self.now);
    }

    fn apply_data(&mut self, entry_type: EntryType, data: Vec<u8>) {
        self.index += 1;
        let entry = Entry { entry_type: entry_type as i32, term: 2, index: self.index, data: data.into() };
        self.send(ApplierMessage::Batch(ApplyBatch { snapshot: None, entries: vec![entry] }));
    }

    fn apply_with_id(&mut self, id: u64, request: InternalRaftRequest) {
        let header = Some(RequestHeader { id, ..RequestHeader::default() });
        self.apply_data(EntryType::EntryNormal, InternalRaftRequest { header, ..request }.encode_to_vec());
    }

    /// Applies a request of this member, and returns its ticket.
    fn apply(&mut self, request: InternalRaftRequest) -> u64 {
        let ticket = self.booted.ids.next();
        self.apply_with_id(ticket, request);
        ticket
    }

    fn reply(&self, ticket: u64) -> Option<&Reply> {
        self.replies.iter().find(|(to, _)| *to == ticket).map(|(_, reply)| reply)
    }

    fn times_of(&self, is_wanted: impl Fn(&Event) -> bool) -> Vec<u64> {
        self.events.iter().filter(|(_, event)| is_wanted(event)).map(|(time, _)| *time).collect()
    }

    fn last_applied(&self) -> &AppliedBatch {
        let mut batches = self.events.iter().filter_map(|(_, event)| match event {
            Event::Applied(applied) => Some(applied),
            _ => None,
        });
        batches.next_back().unwrap()
    }

    /// The indexes of the snapshot files.
    fn snapshot_files(&self) -> Vec<u64> {
        let indexes = self.events.iter().filter_map(|(_, event)| match event {
            Event::SnapshotSaved(record) => Some(record.index),
            _ => None,
        });
        indexes.collect()
    }

    fn committed_index(&self) -> u64 {
        self.booted.applier.state().committed_entry().index
    }

    fn revision(&self) -> i64 {
        self.booted.reader.view().revision()
    }
}
