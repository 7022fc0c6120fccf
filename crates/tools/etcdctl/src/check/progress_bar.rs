//! A progress bar on standard error.

use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

/// The width of the bar in characters.
const WIDTH: u64 = 40;
/// The interval between updates.
pub const INTERVAL: Duration = Duration::from_millis(200);

/// If standard error is not a terminal, only the final state is printed.
pub struct Bar {
    total: u64,
    begun: Instant,
    is_terminal: bool,
}

impl Bar {
    pub fn new(total: u64) -> Bar {
        Bar { total, begun: Instant::now(), is_terminal: std::io::stderr().is_terminal() }
    }

    pub fn show(&self, done: u64) {
        if self.is_terminal {
            self.write(&format!("\r{}", text(done, self.total, self.begun.elapsed())));
        }
    }

    pub fn finish(&self, done: u64) {
        let start = if self.is_terminal { "\r" } else { "" };
        self.write(&format!("{start}{}\n", text(done, self.total, self.begun.elapsed())));
    }

    fn write(&self, text: &str) {
        // Progress is not essential, so errors are ignored.
        let _unseen = std::io::stderr().write_all(text.as_bytes());
    }
}

fn text(done: u64, total: u64, elapsed: Duration) -> String {
    let share = done.min(total) as f64 / total.max(1) as f64;
    let filled = (share * WIDTH as f64) as usize;
    let mut cells = "-".repeat(filled);
    if filled < WIDTH as usize {
        cells.push('>');
        cells.push_str(&"_".repeat(WIDTH as usize - filled - 1));
    }
    let rate = done as f64 / elapsed.as_secs_f64().max(0.001);
    format!("{done} / {total} [{cells}] {:.2}% {rate:.0} p/s", share * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_grows() {
        let at = |done| text(done, 10_000, Duration::from_secs(2));
        assert_eq!(at(0), format!("0 / 10000 [>{}] 0.00% 0 p/s", "_".repeat(39)));
        assert_eq!(at(9201), format!("9201 / 10000 [{}>___] 92.01% 4600 p/s", "-".repeat(36)));
        assert_eq!(at(10_000), format!("10000 / 10000 [{}] 100.00% 5000 p/s", "-".repeat(40)));
    }
}
