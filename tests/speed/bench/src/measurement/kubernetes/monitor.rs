//! Samples the members, this program and the machine each second, and ends a run before it exhausts the disk or the memory.

use super::plan::Plan;
use super::report;
use super::results::{CpuTimes, Peaks};
use super::run::Run;
use crate::BoxError;
use crate::usage::{self, Usage};
use disk::{Disk, RealDisk};
use std::convert::Infallible;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A run leaves this much of the disk and of the memory to others.
const FREE_DISK_BYTES_MIN: u64 = 2 << 30;
const FREE_MEMORY_BYTES_MIN: u64 = 1 << 30;
/// Without a given limit, a run may use this multiple of its estimate. A backup, a slow compaction and the log of the fill add to it.
const DISK_ALLOWANCE: u64 = 2;
const GIB: f64 = (1 << 30) as f64;

/// Returns the disk space that a run may use. Fails if it probably needs more.
pub fn disk_limit(plan: &Plan, given_bytes: Option<u64>) -> Result<u64, BoxError> {
    let directory = std::env::temp_dir();
    let (needed, usable) = (plan.disk_bytes(), free_bytes(&directory)?.saturating_sub(FREE_DISK_BYTES_MIN));
    let limit = given_bytes.unwrap_or(needed.saturating_mul(DISK_ALLOWANCE)).min(usable);
    let (needed_gib, limit_gib) = (needed as f64 / GIB, limit as f64 / GIB);
    let text =
        format!("the run needs about {needed_gib:.1} GiB in {}, and may use {limit_gib:.1}", directory.display());
    if needed > limit {
        return Err(text.into());
    }
    eprintln!("{text}");
    Ok(limit)
}

/// Runs until a member has ended by itself or a bound is exceeded.
pub async fn guard(run: &Run, disk_bytes_max: u64) -> Result<Infallible, BoxError> {
    loop {
        run.members.check_running()?;
        let used = read_files(run).await?.disk_bytes;
        if used > disk_bytes_max {
            return Err(format!("the members use {:.1} GiB of the disk, which is too much", used as f64 / GIB).into());
        }
        if free_bytes(run.members.directory())? < FREE_DISK_BYTES_MIN / 2 {
            return Err("the disk is nearly full".into());
        }
        if usage::available_memory_bytes()? < FREE_MEMORY_BYTES_MIN {
            return Err("the machine is nearly out of memory".into());
        }
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

/// Records samples for the length of the load, and shows each interval when it is over.
pub async fn sample(run: &Run) -> Result<(), BoxError> {
    eprintln!("{}", report::INTERVAL_HEADER);
    let (mut since, mut until) = (Duration::ZERO, Duration::ZERO);
    while since < run.plan.length {
        run.wait_until(until).await;
        let (members, private_bytes) = run.members.cpu_and_private_bytes()?;
        let (generator, machine) = (Usage::of(std::process::id())?.cpu, usage::unused_cpu()?);
        let cpu = CpuTimes {
            members: members.as_secs_f64(),
            generator: generator.as_secs_f64(),
            idle: machine.idle.as_secs_f64(),
            io_wait: machine.io_wait.as_secs_f64(),
            stolen: machine.stolen.as_secs_f64(),
        };
        let peaks = Peaks { private_bytes, ..read_files(run).await? };
        let mut recorder = run.recorder.borrow_mut();
        recorder.sampled(since, peaks, cpu);
        let interval = recorder.figures_at(since);
        if until.as_secs_f64() >= interval.end_secs {
            eprintln!("{}", report::interval_line(&interval));
        }
        (since, until) = (until, (until + SAMPLE_INTERVAL).min(run.plan.length));
    }
    Ok(())
}

/// The sizes of the members' files. A busy file system can block, so this uses another thread.
async fn read_files(run: &Run) -> Result<Peaks, BoxError> {
    let (directory, databases) = (run.members.directory().to_owned(), run.members.database_files());
    let read = move || {
        // A member has no database before its first start, and while it is replaced.
        let sizes = databases.iter().filter_map(|file| Some(file.metadata().ok()?.len()));
        Peaks { file_bytes: sizes.max().unwrap_or(0), disk_bytes: used_bytes(directory), private_bytes: 0 }
    };
    Ok(tokio::task::spawn_blocking(read).await?)
}

/// Skips files that vanish meanwhile.
fn used_bytes(path: PathBuf) -> u64 {
    match std::fs::read_dir(&path) {
        Ok(entries) => entries.flatten().map(|entry| used_bytes(entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.blocks() * 512),
    }
}

fn free_bytes(directory: &Path) -> Result<u64, BoxError> {
    Ok(RealDisk
        .free_bytes(directory)
        .ok_or_else(|| format!("the free space in {} is not known", directory.display()))?)
}
