//! Waiting for a condition that nothing announces.

use std::time::{Duration, Instant};

/// How long anything may take on a busy machine. Only a test that fails waits this long.
pub const WAIT_TIMEOUT: Duration = Duration::from_mins(2);

/// Blocks the thread until `holds` returns true. Panics after [`WAIT_TIMEOUT`].
#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
