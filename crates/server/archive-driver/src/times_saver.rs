//! The thread that saves the times of unarchived entries. The writer can't do that, because it blocks while the store
//! is unreachable.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::JoinHandle;

use archive::{SAVE_INTERVAL, TimesFile};

use super::SharedArchiveState;
use runtime::spawn;
use telemetry::logging::lines::archive as lines;

pub struct TimesSaver {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl TimesSaver {
    pub fn start(mut times: TimesFile, shared_state: Arc<SharedArchiveState>) -> io::Result<TimesSaver> {
        let (stop, stopped) = mpsc::channel();
        let thread = spawn("archive-times", move || {
            let mut has_warned = false;
            loop {
                let is_last = stopped.recv_timeout(SAVE_INTERVAL) != Err(RecvTimeoutError::Timeout);
                if let Err(error) = times.save(shared_state.archived_index())
                    && !std::mem::replace(&mut has_warned, true)
                {
                    lines::times_not_saved(&error.to_string());
                }
                if is_last {
                    break;
                }
            }
        })?;
        Ok(TimesSaver { stop, thread })
    }

    /// Saves the time of the last entry.
    pub fn stop(self) {
        drop(self.stop);
        // The panic hook has reported a panic.
        let _panicked = self.thread.join();
    }
}
