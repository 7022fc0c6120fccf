//! What this process has used. A figure that can't be read is `None`.

use std::fs;

/// Fields of `/proc/self/stat`, counted from the state, which follows the name.
const UTIME: usize = 11;
const STIME: usize = 12;
const THREADS: usize = 17;
const START: usize = 19;
const VSIZE: usize = 20;
const RSS: usize = 21;

#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// User and system time.
    pub cpu_secs: f64,
    pub virtual_bytes: u64,
    pub resident_bytes: u64,
    pub threads: u64,
    /// When the process began, in seconds since 1970.
    pub start_unix_secs: Option<f64>,
}

pub fn of_process() -> Option<Usage> {
    let text = fs::read_to_string("/proc/self/stat").ok()?;
    let fields: Vec<&str> = text.rsplit_once(')')?.1.split_whitespace().collect();
    let number = |field: usize| fields.get(field)?.parse::<u64>().ok();
    let secs = |field: usize| Some(number(field)? as f64 / rustix::param::clock_ticks_per_second() as f64);
    let boot_unix_secs = number_after("/proc/stat", "btime ");
    Some(Usage {
        cpu_secs: secs(UTIME)? + secs(STIME)?,
        virtual_bytes: number(VSIZE)?,
        resident_bytes: number(RSS)? * rustix::param::page_size() as u64,
        threads: number(THREADS)?,
        start_unix_secs: boot_unix_secs.zip(secs(START)).map(|(boot, start)| boot as f64 + start),
    })
}

/// The resident memory without a file.
pub fn anonymous_bytes() -> Option<u64> {
    Some(number_after("/proc/self/status", "RssAnon:")? * 1024)
}

/// The memory that may not be swapped out.
pub fn locked_bytes() -> Option<u64> {
    Some(number_after("/proc/self/status", "VmLck:")? * 1024)
}

/// The traffic of the process's whole network namespace.
#[derive(Clone, Copy, Debug)]
pub struct Traffic {
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

pub fn traffic() -> Option<Traffic> {
    let text = fs::read_to_string("/proc/self/net/netstat").ok()?;
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let (names, values) = (lines.next()?, lines.next()?);
    let value = |wanted: &str| {
        let mut pairs = names.split_whitespace().zip(values.split_whitespace());
        pairs.find(|(name, _)| *name == wanted)?.1.parse().ok()
    };
    Some(Traffic { received_bytes: value("InOctets")?, sent_bytes: value("OutOctets")? })
}

/// The first word after `label`, in the line of the file that begins with it.
fn number_after(path: &str, label: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().find_map(|line| line.strip_prefix(label))?.split_whitespace().next()?.parse().ok()
}
