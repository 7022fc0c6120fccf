//! The member's budget for the memory of responses in progress.

use super::caller::CallerId;
use super::semaphore::{Capacity, FairSemaphore, Permit};
use config::MemoryBudget;
use std::path::{Path, PathBuf};

/// Smaller responses reserve nothing, and never wait for the budget.
pub const UNRESERVED_BYTES_MAX: usize = 32 << 10;
/// Ranges are read in file order, in batches of up to this size. Larger batches need fewer passes over the file.
const BATCH_BYTES_MAX: u64 = 16 << 20;
/// The most that all ranges together read ahead.
const READ_AHEAD_BYTES_MAX: u64 = 256 << 20;
/// Stands for no limit, and leaves room for sums.
const UNLIMITED: u64 = 1 << 60;

/// The budget has two parts: what responses need, and what only makes them faster.
pub struct ResponseMemory {
    /// A response waits for its bytes before it is read. It never waits while it holds any, so there is no deadlock.
    pub needed: FairSemaphore,
    read_ahead: FairSemaphore,
    /// The most that one range reads ahead.
    pub batch_bytes_max: usize,
    /// `None` if there is no limit.
    pub budget_bytes: Option<u64>,
    /// The largest response that is built in one piece. A larger one could end the process.
    pub whole_bytes_max: usize,
}

impl ResponseMemory {
    /// `process_bytes` is the memory that the process may use, if it is known.
    pub fn new(budget: MemoryBudget, process_bytes: Option<u64>) -> ResponseMemory {
        let budget_bytes = match budget {
            MemoryBudget::Unlimited => None,
            MemoryBudget::Bytes(bytes) => Some(bytes.min(UNLIMITED)),
            MemoryBudget::Percent(percent) => process_bytes.map(|bytes| bytes / 100 * u64::from(percent)),
        };
        let bytes = budget_bytes.unwrap_or(UNLIMITED);
        let read_ahead = READ_AHEAD_BYTES_MAX.min(bytes / 2);
        let whole = budget_bytes.and(process_bytes).map_or(UNLIMITED, |process_bytes| bytes.max(process_bytes / 4));
        ResponseMemory {
            needed: FairSemaphore::new(Capacity::WithHeadroom(bytes - read_ahead)),
            read_ahead: FairSemaphore::new(Capacity::WithHeadroom(read_ahead)),
            batch_bytes_max: BATCH_BYTES_MAX.min(read_ahead / 4) as usize,
            budget_bytes,
            whole_bytes_max: usize::try_from(whole).unwrap_or(usize::MAX),
        }
    }

    /// Reserves memory for a batch of at most [`ResponseMemory::batch_bytes_max`], if it is free.
    pub fn try_read_ahead(&self, caller: &CallerId, bytes: usize) -> Option<Permit> {
        self.read_ahead.try_acquire(caller, bytes as u64)
    }

    pub fn reserved_bytes(&self) -> u64 {
        self.needed.used() + self.read_ahead.used()
    }
}

/// The memory that this process may use: the lowest limit of its cgroups, or the machine's memory if that is less.
pub fn of_process() -> Option<u64> {
    // Files that are missing or unreadable set no limit.
    lowest_limit(|path| std::fs::read_to_string(path).ok())
}

fn lowest_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
    });
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    // Without a limit, a file holds `max` or a huge number.
    groups.lines().flat_map(limit_files).filter_map(|path| read(&path)?.trim().parse().ok()).chain(machine).min()
}

/// The files with the limits of a cgroup and its ancestors, for a line of `/proc/self/cgroup`. A container may see its
/// own cgroup as the root.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else { return Vec::new() };
    let (root, names): (_, &[&str]) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        _ if controllers.split(',').any(|name| name == "memory") => {
            ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
        }
        _ => return Vec::new(),
    };
    let groups = Path::new(group.trim_start_matches('/')).ancestors();
    groups.flat_map(|group| names.iter().map(move |name| Path::new(root).join(group).join(name))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let system = [("/proc/meminfo", "MemTotal:   8 kB\nMemFree: 1 kB\n"), ("/proc/self/cgroup", groups)];
        let files = [&system, files].concat();
        lowest_limit(|path| files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| text.to_string()))
    }

    #[test]
    fn a_response_in_one_piece_may_take_the_budget_or_a_quarter_of_the_memory() {
        let whole = |budget, process_bytes| ResponseMemory::new(budget, process_bytes).whole_bytes_max as u64;
        assert_eq!(whole(MemoryBudget::Percent(10), Some(1000)), 250);
        assert_eq!(whole(MemoryBudget::Bytes(400), Some(1000)), 400);
        assert_eq!(whole(MemoryBudget::Bytes(400), None), UNLIMITED);
        assert_eq!(whole(MemoryBudget::Unlimited, Some(1000)), UNLIMITED);
    }

    #[test]
    fn the_lowest_limit_of_cgroups_and_machine_counts() {
        assert_eq!(limit("0::/a/b\n", &[("/sys/fs/cgroup/a/b/memory.max", "max\n")]), Some(8192));
        let nested = [("/sys/fs/cgroup/a/b/memory.max", "5000\n"), ("/sys/fs/cgroup/a/memory.high", "4000\n")];
        assert_eq!(limit("0::/a/b\n", &nested), Some(4000));
        let container = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n")];
        assert_eq!(limit("5:cpu:/x\n4:memory:/docker/1\n0::/\n", &container), Some(3000));
        let unlimited = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")];
        assert_eq!(limit("4:memory:/\nnonsense\n", &unlimited), Some(8192));
        assert_eq!(lowest_limit(|_| None), None);
    }
}
