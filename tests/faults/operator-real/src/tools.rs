//! Runs other programs, with limits on their time.

use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use crate::BoxError;

pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Why a run cannot go on.
pub enum Problem {
    /// A check, and how the cluster has failed it.
    Broken(&'static str, String),
    /// The test's own means have failed.
    Test(BoxError),
}

impl From<BoxError> for Problem {
    fn from(error: BoxError) -> Problem {
        Problem::Test(error)
    }
}

impl From<std::io::Error> for Problem {
    fn from(error: std::io::Error) -> Problem {
        Problem::Test(error.into())
    }
}

/// For a program that the test itself needs, such as `mount`.
pub fn succeed(command: &mut Command) -> Result<(), BoxError> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        return Err(
            format!("{command:?} ends with {}: {}", output.status, String::from_utf8_lossy(&output.stderr)).into()
        );
    }
    Ok(())
}

/// Kills the process if it doesn't end in time.
pub fn wait_for(child: &mut Child, limit: Duration) -> Result<ExitStatus, BoxError> {
    poll(limit, || !matches!(child.try_wait(), Ok(None)));
    child.kill()?;
    Ok(child.wait()?)
}

/// Returns whether the condition came true in time.
pub fn poll(limit: Duration, mut is_met: impl FnMut() -> bool) -> bool {
    let deadline = Instant::now() + limit;
    while !is_met() {
        if Instant::now() > deadline {
            return false;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    true
}
