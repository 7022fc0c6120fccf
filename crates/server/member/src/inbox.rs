//! The driver's inbox. It is bounded for requests and for messages of peers. Events of the log writer and the applier
//! always fit, since the node can't continue without them. A thread that sends something also runs the driver if that
//! is idle (`runtime::combiner`).
//!
//! Requests arrive in groups, since a turn of the driver costs more than most of them; see [`Inbox::submit_requests`].
//! For the same reason, progress of the applier that no client waits for is queued as a lazy item.
//!
//! No thread polls its queue before it sleeps: 50 to 120 µs of polling gain nothing that can be measured.

use super::applier::ApplierItem;
use super::log_writer::{SyncLatency, is_quickly_written};
use node::loops::LogMessage;
use node::{Event, Node};
use proto::errors::ClientError;
use proto::raftpb::Message;
use runtime::combiner::{Closed, Combiner};
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Requests that may be queued.
const REQUESTS_MAX: usize = 1 << 16;
/// Messages of peers that may be queued, and the bytes of entries in them. Forwarded proposals have a budget of the
/// same size of their own.
const MESSAGES_MAX: usize = 1 << 13;
const MESSAGE_BYTES_MAX: usize = 128 << 20;
/// Memory of an entry besides its data.
const ENTRY_BYTES: usize = 64;

/// Sends requests, messages and events to the driver.
#[derive(Clone)]
pub struct Inbox {
    combiner: Arc<Combiner<DriverMessage>>,
    downstream: Downstream,
    queued: Arc<Queued>,
}

/// The queues that the driver fills. They must be woken after its turns.
#[derive(Clone, Default)]
pub struct Downstream {
    pub log: Arc<Combiner<LogMessage>>,
    pub applier: Arc<Combiner<ApplierItem>>,
    pub sync_latency: Arc<SyncLatency>,
}

impl Downstream {
    pub fn wake(&self) {
        self.log.wake();
        self.applier.wake();
    }
}

/// The driver's end of the inbox.
pub struct DriverQueue {
    pub combiner: Arc<Combiner<DriverMessage>>,
    queued: Arc<Queued>,
}

/// Counts what is queued for the driver.
#[derive(Default)]
struct Queued {
    requests: AtomicUsize,
    messages: QueueBudget,
    proposals: QueueBudget,
}

/// The queued messages of one kind.
#[derive(Default)]
struct QueueBudget {
    count: AtomicUsize,
    bytes: AtomicUsize,
}

impl QueueBudget {
    /// Reserves space for as many messages of these sizes as fit, and returns their number and bytes. If the queue is
    /// empty, the first message fits whatever its size.
    fn reserve(&self, sizes: impl Iterator<Item = usize>) -> (usize, usize) {
        let (mut taken, mut taken_bytes) = (0, 0);
        let (count, bytes) = (self.count.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed));
        for size in sizes {
            let fits = count + taken < MESSAGES_MAX && bytes + taken_bytes + size <= MESSAGE_BYTES_MAX;
            if !fits && count + taken > 0 {
                break;
            }
            taken += 1;
            taken_bytes += size;
        }
        self.count.fetch_add(taken, Ordering::Relaxed);
        self.bytes.fetch_add(taken_bytes, Ordering::Relaxed);
        (taken, taken_bytes)
    }

    fn release(&self, count: usize, bytes: usize) {
        self.count.fetch_sub(count, Ordering::Relaxed);
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// Messages of peers by kind. Proposals have a budget of their own, so that they can't crowd out heartbeats and
/// appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerTraffic {
    Messages,
    Proposals,
}

impl Queued {
    fn budget(&self, traffic: PeerTraffic) -> &QueueBudget {
        match traffic {
            PeerTraffic::Messages => &self.messages,
            PeerTraffic::Proposals => &self.proposals,
        }
    }
}

fn size_of(message: &Message) -> usize {
    message.entries.iter().map(|entry| ENTRY_BYTES + entry.data.len()).sum()
}

/// An item of the driver's queue.
pub struct DriverMessage(DriverPayload);

enum DriverPayload {
    Requests(Vec<Event>),
    Event(Box<Event>),
    PeerMessages(PeerTraffic, Vec<Message>, usize),
    Inspection(Inspection),
}

/// Reads the node's state, on the thread that runs the driver.
pub type Inspection = Box<dyn FnOnce(&Node) + Send>;

/// The queues of the member's threads. They exist before the threads, since the peer transport needs an [`Inbox`]
/// first.
pub struct Queues {
    pub inbox: Inbox,
    pub driver_queue: DriverQueue,
    pub downstream: Downstream,
}

impl Default for Queues {
    fn default() -> Queues {
        let downstream = Downstream::default();
        let (inbox, driver_queue) = inbox(downstream.clone());
        Queues { inbox, driver_queue, downstream }
    }
}

/// Both ends of the inbox.
pub fn inbox(downstream: Downstream) -> (Inbox, DriverQueue) {
    let (combiner, queued) = (Arc::new(Combiner::default()), Arc::new(Queued::default()));
    (Inbox { combiner: combiner.clone(), downstream, queued: queued.clone() }, DriverQueue { combiner, queued })
}

impl Inbox {
    /// Fails with "too many requests" if the inbox is full, counting the requests that this thread has not submitted
    /// yet.
    pub fn check_room(&self, unsubmitted: usize) -> Result<(), ClientError> {
        let is_full = self.queued.requests.load(Ordering::Relaxed) + unsubmitted >= REQUESTS_MAX;
        if is_full { Err(ClientError::RequestTooManyRequests) } else { Ok(()) }
    }

    /// Whether the inbox is empty enough that a stream may add several requests without crowding out other callers.
    pub fn has_spare_room(&self, unsubmitted: usize) -> bool {
        self.queued.requests.load(Ordering::Relaxed) + unsubmitted < REQUESTS_MAX / 64
    }

    /// Sends requests for which there was room; false if the driver has ended.
    ///
    /// If there is a single proposal, and `is_alone` says that the thread has no other call to serve, this thread also
    /// writes and syncs the log itself, provided that the log writer is idle and the disk is quick. Otherwise it wakes
    /// the log writer's thread.
    pub fn submit_requests(&self, events: Vec<Event>, is_alone: bool) -> bool {
        let writes = Cell::new(is_alone && matches!(events.as_slice(), [Event::Propose(_)]));
        self.queued.requests.fetch_add(events.len(), Ordering::Relaxed);
        let put = self.combiner.push(DriverMessage(DriverPayload::Requests(events)));
        self.combiner.run();
        if writes.get() {
            self.downstream.log.run_if(|messages| {
                writes.replace(false) && self.downstream.sync_latency.is_quick() && is_quickly_written(messages)
            });
        }
        self.downstream.wake();
        put.is_ok()
    }

    /// Sends messages of peers; returns how many at the end of the list did not fit and are dropped.
    pub fn push_peer_messages(&self, traffic: PeerTraffic, mut messages: Vec<Message>) -> usize {
        let (taken, bytes) = self.queued.budget(traffic).reserve(messages.iter().map(size_of));
        let lost = messages.len() - taken;
        messages.truncate(taken);
        // If the driver has ended, the messages are of no use.
        if taken > 0 && self.combiner.push(DriverMessage(DriverPayload::PeerMessages(traffic, messages, bytes))).is_ok()
        {
            self.run_driver();
        }
        lost
    }

    /// Sends an event, and leaves the work to the driver's thread. An event after the driver's end is dropped.
    pub fn send(&self, event: Event) {
        if self.push(event).is_ok() {
            self.combiner.wake();
        }
    }

    /// Sends an event of the log writer and runs the driver. The log writer itself then runs or wakes the applier.
    pub fn persisted(&self, event: Event) {
        if self.push(event).is_ok() {
            self.combiner.run();
        }
    }

    /// Sends an event of the applier. The events arrive in order. `can_wait` marks one that can wait for the driver's next
    /// turn. Returns true if the applier must call [`Inbox::run_driver`] once it has answered its clients.
    pub fn applied(&self, event: Event, can_wait: bool) -> bool {
        let message = DriverMessage(DriverPayload::Event(Box::new(event)));
        // If the driver has ended, the event is of no use.
        if can_wait { self.combiner.push_lazy(message) } else { self.combiner.push(message).is_ok() }
    }

    /// Calls `inspection` with the node, unless the driver has ended.
    pub fn inspect(&self, inspection: impl FnOnce(&Node) + Send + 'static) {
        if self.combiner.push(DriverMessage(DriverPayload::Inspection(Box::new(inspection)))).is_ok() {
            self.run_driver();
        }
    }

    fn push(&self, event: Event) -> Result<(), Closed> {
        self.combiner.push(DriverMessage(DriverPayload::Event(Box::new(event))))
    }

    /// Runs the driver if it is idle and has work, then wakes the log writer and the applier if they have some.
    pub fn run_driver(&self) {
        self.combiner.run();
        self.downstream.wake();
    }
}

impl DriverQueue {
    /// Passes the events of a message to `take` and returns their number. Inspections go to `inspections` instead.
    pub fn unpack(
        &self,
        message: DriverMessage,
        inspections: &mut Vec<Inspection>,
        mut take: impl FnMut(Event),
    ) -> usize {
        match message.0 {
            DriverPayload::Inspection(inspection) => {
                inspections.push(inspection);
                0
            }
            DriverPayload::Requests(events) => {
                let count = events.len();
                self.queued.requests.fetch_sub(count, Ordering::Relaxed);
                events.into_iter().for_each(take);
                count
            }
            DriverPayload::Event(event) => {
                take(*event);
                1
            }
            DriverPayload::PeerMessages(traffic, messages, bytes) => {
                let count = messages.len();
                self.queued.budget(traffic).release(count, bytes);
                messages.into_iter().map(|message| Event::Step(Box::new(message))).for_each(take);
                count
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use node::{Proposal, ProposalKind};
    use runtime::clock::Clock;
    use runtime::combiner::{Next, Runner, Worker};
    use std::sync::mpsc;
    use std::time::Duration;

    /// Reports how many events each turn takes; ends at `RemovedFromCluster`.
    struct Counting(DriverQueue, mpsc::Sender<usize>);

    impl Worker<DriverMessage> for Counting {
        fn turn(&mut self, messages: &mut Vec<DriverMessage>, _: Runner) -> Next {
            let (mut taken, mut has_ended) = (0, false);
            for message in messages.drain(..) {
                taken += self
                    .0
                    .unpack(message, &mut Vec::new(), |event| has_ended |= matches!(event, Event::RemovedFromCluster));
            }
            self.1.send(taken).expect("the test listens");
            Next { at: Duration::MAX, wants_lazy: false, has_ended }
        }
    }

    /// Queues a batch for the log in each turn that has messages.
    struct Logging(Arc<Combiner<LogMessage>>);

    impl Worker<DriverMessage> for Logging {
        fn turn(&mut self, messages: &mut Vec<DriverMessage>, _: Runner) -> Next {
            if !messages.is_empty() {
                self.0.push(LogMessage::Batch(node::LogBatch::default())).expect("open");
            }
            Next { at: Duration::MAX, wants_lazy: false, has_ended: false }
        }
    }

    /// Reports which thread writes the log.
    struct Recorder(mpsc::Sender<Runner>);

    impl Worker<LogMessage> for Recorder {
        fn turn(&mut self, messages: &mut Vec<LogMessage>, runner: Runner) -> Next {
            if !messages.is_empty() {
                self.0.send(runner).expect("the test listens");
            }
            Next { at: Duration::MAX, wants_lazy: false, has_ended: false }
        }
    }

    #[test]
    fn a_client_thread_with_a_single_proposal_writes_the_log_if_the_disk_is_quick() {
        let (downstream, (sender, runners)) = (Downstream::default(), mpsc::channel());
        let ((inbox, driver_queue), log) = (inbox(downstream.clone()), downstream.log.clone());
        // Neither thread ends before the process.
        std::thread::spawn(move || log.serve(Box::new(Recorder(sender)), Clock::start(), || ()));
        let (combiner, driver) = (driver_queue.combiner, Box::new(Logging(downstream.log.clone())));
        let after = downstream.clone();
        std::thread::spawn(move || combiner.serve(driver, Clock::start(), || after.wake()));
        let submit = |event: fn(u64) -> Event, count: u64, is_alone: bool| {
            assert!(inbox.submit_requests((0..count).map(event).collect(), is_alone));
            runners.recv().expect("the log is written")
        };
        let change = |ticket| Event::Propose(Proposal { ticket, data: Bytes::new(), kind: ProposalKind::Client });
        // The threads run their queues themselves until they sleep for the first time.
        while submit(change, 1, true) == Runner::Owner {}
        assert_eq!(submit(change, 1, false), Runner::Owner, "the thread has other calls");
        assert_eq!(submit(change, 2, true), Runner::Owner, "two proposals mean two clients");
        assert_eq!(
            submit(|ticket| Event::ReadIndex { ticket }, 1, true),
            Runner::Owner,
            "a read does not write the log"
        );
        downstream.sync_latency.observe(Duration::from_millis(5));
        assert_eq!(submit(change, 1, true), Runner::Owner, "the disk is slow");
        while !downstream.sync_latency.is_quick() {
            downstream.sync_latency.observe(Duration::ZERO);
        }
        while submit(change, 1, true) == Runner::Owner {}
    }

    #[test]
    fn requests_and_peer_messages_are_bounded_and_events_are_not() {
        let (inbox, driver_queue) = inbox(Downstream::default());
        assert_eq!(inbox.check_room(REQUESTS_MAX - 1), Ok(()));
        assert!(inbox.submit_requests(vec![Event::ReadIndex { ticket: 1 }], true));
        assert_eq!(inbox.check_room(REQUESTS_MAX - 1), Err(ClientError::RequestTooManyRequests));
        inbox.send(Event::Stop);
        let entry = |bytes: usize| proto::raftpb::Entry { data: vec![0; bytes].into(), ..Default::default() };
        let message = |bytes| Message { entries: vec![entry(bytes)], ..Default::default() };
        assert_eq!(
            inbox.push_peer_messages(PeerTraffic::Messages, vec![message(MESSAGE_BYTES_MAX), message(1)]),
            1,
            "the first fits whatever its size"
        );
        assert_eq!(inbox.push_peer_messages(PeerTraffic::Messages, vec![message(1)]), 1);
        assert_eq!(
            inbox.push_peer_messages(PeerTraffic::Proposals, vec![message(1); 2]),
            0,
            "proposals have a budget of their own"
        );
        let (sender, taken) = mpsc::channel();
        let combiner = driver_queue.combiner.clone();
        let driver =
            std::thread::spawn(move || combiner.serve(Box::new(Counting(driver_queue, sender)), Clock::start(), || ()));
        assert_eq!(taken.recv(), Ok(5));
        assert_eq!(inbox.check_room(REQUESTS_MAX - 1), Ok(()));
        assert_eq!(inbox.push_peer_messages(PeerTraffic::Messages, vec![message(1)]), 0);
        assert!(inbox.applied(Event::RemovedFromCluster, false));
        inbox.run_driver();
        driver.join().expect("it ends");
        assert!(!inbox.submit_requests(vec![Event::ReadIndex { ticket: 1 }], true));
    }
}
