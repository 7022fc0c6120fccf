//! The log writer's steps. Each iteration appends all that is queued, and then syncs once.

use crate::{LogBatch, LogError, LogWriter, Persisted};

/// An item of the log writer's queue.
pub enum LogMessage {
    Batch(LogBatch),
    /// The last message.
    Close,
}

/// After an error the member must stop, since a failed sync may have lost data.
#[derive(Default)]
pub struct LogLoop {
    is_closing: bool,
    has_ended: bool,
    has_failed_to_prepare: bool,
}

impl LogLoop {
    /// Appends the messages. Without any, it uses the idle time to create the next segment.
    pub fn begin_turn(&mut self, writer: &mut LogWriter, messages: &mut Vec<LogMessage>) -> Result<(), LogError> {
        if messages.is_empty() && self.has_idle_work(writer) {
            self.prepare(writer);
        }
        for message in messages.drain(..) {
            match message {
                LogMessage::Batch(batch) => writer.append(batch)?,
                LogMessage::Close => self.is_closing = true,
            }
        }
        Ok(())
    }

    /// Makes the batches of this iteration durable, and returns the event for the driver.
    pub fn end_turn(&mut self, writer: &mut LogWriter) -> Result<Option<Persisted>, LogError> {
        let persisted = writer.sync()?;
        self.has_ended = self.is_closing;
        Ok(persisted)
    }

    /// Whether the loop should run an iteration even if no message is queued.
    pub fn has_idle_work(&self, writer: &LogWriter) -> bool {
        !self.is_closing && !self.has_failed_to_prepare && writer.should_prepare_next()
    }

    /// Whether the loop has ended. If so, the caller only has to call [`LogWriter::close`].
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// A failure is only logged: the current segment is allocated already, so a full disk stops the member only when it
    /// needs the next one.
    fn prepare(&mut self, writer: &mut LogWriter) {
        if let Err(error) = writer.prepare_next() {
            tracing::warn!(%error, "failed to preallocate space when creating a new WAL");
            self.has_failed_to_prepare = true;
        }
    }
}
