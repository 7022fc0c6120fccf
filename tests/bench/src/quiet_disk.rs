//! Waits for the disk to recover from the preparation of a measurement. After gigabytes were written or freed, the disk
//! of a virtual machine can stall for a quarter of a second at a time, whichever server runs then.

use crate::BoxError;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};
use testkit::TempDir;

/// A sync that takes longer has stalled.
const STALL: Duration = Duration::from_millis(25);
const QUIET_TIME: Duration = Duration::from_secs(4);
const TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_millis(5);

/// Returns when no sync has stalled for a while. On a disk that is always slow, warns and returns after a timeout.
pub async fn wait() -> Result<(), BoxError> {
    tokio::task::spawn_blocking(probe).await?
}

fn probe() -> Result<(), BoxError> {
    let scratch = TempDir::new("bench-disk");
    let file = std::fs::File::create(scratch.path().join("probe"))?;
    let began = Instant::now();
    let mut quiet_since = began;
    while quiet_since.elapsed() < QUIET_TIME {
        if began.elapsed() > TIMEOUT {
            eprintln!("syncs still take more than {STALL:?} at times; measuring anyway");
            break;
        }
        let sync_began = Instant::now();
        file.write_all_at(b"probe", 0)?;
        file.sync_data()?;
        if sync_began.elapsed() > STALL {
            quiet_since = Instant::now();
        }
        std::thread::sleep(PROBE_INTERVAL);
    }
    Ok(())
}
