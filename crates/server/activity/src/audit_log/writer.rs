//! The thread that adds the hashes to queued lines and writes them. If a write fails, it keeps retrying from the byte
//! where it failed. So after a full disk, the chain has no gap and no torn line.

use super::destination::Destination;
use super::{Line, Shared};
use crate::unix_nanos;
use audit::{Chain, Notice, Resumed};
use config::go_io_text;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use telemetry::logging;

/// A batch takes no further line at this size.
const BATCH_BYTES: usize = 128 << 10;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The limits of the lines that are kept for `AuditStatus`.
const RECENT_LINES_MAX: usize = 200;
const RECENT_LINE_BYTES_MAX: usize = 16 << 10;

pub(super) struct Writer {
    shared: Arc<Shared>,
    destination: Destination,
    chain: Chain,
    batch: Vec<u8>,
}

impl Writer {
    pub fn new(shared: Arc<Shared>, destination: Destination, resumed: Resumed, name: &str) -> Writer {
        let mut chain = resumed.chain.unwrap_or_default();
        let mut batch = if resumed.needs_line_break { vec![b'\n'] } else { Vec::new() };
        let start = Notice::Start { name, destination: destination.kind(), torn: resumed.torn.as_deref() };
        chain.append(&start.render(unix_nanos()), &mut batch);
        Writer { shared, destination, chain, batch }
    }

    pub fn run(mut self) {
        // The first batch may complete a line of the last process, so it stays in the same file.
        self.write_batch();
        self.log_position("opened the audit log");
        while let Some((lines, lost)) = self.take() {
            lines.iter().for_each(|line| self.chain.append(&line.members, &mut self.batch));
            if lost > 0 {
                self.chain.append(&Notice::Lost(lost).render(unix_nanos()), &mut self.batch);
            }
            if let Err(error) = self.destination.make_room(self.batch.len()) {
                logging::warn("failed to rotate the audit log", &[("error", go_io_text(&error).into())]);
            }
            self.write_batch();
            self.shared.queue().taken = None;
            for line in lines {
                // The call may have stopped waiting.
                let _gone = line.written.send(());
            }
        }
        self.chain.append(&Notice::Stop.render(unix_nanos()), &mut self.batch);
        self.write_batch();
        self.log_position("closed the audit log");
        self.shared.queue().has_stopped = true;
        self.shared.has_stopped.notify_all();
    }

    /// Waits for the next lines, and returns them with the number of lost ones. `None` when the process ends.
    fn take(&self) -> Option<(Vec<Line>, u64)> {
        let mut queue = self.shared.queue();
        while queue.lines.is_empty() && queue.unreported == 0 {
            if queue.is_stopping {
                return None;
            }
            queue.is_writer_idle = true;
            queue = self.shared.has_lines.wait(queue);
        }
        let (mut lines, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(line) = queue.lines.pop_front()
        {
            bytes += line.members.len();
            lines.push(line);
        }
        queue.bytes -= bytes;
        queue.taken = lines.first().map(|first| (lines.len(), first.queued));
        Some((lines, std::mem::take(&mut queue.unreported)))
    }

    fn write_batch(&mut self) {
        let (mut done, mut has_failed) = (0, false);
        while done < self.batch.len() {
            let error = match self.destination.write(&self.batch[done..]) {
                Ok(0) => io::ErrorKind::WriteZero.into(),
                Ok(bytes) => {
                    done += bytes;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => error,
            };
            self.shared.queue().error = Some(go_io_text(&error));
            if !std::mem::replace(&mut has_failed, true) {
                logging::error("failed to write the audit log", &[("error", go_io_text(&error).into())]);
            }
            std::thread::sleep(RETRY_PAUSE);
            // The file may have been moved or deleted to end the failure. If this fails, the next write does too.
            if self.destination.make_room(0).is_ok() && self.destination.is_empty_file() {
                // A line that was begun in the old file is written again as a whole.
                done = self.batch[..done].iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
            }
        }
        if has_failed {
            self.shared.queue().error = None;
            self.log_position("the audit log can be written again");
        }
        self.remember_batch();
        self.batch.clear();
    }

    fn remember_batch(&self) {
        let text = String::from_utf8_lossy(&self.batch);
        let mut recent = self.shared.recent();
        for line in text.lines().filter(|line| !line.is_empty()) {
            self.shared.metrics.audit_written_lines.inc();
            if line.len() <= RECENT_LINE_BYTES_MAX {
                recent.truncate(RECENT_LINES_MAX - 1);
                recent.push_front(line.to_owned());
            }
        }
    }

    /// The hash in the server's log lets `etcdutl audit verify --expect` prove that the audit log was not cut.
    fn log_position(&self, message: &str) {
        let fields = [
            ("destination", self.shared.destination.as_str().into()),
            ("seq", self.chain.seq().into()),
            ("hash", self.chain.hash().into()),
        ];
        logging::info(message, &fields);
    }
}
