//! Metrics of this process from `/proc`. Values that can't be read are omitted.

use std::fs;

use super::text::MetricType;

/// Name, help text, type and value.
pub type Sample = (&'static str, &'static str, MetricType, f64);

pub fn samples() -> Vec<Sample> {
    let mut samples = Vec::new();
    stat(&mut samples);
    status(&mut samples);
    network(&mut samples);
    limits(&mut samples);
    if let Ok(fds) = fs::read_dir("/proc/self/fd") {
        // Reading the directory opens a descriptor itself.
        let open = fds.count().saturating_sub(1) as f64;
        samples.push(("process_open_fds", "Open file descriptors.", MetricType::Gauge, open));
        samples.push(("os_fd_used", "Open file descriptors.", MetricType::Gauge, open));
    }
    samples
}

/// Fields of `/proc/self/stat`, counted from the state, which follows the name.
const UTIME: usize = 11;
const STIME: usize = 12;
const START: usize = 19;
const VSIZE: usize = 20;
const RSS: usize = 21;

fn stat(samples: &mut Vec<Sample>) {
    let Ok(text) = fs::read_to_string("/proc/self/stat") else { return };
    let Some((_, fields)) = text.rsplit_once(')') else { return };
    let fields: Vec<f64> = fields.split_whitespace().map(|field| field.parse().unwrap_or(0.0)).collect();
    if fields.len() <= RSS {
        return;
    }
    let ticks = rustix::param::clock_ticks_per_second() as f64;
    let page = rustix::param::page_size() as f64;
    let cpu = (fields[UTIME] + fields[STIME]) / ticks;
    samples.push(("process_cpu_seconds_total", "User and system CPU time, in seconds.", MetricType::Counter, cpu));
    samples.push(("process_virtual_memory_bytes", "Size of the address space.", MetricType::Gauge, fields[VSIZE]));
    samples.push(("process_resident_memory_bytes", "Resident memory.", MetricType::Gauge, fields[RSS] * page));
    if let Some(boot) = boot_time() {
        let start = boot + fields[START] / ticks;
        let help = "Start time of the process, in seconds since 1970.";
        samples.push(("process_start_time_seconds", help, MetricType::Gauge, start));
    }
}

/// The resident memory without a file.
pub fn anonymous_bytes() -> Option<usize> {
    let text = fs::read_to_string("/proc/self/status").ok()?;
    Some(status_number(&text, "RssAnon:")? as usize * 1024)
}

fn status_number(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// Memory and threads. Go's client library has metrics for its own heap and threads; these names are ours.
fn status(samples: &mut Vec<Sample>) {
    let Ok(text) = fs::read_to_string("/proc/self/status") else { return };
    if let Some(kib) = status_number(&text, "RssAnon:") {
        let help = "Resident memory without a file: heap and stacks.";
        samples.push(("quorate_memory_anonymous_bytes", help, MetricType::Gauge, kib * 1024.0));
    }
    if let Some(threads) = status_number(&text, "Threads:") {
        samples.push(("quorate_threads", "Threads of the process.", MetricType::Gauge, threads));
    }
}

/// The traffic of the process's network namespace, under the names of Go's client library.
fn network(samples: &mut Vec<Sample>) {
    let Ok(text) = fs::read_to_string("/proc/self/net/netstat") else { return };
    let mut lines = text.lines().filter_map(|line| line.strip_prefix("IpExt:"));
    let (Some(names), Some(values)) = (lines.next(), lines.next()) else { return };
    let value = |wanted: &str| {
        let mut pairs = names.split_whitespace().zip(values.split_whitespace());
        pairs.find(|(name, _)| *name == wanted)?.1.parse::<f64>().ok()
    };
    for (name, help, field) in [
        ("process_network_receive_bytes_total", "Bytes received in the network namespace.", "InOctets"),
        ("process_network_transmit_bytes_total", "Bytes sent in the network namespace.", "OutOctets"),
    ] {
        samples.extend(value(field).map(|bytes| (name, help, MetricType::Counter, bytes)));
    }
}

fn boot_time() -> Option<f64> {
    let text = fs::read_to_string("/proc/stat").ok()?;
    text.lines().find_map(|line| line.strip_prefix("btime ")?.trim().parse().ok())
}

fn limits(samples: &mut Vec<Sample>) {
    let Ok(text) = fs::read_to_string("/proc/self/limits") else { return };
    let soft = |name: &str| {
        let value = text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?;
        if value == "unlimited" { Some(u64::MAX as f64) } else { value.parse().ok() }
    };
    if let Some(limit) = soft("Max open files") {
        samples.push(("process_max_fds", "Limit of open file descriptors.", MetricType::Gauge, limit));
        samples.push(("os_fd_limit", "Limit of open file descriptors.", MetricType::Gauge, limit));
    }
    if let Some(limit) = soft("Max address space") {
        samples.push(("process_virtual_memory_max_bytes", "Limit of the address space.", MetricType::Gauge, limit));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metrics_of_this_process_are_positive() {
        let samples = samples();
        for name in
            ["process_resident_memory_bytes", "process_open_fds", "process_max_fds", "process_start_time_seconds"]
        {
            let value = samples.iter().find(|sample| sample.0 == name).map(|sample| sample.3);
            assert!(value.is_some_and(|value| value > 0.0), "{name}: {value:?}");
        }
    }
}
