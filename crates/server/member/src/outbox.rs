//! Collects one thread's requests to the driver. They are submitted together at the end of a turn of the runtime, so
//! the memory that all threads share is written once per group, not once per request.

use crate::active_calls::ActiveCalls;
use crate::context::MemberContext;
use crate::replies::{Reply, TICKETS_AT_ONCE};
use node::{Event, NodeResponse, Ticket};
use nonpoison::{Mutex, MutexGuard};
use proto::errors::ClientError;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

pub(crate) struct Outbox {
    shared: Arc<MemberContext>,
    thread: usize,
    active_calls: ActiveCalls,
    gathered: Mutex<Gathered>,
}

#[derive(Default)]
struct Gathered {
    events: Vec<Event>,
    /// Linearizable reads. They share one event.
    reads: Vec<oneshot::Sender<Result<(), ClientError>>>,
    unused_tickets: Range<Ticket>,
}

impl Outbox {
    pub fn new(shared: Arc<MemberContext>, thread: usize, active_calls: ActiveCalls) -> Arc<Outbox> {
        Arc::new(Outbox { shared, thread, active_calls, gathered: Mutex::default() })
    }

    pub fn next_ticket(&self) -> Ticket {
        let unused = &mut self.gathered.lock().unused_tickets;
        if unused.is_empty() {
            *unused = self.shared.queues.ids.take(TICKETS_AT_ONCE);
        }
        unused.start += 1;
        unused.start - 1
    }

    pub fn has_spare_room(&self) -> bool {
        self.shared.queues.inbox.has_spare_room(self.gathered.lock().events.len())
    }

    /// Sends an event and waits for the reply to `ticket`.
    pub async fn ask(self: &Arc<Self>, ticket: Ticket, event: Event) -> Result<Reply, ClientError> {
        let waiting = self.shared.queues.pending_replies.wait(self.thread, ticket);
        self.gather()?.events.push(event);
        outcome(waiting.await)
    }

    pub async fn read_index(self: &Arc<Self>) -> Result<(), ClientError> {
        let (sender, receiver) = oneshot::channel();
        self.gather()?.reads.push(sender);
        receiver.await.unwrap_or(Err(ClientError::Stopped))
    }

    /// The caller must add a request.
    fn gather(self: &Arc<Self>) -> Result<MutexGuard<'_, Gathered>, ClientError> {
        let gathered = self.gathered.lock();
        self.shared.queues.inbox.check_room(gathered.events.len())?;
        if gathered.events.is_empty() && gathered.reads.is_empty() {
            tokio::spawn(self.clone().submit());
        }
        Ok(gathered)
    }

    /// Waits until the thread has run all tasks that are ready, then sends what they have gathered.
    async fn submit(self: Arc<Self>) {
        tokio::task::yield_now().await;
        let (mut events, reads) = {
            let mut gathered = self.gathered.lock();
            (std::mem::take(&mut gathered.events), std::mem::take(&mut gathered.reads))
        };
        let read_index = (!reads.is_empty()).then(|| {
            let ticket = self.next_ticket();
            events.push(Event::ReadIndex { ticket });
            (self.shared.queues.pending_replies.wait(self.thread, ticket), Instant::now())
        });
        // If the driver has ended, the pending replies resolve to an error.
        let _ended = self.shared.queues.inbox.submit_requests(events, self.active_calls.is_single_call());
        let Some((waiting, began)) = read_index else { return };
        let outcome = outcome(waiting.await).map(drop);
        if let Some(slow) = self.shared.limits().slow(began.elapsed(), Duration::ZERO) {
            slow.log_read_round();
        }
        for sender in reads {
            // The reader may have given up.
            let _gone = sender.send(outcome);
        }
    }
}

fn outcome(reply: Option<Reply>) -> Result<Reply, ClientError> {
    match reply {
        Some(Reply::Node(NodeResponse::Failed(error))) => Err(error),
        Some(reply) => Ok(reply),
        None => Err(ClientError::Stopped),
    }
}
