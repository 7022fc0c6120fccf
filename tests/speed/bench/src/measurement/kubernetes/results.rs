//! Everything that a run has measured, as it is saved. Times count from the first request of the load.

use super::plan::{Incident, Plan};
use serde::{Deserialize, Serialize};

/// Faults beyond this number are only counted.
const EXAMPLES_MAX: usize = 5;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Results {
    pub server: String,
    pub machine: String,
    pub plan: Plan,
    /// The flags that the members got beyond their addresses.
    pub flags: Vec<String>,
    pub fill_secs: f64,
    pub intervals: Vec<Interval>,
    pub compactions: Vec<Compaction>,
    pub incidents: Vec<IncidentRecord>,
    /// Requests and watch streams that have failed, except at a killed member.
    pub failures: Faults,
    /// Wrong events and wrong data.
    pub violations: Faults,
    /// Why the run has ended before the data was checked.
    pub aborted: Option<String>,
}

/// The figures of one interval, normally a minute. Writes and their events count where the write was due.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Interval {
    pub start_secs: f64,
    pub end_secs: f64,
    pub offered: u64,
    pub served: u64,
    /// Writes that went to a killed member, or found no member running.
    pub excused: u64,
    /// Writes whose response has arrived in this interval, whenever they were due.
    pub completed: u64,
    pub write_p99_ms: f64,
    pub write_max_ms: f64,
    /// How late the generator has begun the writes. This is part of their latency, but the server has not caused it.
    pub send_p99_ms: f64,
    pub watch_events: u64,
    pub watch_p99_ms: f64,
    /// Deletions of expired events that the watchers have got in this interval.
    pub expiries: u64,
    pub peaks: Peaks,
    pub cpu: CpuTimes,
}

/// The largest values of an interval, from a sample each second.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Peaks {
    /// The largest database file of a member.
    pub file_bytes: u64,
    /// The largest private memory of a member.
    pub private_bytes: u64,
    /// The disk space of all members.
    pub disk_bytes: u64,
}

/// CPU times, in seconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct CpuTimes {
    pub members: f64,
    /// Includes the reader of a list or a backup.
    pub generator: f64,
    /// Of all cores of the machine. Idle time does not include the time in which a core has waited for the disk.
    pub idle: f64,
    pub io_wait: f64,
    /// Taken by the host of a virtual machine.
    pub stolen: f64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Compaction {
    pub start_secs: f64,
    /// When all members had removed the old revisions, or when it failed.
    pub end_secs: f64,
    /// A member was killed meanwhile, so the time says nothing.
    pub was_interrupted: bool,
    pub error: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct IncidentRecord {
    pub incident: Incident,
    pub start_secs: f64,
    pub end_secs: f64,
    /// For a kill: the time until the cluster has served a write again.
    pub outage_secs: Option<f64>,
    /// What it has done, or why it has failed.
    pub outcome: Result<String, String>,
}

/// A count of things that went wrong, with the first few.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Faults {
    pub count: u64,
    pub examples: Vec<String>,
}

impl Faults {
    pub fn add(&mut self, describe: impl FnOnce() -> String) {
        self.count += 1;
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(describe());
        }
    }
}

impl Interval {
    pub fn secs(&self) -> f64 {
        self.end_secs - self.start_secs
    }

    pub fn overlaps(&self, start_secs: f64, end_secs: f64) -> bool {
        self.start_secs < end_secs && start_secs < self.end_secs
    }
}

impl Compaction {
    pub fn secs(&self) -> f64 {
        self.end_secs - self.start_secs
    }
}

impl Results {
    pub fn new(server: String, machine: String, plan: Plan) -> Results {
        Results {
            server,
            machine,
            plan,
            flags: Vec::new(),
            fill_secs: 0.0,
            intervals: Vec::new(),
            compactions: Vec::new(),
            incidents: Vec::new(),
            failures: Faults::default(),
            violations: Faults::default(),
            aborted: None,
        }
    }

    pub fn title(&self) -> String {
        let Plan { load, fraction, stored, length, .. } = self.plan;
        let rounded = |value: f64| (value * 100.0).round() / 100.0;
        let (percent, minutes) = (rounded(fraction * 100.0), rounded(length.as_secs_f64() / 60.0));
        let keys =
            if stored < 1.0 { format!(" with {} % of its keys", rounded(stored * 100.0)) } else { String::new() };
        format!("{}: {percent} % of load {load:?}{keys} for {minutes} min", self.server)
    }

    /// The intervals in which no incident was in progress. They include compactions.
    pub fn steady_intervals(&self) -> impl Iterator<Item = &Interval> {
        let has_incident = |interval: &Interval| {
            self.incidents.iter().any(|record| interval.overlaps(record.start_secs, record.end_secs))
        };
        self.intervals.iter().filter(move |interval| !has_incident(interval))
    }
}
