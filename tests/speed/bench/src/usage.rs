//! The resources that a process has used so far, and those that the machine has left, from `/proc`.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// The unit of CPU times in `/proc`; it is the same on all Linux machines.
const TICKS_PER_SEC: u64 = 100;

/// Resources of one or more processes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Usage {
    pub cpu: Duration,
    /// Bytes sent to the disk.
    pub written_bytes: u64,
    /// Bytes fetched from the disk.
    pub read_bytes: u64,
    pub resident_bytes: u64,
    /// The part of the resident bytes that is not a mapped file, such as etcd's database.
    pub anonymous_bytes: u64,
    pub peak_bytes: u64,
}

impl Usage {
    pub fn of(pid: u32) -> io::Result<Usage> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
        let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
        let io = std::fs::read_to_string(format!("/proc/{pid}/io"))?;
        Ok(Usage {
            cpu: cpu(&stat).ok_or_else(|| io::Error::other("no CPU times in /proc/pid/stat"))?,
            written_bytes: field(&io, "write_bytes:").unwrap_or(0),
            read_bytes: field(&io, "read_bytes:").unwrap_or(0),
            resident_bytes: field(&status, "VmRSS:").unwrap_or(0) * 1024,
            anonymous_bytes: field(&status, "RssAnon:").unwrap_or(0) * 1024,
            peak_bytes: field(&status, "VmHWM:").unwrap_or(0) * 1024,
        })
    }
}

impl Usage {
    /// The sum of both.
    pub fn plus(self, other: Usage) -> Usage {
        Usage {
            cpu: self.cpu + other.cpu,
            written_bytes: self.written_bytes + other.written_bytes,
            read_bytes: self.read_bytes + other.read_bytes,
            resident_bytes: self.resident_bytes + other.resident_bytes,
            anonymous_bytes: self.anonymous_bytes + other.anonymous_bytes,
            peak_bytes: self.peak_bytes + other.peak_bytes,
        }
    }
}

/// The processor time of the threads of a process, by name.
pub fn thread_times(pid: u32) -> io::Result<BTreeMap<String, Duration>> {
    let mut times = BTreeMap::new();
    for thread in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        // It may have ended meanwhile.
        let Ok(stat) = std::fs::read_to_string(thread?.path().join("stat")) else { continue };
        let name = stat.split(['(', ')']).nth(1).unwrap_or_default();
        *times.entry(name.to_owned()).or_default() += cpu(&stat).unwrap_or_default();
    }
    Ok(times)
}

/// The time in which the machine's cores have run nothing, summed over all of them.
pub struct UnusedCpu {
    pub idle: Duration,
    /// Idle while a thread waited for the disk.
    pub io_wait: Duration,
    /// Taken by the host of a virtual machine.
    pub stolen: Duration,
}

pub fn unused_cpu() -> io::Result<UnusedCpu> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    let time = |column: usize| {
        let ticks = stat.split_whitespace().nth(column).and_then(|word| word.parse::<u64>().ok());
        let ticks = ticks.ok_or_else(|| io::Error::other("no CPU times in /proc/stat"))?;
        io::Result::Ok(Duration::from_millis(ticks * 1000 / TICKS_PER_SEC))
    };
    Ok(UnusedCpu { idle: time(4)?, io_wait: time(5)?, stolen: time(8)? })
}

/// The memory that programs can still get, including the page cache.
pub fn available_memory_bytes() -> io::Result<u64> {
    let kib = field(&std::fs::read_to_string("/proc/meminfo")?, "MemAvailable:");
    Ok(kib.ok_or_else(|| io::Error::other("no MemAvailable in /proc/meminfo"))? * 1024)
}

/// User and system time. The program's name, in parentheses, may contain any character.
fn cpu(stat: &str) -> Option<Duration> {
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?;
    Some(Duration::from_millis(ticks * 1000 / TICKS_PER_SEC))
}

fn field(text: &str, name: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.starts_with(name))?;
    line[name.len()..].split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_parentheses_does_not_shift_the_fields() {
        let stat = "7 (a) b) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20";
        assert_eq!(cpu(stat), Some(Duration::from_secs(2)));
    }

    #[test]
    fn this_process_can_be_read() {
        let usage = Usage::of(std::process::id()).expect("readable");
        assert!(usage.resident_bytes > 0 && usage.peak_bytes >= usage.resident_bytes);
    }
}
