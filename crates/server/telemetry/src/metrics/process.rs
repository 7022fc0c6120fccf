//! Metrics of this process. Values that can't be read are omitted.
//!
//! The names are those of Go's client library and of etcd. They have metrics for Go's own heap and threads, so those names are ours.

use super::text::MetricType::{self, Counter, Gauge};

/// Name, help text, type and value.
pub type Sample = (&'static str, &'static str, MetricType, f64);

pub fn samples() -> Vec<Sample> {
    let mut samples = Vec::new();
    usage(&mut samples);
    network(&mut samples);
    limits(&mut samples);
    samples
}

fn usage(samples: &mut Vec<Sample>) {
    if let Some(usage) = os::usage::of_process() {
        samples.extend([
            ("process_cpu_seconds_total", "User and system CPU time, in seconds.", Counter, usage.cpu_secs),
            ("process_virtual_memory_bytes", "Size of the address space.", Gauge, usage.virtual_bytes as f64),
            ("process_resident_memory_bytes", "Resident memory.", Gauge, usage.resident_bytes as f64),
            ("quorate_threads", "Threads of the process.", Gauge, usage.threads as f64),
        ]);
        let help = "Start time of the process, in seconds since 1970.";
        samples.extend(usage.start_unix_secs.map(|start| ("process_start_time_seconds", help, Gauge, start)));
    }
    if let Some(bytes) = os::usage::anonymous_bytes() {
        let help = "Resident memory without a file: heap and stacks.";
        samples.push(("quorate_memory_anonymous_bytes", help, Gauge, bytes as f64));
    }
    if let Some(with_own) = os::process::open_files() {
        let open = with_own.saturating_sub(1) as f64;
        samples.push(("process_open_fds", "Open file descriptors.", Gauge, open));
        samples.push(("os_fd_used", "Open file descriptors.", Gauge, open));
    }
}

fn network(samples: &mut Vec<Sample>) {
    let Some(traffic) = os::usage::traffic() else { return };
    let (received, sent) = (traffic.received_bytes as f64, traffic.sent_bytes as f64);
    samples.extend([
        ("process_network_receive_bytes_total", "Bytes received in the network namespace.", Counter, received),
        ("process_network_transmit_bytes_total", "Bytes sent in the network namespace.", Counter, sent),
    ]);
}

fn limits(samples: &mut Vec<Sample>) {
    let files = os::process::open_files_limit() as f64;
    let address_space = os::process::address_space_limit_bytes() as f64;
    samples.extend([
        ("process_max_fds", "Limit of open file descriptors.", Gauge, files),
        ("os_fd_limit", "Limit of open file descriptors.", Gauge, files),
        ("process_virtual_memory_max_bytes", "Limit of the address space.", Gauge, address_space),
    ]);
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
