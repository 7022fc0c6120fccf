//! The queue of commands for the transport's thread. Adding a command never blocks.

use std::collections::BTreeMap;

use netio::Accepted;
use nonpoison::Mutex;
use proto::etcdserverpb::Member;
use proto::raftpb::Message;
use tokio::sync::Notify;

use crate::config::Limits;
use crate::host::{BoxFuture, SnapshotSource};

/// A command for the transport's thread.
pub(crate) enum Command {
    Send(Vec<Message>),
    SendSnapshot { message: Box<Message>, database: Box<dyn SnapshotSource> },
    SetMembers(Vec<Member>),
    AddRemote { id: u64, urls: Vec<String> },
    Serve { socket: Accepted, secured: bool },
    Spawn(BoxFuture<()>),
    Stop,
}

/// The commands that wait.
#[derive(Default)]
pub(crate) struct Pending {
    pub commands: Vec<Command>,
    /// The number of messages that were dropped because the inbox was full, by receiver.
    pub dropped: BTreeMap<u64, u64>,
    messages: usize,
    bytes: usize,
    /// Whether the inbox refuses further commands.
    closed: bool,
    /// Whether the thread has found the inbox empty, and so has carried out all commands that it has taken.
    is_awaited: bool,
}

/// The inbox of the transport's thread.
pub(crate) struct Inbox {
    pending: Mutex<Pending>,
    not_empty: Notify,
    messages_max: usize,
    bytes_max: usize,
}

impl Inbox {
    pub fn new(limits: &Limits) -> Inbox {
        Inbox {
            pending: Mutex::default(),
            not_empty: Notify::new(),
            messages_max: limits.inbox_messages_max,
            bytes_max: limits.inbox_bytes_max,
        }
    }

    /// Adds a command. Returns it if the inbox is closed.
    pub fn push(&self, command: Command) -> Result<(), Box<Command>> {
        let mut pending = self.pending.lock();
        if pending.closed {
            return Err(Box::new(command));
        }
        let was_empty = pending.commands.is_empty() && pending.dropped.is_empty();
        pending.commands.push(command);
        drop(pending);
        // The thread takes all commands at once, so only the first one must wake it. Each wake-up costs a system call.
        if was_empty {
            self.not_empty.notify_one();
        }
        Ok(())
    }

    /// Whether all commands so far have been carried out.
    pub fn is_idle(&self) -> bool {
        let pending = self.pending.lock();
        pending.is_awaited && pending.commands.is_empty() && !pending.closed
    }

    /// Closes the inbox and returns the remaining commands.
    pub fn close(&self) -> Vec<Command> {
        let mut pending = self.pending.lock();
        pending.closed = true;
        std::mem::take(&mut pending.commands)
    }

    /// Adds messages, or drops them if the inbox is full.
    pub fn push_messages(&self, messages: Vec<Message>) {
        let bytes = messages.iter().map(memory_bytes).sum::<usize>();
        let mut pending = self.pending.lock();
        let was_empty = pending.commands.is_empty() && pending.dropped.is_empty();
        if pending.closed {
            return;
        }
        let full = pending.messages + messages.len() > self.messages_max || pending.bytes + bytes > self.bytes_max;
        if full && pending.messages > 0 {
            for message in &messages {
                *pending.dropped.entry(message.to).or_default() += 1;
            }
        } else {
            pending.messages += messages.len();
            pending.bytes += bytes;
            pending.commands.push(Command::Send(messages));
        }
        drop(pending);
        if was_empty {
            self.not_empty.notify_one();
        }
    }

    /// Waits for commands and takes all of them.
    pub async fn recv(&self) -> Pending {
        loop {
            {
                let mut pending = self.pending.lock();
                if !pending.commands.is_empty() || !pending.dropped.is_empty() {
                    return std::mem::take(&mut pending);
                }
                pending.is_awaited = true;
            }
            self.not_empty.notified().await;
        }
    }
}

/// The approximate memory usage of a message.
pub(crate) fn memory_bytes(message: &Message) -> usize {
    const MESSAGE_OVERHEAD: usize = 256;
    const ENTRY_OVERHEAD: usize = 64;
    let entries = message.entries.iter().map(|entry| ENTRY_OVERHEAD + entry.data.len());
    MESSAGE_OVERHEAD + message.context.len() + entries.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_above_the_limit_are_dropped_and_counted() {
        let inbox = Inbox::new(&Limits { inbox_messages_max: 3, ..Limits::default() });
        let to = |to| Message { to, ..Message::default() };
        inbox.push_messages(vec![to(1), to(2)]);
        inbox.push_messages(vec![to(2), to(2), to(3)]);
        assert!(inbox.push(Command::Stop).is_ok());
        let pending = inbox.recv().await;
        assert!(!inbox.is_idle(), "the thread is still at these commands");
        assert_eq!(pending.commands.len(), 2);
        assert_eq!(pending.dropped.into_iter().collect::<Vec<_>>(), [(2, 2), (3, 1)]);
        inbox.push_messages(vec![to(1); 4]);
        assert_eq!(inbox.recv().await.commands.len(), 1, "one batch always fits");
        inbox.push_messages(vec![to(1)]);
        assert_eq!(inbox.close().len(), 1);
        inbox.push_messages(vec![to(1)]);
        assert!(inbox.push(Command::Stop).is_err());
        assert_eq!(inbox.close().len(), 0);
    }
}
