//! Checks the database in the background, after a start that has only read the key index file.

use mvcc::CheckPosition;
use state::StateReader;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use telemetry::logging;

const SLICE_LEAVES: u64 = 256;
/// Each slice is followed by a pause of so many times its length, so a slow or busy disk gets less work.
const PAUSE_FACTOR: u32 = 19;
/// A member that has just started needs its disk to catch up.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

const REMEDY: &str = "The database may be damaged, even if the next start succeeds. Start the member, and compare it with \
                      the others by `etcdctl endpoint hashkv --cluster`. If it differs or does not start, replace it \
                      (docs/troubleshooting.md).";

/// Ends early when the sender of `stop` is dropped.
pub fn run(reader: &StateReader, key_index: &Path, stop: &Receiver<()>) {
    let (began, mut pause, mut position) = (Instant::now(), FIRST_PAUSE, CheckPosition::default());
    while stop.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
        let slice_began = Instant::now();
        match reader.view().kv().check_slice(position, SLICE_LEAVES) {
            Ok(Some(next)) => position = next,
            Ok(None) => {
                return logging::info("checked the database", &[("took", format!("{:.1?}", began.elapsed()).into())]);
            }
            Err(damage) => {
                // The next start then reads the database itself. It refuses a damaged one, and mends a wrong index.
                let _already_gone = std::fs::remove_file(key_index);
                logging::fatal("failed to check the database", REMEDY, &[("error", damage.to_string().into())]);
            }
        }
        pause = slice_began.elapsed() * PAUSE_FACTOR;
    }
}
