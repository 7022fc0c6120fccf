//! Shows the progress of long work on standard error: in one line on a terminal, otherwise in a line now and then.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use archive::Progress;
use gotext::human_bytes;

const TERMINAL_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const ERASE_LINE: &str = "\r\x1b[K";

/// Erases its line when it is dropped.
pub struct ProgressLine {
    is_terminal: bool,
    shown_at: Instant,
}

impl Default for ProgressLine {
    fn default() -> ProgressLine {
        ProgressLine { is_terminal: std::io::stderr().is_terminal(), shown_at: Instant::now() }
    }
}

impl ProgressLine {
    /// Never rewrites its line.
    pub fn plain() -> ProgressLine {
        ProgressLine { is_terminal: false, shown_at: Instant::now() }
    }

    pub fn show(&mut self, progress: Progress) {
        // The steps without a count are reported only once, and may take long.
        let (text, is_single) = match progress {
            Progress::Warning(text) => {
                self.erase();
                return write(&format!("Warning: {text}.\n"));
            }
            Progress::Downloading { done, total } => {
                (format!("downloading a full snapshot: {} of {}", human_bytes(done), human_bytes(total)), false)
            }
            Progress::Opening => ("reading the keys".to_owned(), true),
            Progress::Replaying { done, total } => (format!("replaying changes: piece {} of {total}", done + 1), false),
            Progress::Checking => ("checking the database".to_owned(), true),
        };
        self.show_text(&text, is_single);
    }

    pub fn show_text(&mut self, text: &str, is_single: bool) {
        if self.is_terminal && (is_single || self.shown_at.elapsed() >= TERMINAL_INTERVAL) {
            write(&format!("{ERASE_LINE}{text}"));
        } else if self.shown_at.elapsed() >= LOG_INTERVAL {
            write(&format!("{text}\n"));
        } else {
            return;
        }
        self.shown_at = Instant::now();
    }

    pub fn erase(&self) {
        if self.is_terminal {
            write(ERASE_LINE);
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.erase();
    }
}

/// A writer that shows how much it has written.
pub struct Copying<W> {
    inner: W,
    bytes: u64,
    line: ProgressLine,
}

impl<W> Copying<W> {
    pub fn to(inner: W) -> Copying<W> {
        Copying { inner, bytes: 0, line: ProgressLine::default() }
    }
}

impl<W: Write> Write for Copying<W> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.bytes += written as u64;
        self.line.show_text(&format!("copying the database: {}", human_bytes(self.bytes)), false);
        Ok(written)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.inner.flush()
    }
}

fn write(text: &str) {
    // Progress is not essential, so errors are ignored.
    let _unseen = std::io::stderr().write_all(text.as_bytes());
}
