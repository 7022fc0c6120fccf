//! Finds out from `/proc` how much of the CPU other programs leave to the suites.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Long enough that a neighbour's short pause does not let more suites start.
const WINDOW: Duration = Duration::from_secs(10);

/// Times in `/proc` are hundredths of a second, so ticks per second are percent of one core.
type Ticks = u64;

#[derive(Debug, PartialEq, Eq)]
pub struct Process {
    pub pid: u64,
    parent: u64,
    pub leads_session: bool,
    /// Including those of the children that it has waited for.
    ticks: Ticks,
}

impl Process {
    /// Parses `/proc/PID/stat`, whose fields proc_pid_stat(5) numbers from 1.
    fn parse(stat: &str) -> Option<Process> {
        let pid = stat.split_once(' ')?.0.parse().ok()?;
        let after_name: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
        let field = |number: usize| after_name.get(number - 3)?.parse::<u64>().ok();
        let ticks = (14..=17).map(field).sum::<Option<Ticks>>()?;
        Some(Process { pid, parent: field(4)?, leads_session: field(6)? == pid, ticks })
    }
}

/// All processes, except those that end while they are read.
pub fn processes() -> Vec<Process> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let numbered = entries.filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit));
    numbered.filter_map(|entry| Process::parse(&std::fs::read_to_string(entry.path().join("stat")).ok()?)).collect()
}

/// A process and its descendants.
pub fn tree(processes: &[Process], pid: u32) -> Vec<&Process> {
    let mut tree: Vec<&Process> = processes.iter().filter(|process| process.pid == u64::from(pid)).collect();
    let mut visited = 0;
    while let Some(parent) = tree.get(visited).map(|process| process.pid) {
        tree.extend(processes.iter().filter(|process| process.parent == parent));
        visited += 1;
    }
    tree
}

pub fn ticks(tree: &[&Process]) -> Ticks {
    tree.iter().map(|process| process.ticks).sum()
}

pub fn idle_ticks() -> Option<Ticks> {
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    // The columns `idle` and `iowait`.
    stat.split_whitespace().skip(4).take(2).map(|word| word.parse::<Ticks>().ok()).sum()
}

/// The CPU that is available to a run is what it has lately used itself, and what nobody has used. This also accounts
/// for neighbours that can't be seen, in other containers or virtual machines.
#[derive(Default)]
pub struct Availability {
    samples: VecDeque<(Instant, Ticks)>,
}

impl Availability {
    pub fn observe(&mut self, now: Instant, own_and_idle: Ticks) {
        self.samples.retain(|&(then, _)| now - then <= WINDOW);
        self.samples.push_back((now, own_and_idle));
    }

    /// In percent of one core. `None` until there are samples of a second.
    pub fn percent(&self) -> Option<u64> {
        let pairs = self.samples.iter().zip(self.samples.iter().skip(1));
        // The count falls if a process ends that nobody waits for. Such an interval says nothing.
        let intervals = pairs.filter_map(|(old, new)| Some((new.0 - old.0, new.1.checked_sub(old.1)?)));
        let (time, ticks) = intervals.fold((Duration::ZERO, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1));
        (time.as_secs() > 0).then(|| (ticks as f64 / time.as_secs_f64()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_has_the_time_of_all_descendants_and_of_nobody_else() {
        let stat = |pid, parent| format!("{pid} (a) b) S {parent} 5 5 0 -1 0 0 0 0 0 1 2 3 {pid}00 20 0");
        let all = [(3, 7), (5, 1), (6, 1), (7, 5)].map(|(pid, parent)| Process::parse(&stat(pid, parent)).unwrap());
        assert_eq!(all[1], Process { pid: 5, parent: 1, leads_session: true, ticks: 506 });
        assert_eq!(ticks(&tree(&all, 5)), 306 + 506 + 706);
    }

    #[test]
    fn the_kernel_lists_this_process_with_its_parent() {
        let parent = std::os::unix::process::parent_id();
        assert_eq!(tree(&processes(), std::process::id())[0].parent, u64::from(parent));
    }

    #[test]
    fn availability_follows_a_neighbour_and_ignores_lost_counts() {
        let (mut availability, mut now, mut count) = (Availability::default(), Instant::now(), 0u64);
        let mut after = |secs: u64, ticks_per_sec: i64| {
            for _ in 0..secs {
                now += Duration::from_secs(1);
                count = count.saturating_add_signed(ticks_per_sec);
                availability.observe(now, count);
            }
            availability.percent()
        };
        assert_eq!(after(1, 200), None);
        assert_eq!(after(20, 200), Some(200));
        assert_eq!(after(1, -1000), Some(200));
        assert_eq!(after(10, 100), Some(100));
    }
}
