//! Waits for the disk to recover from the preparation of a measurement. After gigabytes were written or freed, the disk
//! of a virtual machine can stall for a quarter of a second at a time, whichever server runs then.

use crate::BoxError;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use testkit::TempDir;

/// A sync that takes longer has stalled.
const STALL: Duration = Duration::from_millis(25);
const QUIET_TIME: Duration = Duration::from_secs(4);
const TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_INTERVAL: Duration = Duration::from_millis(5);
/// The default of `--max-wals`, and the preallocated file.
const LOG_FILES_KEPT: usize = 6;
/// Members purge their logs every 30 s, and spread that over up to 10 s.
const PURGE_TIMEOUT: Duration = Duration::from_secs(45);
const PURGE_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns when the members have deleted the surplus log segments of a bulk load, or have had the time for it. Otherwise a
/// server that loads quickly deletes them during the measurement, and each deletion stalls a disk that discards.
pub async fn wait_for_purge(log_dirs: &[PathBuf]) -> Result<(), BoxError> {
    let began = Instant::now();
    for dir in log_dirs {
        while std::fs::read_dir(dir)?.count() > LOG_FILES_KEPT {
            if began.elapsed() > PURGE_TIMEOUT {
                eprintln!("{} still has surplus log files; measuring anyway", dir.display());
                return Ok(());
            }
            tokio::time::sleep(PURGE_POLL_INTERVAL).await;
        }
    }
    Ok(())
}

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
