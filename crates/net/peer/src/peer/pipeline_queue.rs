//! The queue of messages to post, shared by several workers.

use std::collections::VecDeque;

use nonpoison::Mutex;
use proto::raftpb::Message;
use tokio::sync::Notify;

use super::stream_queue::QueueFull;
use crate::transport::memory_bytes;

/// Messages to post, and their size.
pub(crate) struct PipelineQueue {
    pending: Mutex<(VecDeque<Message>, usize)>,
    not_empty: Notify,
    messages_max: usize,
    bytes_max: usize,
}

impl PipelineQueue {
    pub fn new(messages_max: usize, bytes_max: usize) -> PipelineQueue {
        PipelineQueue { pending: Mutex::default(), not_empty: Notify::new(), messages_max, bytes_max }
    }

    /// Adds a message. A message above the size limit is accepted if the queue is empty.
    pub fn push(&self, message: Message) -> Result<(), QueueFull> {
        let memory_bytes = memory_bytes(&message);
        let mut pending = self.pending.lock();
        let (queue, bytes) = &mut *pending;
        if (queue.len() >= self.messages_max || *bytes + memory_bytes > self.bytes_max) && !queue.is_empty() {
            return Err(QueueFull);
        }
        queue.push_back(message);
        *bytes += memory_bytes;
        self.not_empty.notify_one();
        Ok(())
    }

    /// Waits for the next message.
    pub async fn pop(&self) -> Message {
        loop {
            if let Some(message) = self.try_pop() {
                return message;
            }
            self.not_empty.notified().await;
        }
    }

    fn try_pop(&self) -> Option<Message> {
        let mut pending = self.pending.lock();
        let message = pending.0.pop_front()?;
        pending.1 -= memory_bytes(&message);
        if !pending.0.is_empty() {
            self.not_empty.notify_one();
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_above_the_limit_are_refused() {
        let queue = PipelineQueue::new(2, 1000);
        assert_eq!(queue.push(Message { to: 1, ..Message::default() }), Ok(()));
        assert_eq!(queue.push(Message { context: vec![0; 5000].into(), ..Message::default() }), Err(QueueFull));
        assert_eq!(queue.push(Message { to: 2, ..Message::default() }), Ok(()));
        assert_eq!(queue.push(Message::default()), Err(QueueFull));
        assert_eq!((queue.pop().await.to, queue.pop().await.to), (1, 2));
        assert_eq!(queue.push(Message { context: vec![0; 5000].into(), ..Message::default() }), Ok(()));
    }
}
