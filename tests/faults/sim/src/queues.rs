//! The queues between the loops of a simulated member. The steps of the loops are the server's own, from `node::loops`; the
//! simulations only decide when each one runs.

use std::collections::VecDeque;
use std::time::Duration;

use datadir::boot::BootedMember;
use node::loops::{ApplierLoop, ApplierMessage, DriverOutput, End, Job, LogLoop, LogMessage, flush_node};
use node::{ApplierError, ApplierOutput, Event, LogError, Node, Now};
use proto::raftpb::Entry;

/// Work for the applier.
pub enum Task {
    Take(ApplierMessage),
    /// Its timer has expired.
    Wake,
}

#[derive(Default)]
pub struct Queues {
    events: Vec<Event>,
    /// Whether the driver has had a turn since its last urgent event, and since its timer has expired.
    is_driver_idle: bool,
    /// Set once the node has stopped: whether the member was removed.
    stopped: Option<bool>,
    pub log: Vec<LogMessage>,
    log_loop: LogLoop,
    /// Whether the log writer is between the two halves of its turn.
    pub is_syncing: bool,
    pub tasks: VecDeque<Task>,
    applier_loop: ApplierLoop,
    /// The committer is busy with the first one.
    pub jobs: VecDeque<Job>,
}

impl Queues {
    pub fn tell_driver(&mut self, event: Event) {
        self.events.push(event);
        self.wake_driver();
    }

    pub fn wake_driver(&mut self) {
        self.is_driver_idle = false;
    }

    pub fn tell_applier(&mut self, message: ApplierMessage) {
        self.tasks.push_back(Task::Take(message));
    }

    /// Lets the applier go on after a direct call of one of its functions. The server makes such calls through the queue.
    pub fn resume_applier(&mut self) {
        self.tell_applier(ApplierMessage::Call(Box::new(|_| {})));
    }

    /// Gives the driver a turn if the server's would get one.
    pub fn run_driver(&mut self, node: &mut Node, now: Now) -> Option<DriverOutput> {
        if self.stopped.is_some() {
            self.events.clear();
            return None;
        }
        if self.is_driver_idle && (self.events.is_empty() || !node.waits_for_applied()) {
            return None;
        }
        self.is_driver_idle = true;
        self.events.drain(..).for_each(|event| node.handle(event, now));
        let mut output = DriverOutput::default();
        flush_node(node, now, &mut output);
        if let Some(End::Stopped { removed }) = output.end {
            self.stopped = Some(removed);
            output.applier.push(ApplierMessage::Stop);
        }
        Some(output)
    }

    pub fn is_log_due(&self, booted: &BootedMember) -> bool {
        !self.is_syncing && (!self.log.is_empty() || self.log_loop.has_idle_work(&booted.log_writer))
    }

    pub fn begin_log_turn(&mut self, booted: &mut BootedMember) -> Result<(), LogError> {
        self.log_loop.begin_turn(&mut booted.log_writer, &mut self.log)?;
        self.is_syncing = true;
        Ok(())
    }

    pub fn end_log_turn(&mut self, booted: &mut BootedMember) -> Result<(), LogError> {
        self.is_syncing = false;
        if let Some(persisted) = self.log_loop.end_turn(&mut booted.log_writer)? {
            self.tell_driver(Event::Persisted(persisted));
        }
        Ok(())
    }

    /// Runs the first task, and queues its jobs and a copy of its events for the driver.
    pub fn run_applier(&mut self, booted: &mut BootedMember, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut output = match self.tasks.pop_front().filter(|_| !self.applier_loop.has_ended()) {
            Some(Task::Take(message)) => self.applier_loop.take(&mut booted.applier, message, now)?,
            Some(Task::Wake) => self.applier_loop.wake(&mut booted.applier, now)?.unwrap_or_default(),
            None => ApplierOutput::default(),
        };
        for event in &output.driver {
            self.is_driver_idle &= !self.applier_loop.is_urgent(event);
            self.events.push(event.clone());
        }
        assert!(output.job.is_none() || !self.is_committing(), "one commit at a time");
        self.jobs.extend(Job::take_from(&mut output));
        Ok(output)
    }

    pub fn run_committer(&mut self) -> Result<(), ApplierError> {
        if let Some(job) = self.jobs.pop_front() {
            self.tell_applier(job.run(&mut |_| {})?);
        }
        Ok(())
    }

    /// Whether the applier has started a job on the database, and has not yet taken its result.
    pub fn is_committing(&self) -> bool {
        self.jobs.iter().any(|job| matches!(job, Job::Commit(_)))
            || self.tasks.iter().any(|task| matches!(task, Task::Take(ApplierMessage::Committed(_))))
    }

    pub fn driver_wakeup(&self, booted: &BootedMember) -> Duration {
        if self.stopped.is_some() { Duration::MAX } else { booted.node.next_wakeup() }
    }

    pub fn applier_wakeup(&self, booted: &BootedMember) -> Duration {
        let is_queued = self.tasks.iter().any(|task| matches!(task, Task::Wake));
        if is_queued { Duration::MAX } else { self.applier_loop.next_wakeup(&booted.applier) }
    }

    /// Once all loops have ended: whether the member was removed.
    pub fn ended(&self) -> Option<bool> {
        self.stopped.filter(|_| self.log_loop.has_ended() && self.applier_loop.has_ended())
    }

    /// Bytes of entries in the queues.
    pub fn bytes(&self) -> usize {
        let bytes = |entries: &[Entry]| entries.iter().map(|entry| entry.data.len()).sum::<usize>();
        let unwritten = self.log.iter().map(|message| match message {
            LogMessage::Batch(batch) => bytes(&batch.entries),
            LogMessage::Close => 0,
        });
        let unapplied = self.tasks.iter().map(|task| match task {
            Task::Take(ApplierMessage::Batch(batch)) => bytes(&batch.entries),
            _ => 0,
        });
        unwritten.chain(unapplied).sum()
    }
}
