//! The queue of an outgoing stream. Only one connection at a time takes messages from it.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use proto::peer::Program;
use proto::raftpb::Message;

use crate::listener::SharedTask;
use crate::transport::memory_bytes;

/// Limits for a single write.
const BATCH_MESSAGES_MAX: usize = 2048;
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The messages for a stream. They are accepted only while a connection is attached.
#[derive(Debug, Default)]
pub(crate) struct StreamQueue {
    open: bool,
    /// At the other end of the last connection.
    program: Option<Program>,
    /// The number of the last connection. An older one notices that it was replaced.
    generation: u64,
    queue: VecDeque<Message>,
    bytes: usize,
    connection: Weak<SharedTask>,
    /// Set while the connection waits for messages. Otherwise it comes back for them by itself.
    waker: Option<Waker>,
    messages_max: usize,
    bytes_max: usize,
}

/// The queue is full.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct QueueFull;

impl StreamQueue {
    pub fn new(messages_max: usize, bytes_max: usize) -> StreamQueue {
        StreamQueue { messages_max, bytes_max, ..StreamQueue::default() }
    }

    pub fn is_open(&self) -> bool {
        self.open
    }

    pub fn takes_bound_proposals(&self) -> bool {
        self.open && self.program.is_some_and(Program::takes_bound_proposals)
    }

    /// Adds a message. A message above the size limit is accepted if the queue is empty.
    pub fn push(&mut self, message: Message) -> Result<(), QueueFull> {
        let memory_bytes = memory_bytes(&message);
        let is_full = self.queue.len() >= self.messages_max || self.bytes + memory_bytes > self.bytes_max;
        if is_full && !self.queue.is_empty() {
            return Err(QueueFull);
        }
        self.queue.push_back(message);
        self.bytes += memory_bytes;
        Ok(())
    }

    /// The connection, if there are messages and it waits for them. The caller must poll or wake it.
    pub fn take_idle_writer(&mut self) -> Option<(Arc<SharedTask>, Waker)> {
        let waker = self.waker.take_if(|_| !self.queue.is_empty())?;
        Some((self.connection.upgrade()?, waker))
    }

    /// Attaches a connection, and replaces the one before. Returns the new connection's number and, if there was one
    /// before, how many messages were lost with it.
    pub fn attach(&mut self, connection: Weak<SharedTask>, program: Program) -> (u64, Option<usize>) {
        let lost = self.open.then(|| self.clear());
        self.open = true;
        self.program = Some(program);
        self.connection = connection;
        self.generation += 1;
        (self.generation, lost)
    }

    /// Detaches a connection. Returns how many messages were lost, or `None` if the connection was replaced before.
    pub fn detach(&mut self, generation: u64) -> Option<usize> {
        if !self.open || self.generation != generation {
            return None;
        }
        self.open = false;
        Some(self.clear())
    }

    /// Closes the queue. Returns whether a connection was attached.
    pub fn close(&mut self) -> bool {
        self.clear();
        std::mem::take(&mut self.open)
    }

    fn clear(&mut self) -> usize {
        let lost = self.queue.len();
        self.queue.clear();
        self.bytes = 0;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
        lost
    }

    /// Takes the next messages for a connection. `None` if the connection was replaced.
    pub fn poll_batch(&mut self, generation: u64, cx: &mut Context<'_>) -> Poll<Option<Vec<Message>>> {
        if !self.open || self.generation != generation {
            return Poll::Ready(None);
        }
        if self.queue.is_empty() {
            self.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let mut batch = Vec::with_capacity(self.queue.len().min(BATCH_MESSAGES_MAX));
        let mut bytes = 0;
        while batch.len() < BATCH_MESSAGES_MAX && bytes < BATCH_BYTES_MAX {
            let Some(message) = self.queue.pop_front() else { break };
            bytes += memory_bytes(&message);
            batch.push(message);
        }
        self.bytes -= bytes;
        Poll::Ready(Some(batch))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(queue: &mut StreamQueue, generation: u64) -> Poll<Option<usize>> {
        queue
            .poll_batch(generation, &mut Context::from_waker(Waker::noop()))
            .map(|batch| batch.map(|batch| batch.len()))
    }

    #[test]
    fn only_the_newest_connection_gets_messages() {
        let mut queue = StreamQueue::new(10, 1 << 20);
        assert_eq!(queue.attach(Weak::new(), Program::Etcd), (1, None));
        assert_eq!(poll(&mut queue, 1), Poll::Pending);
        queue.push(Message::default()).unwrap();
        assert_eq!(queue.attach(Weak::new(), Program::Etcd), (2, Some(1)));
        assert_eq!(poll(&mut queue, 1), Poll::Ready(None));
        assert_eq!(queue.detach(1), None);
        queue.push(Message::default()).unwrap();
        queue.push(Message::default()).unwrap();
        assert_eq!(poll(&mut queue, 2), Poll::Ready(Some(2)));
        assert_eq!(poll(&mut queue, 2), Poll::Pending);
        assert_eq!(queue.detach(2), Some(0));
        assert!(!queue.is_open());
        assert_eq!(poll(&mut queue, 2), Poll::Ready(None));
    }

    #[test]
    fn one_message_fits_regardless_of_its_size() {
        let mut queue = StreamQueue::new(2, 1000);
        queue.attach(Weak::new(), Program::Etcd);
        let large = Message { context: vec![0; 5000].into(), ..Message::default() };
        assert_eq!(queue.push(large.clone()), Ok(()));
        assert_eq!(queue.push(Message::default()), Err(QueueFull));
        assert_eq!(poll(&mut queue, 1), Poll::Ready(Some(1)));
        assert_eq!((queue.push(Message::default()), queue.push(large)), (Ok(()), Err(QueueFull)));
        assert_eq!((queue.push(Message::default()), queue.push(Message::default())), (Ok(()), Err(QueueFull)));
        assert_eq!(poll(&mut queue, 1), Poll::Ready(Some(2)));
        assert_eq!(queue.bytes, 0);
    }
}
