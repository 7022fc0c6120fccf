//! The two loads in numbers, and the times at which things happen in a run.

use super::keys::Kind;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Each node renews its lease at this interval, as kubelets do.
const RENEWAL_INTERVAL_SECS: f64 = 10.0;
/// The TTL of events is this share of the run. Kubernetes keeps them for an hour, but a new leader gives each lease its full
/// TTL again. With that TTL, no event would expire after the kill.
const EVENT_TTL_SHARE: f64 = 1.0 / 12.0;
const EVENT_TTL_SECS_MIN: f64 = 5.0;
/// When the three incidents begin, as shares of the run. In an hour, each begins two to three minutes after a compaction, and
/// the last quarter is left to show whether the file still grows.
const INCIDENT_SHARES: [f64; 3] = [0.21, 0.38, 0.62];
/// The bytes of a database for each byte of its values: keys, and pages that are not full.
const SPACE_FACTOR: f64 = 1.25;
/// The log files of a member.
const LOG_BYTES: f64 = 640e6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Load {
    /// One member, 100,000 nodes.
    A,
    /// Three members with TLS, 30,000 nodes.
    B,
}

/// Something that happens once in a run, while the load goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Incident {
    /// Lists all pods.
    List,
    Backup,
    /// Kills the leader and starts it again.
    Kill,
    /// Replaces a follower with a new member.
    Replace,
}

impl Incident {
    pub const ALL: [Incident; 4] = [Incident::List, Incident::Backup, Incident::Kill, Incident::Replace];

    pub fn name(self) -> &'static str {
        match self {
            Incident::List => "list",
            Incident::Backup => "backup",
            Incident::Kill => "kill",
            Incident::Replace => "replace",
        }
    }
}

/// Everything that defines a run. Times count from the first request of the load.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub load: Load,
    /// Scales all numbers of objects and all rates.
    pub fraction: f64,
    /// Scales the numbers of pods and other keys once more. Below 1, a run shows what the rate costs without the size.
    pub stored: f64,
    pub length: Duration,
    pub compact_every: Duration,
    /// The time that each set of figures covers, normally a minute.
    pub interval: Duration,
    /// Incidents of the load that do not happen.
    pub omitted: Vec<Incident>,
}

/// A load at its full size.
struct Size {
    nodes: f64,
    pods: f64,
    keys: f64,
    pod_writes_per_sec: f64,
    events_per_sec: f64,
}

impl Plan {
    pub fn members(&self) -> usize {
        match self.load {
            Load::A => 1,
            Load::B => 3,
        }
    }

    pub fn writes_per_sec(&self, kind: Kind) -> f64 {
        let size = self.size();
        let full = match kind {
            Kind::NodeLease => size.nodes / RENEWAL_INTERVAL_SECS,
            Kind::Pod => size.pod_writes_per_sec,
            Kind::Event => size.events_per_sec,
            Kind::Other => 0.0,
        };
        full * self.fraction
    }

    pub fn all_writes_per_sec(&self) -> f64 {
        Kind::WRITTEN.into_iter().map(|kind| self.writes_per_sec(kind)).sum()
    }

    /// The number of writes in the whole run.
    pub fn writes(&self, kind: Kind) -> usize {
        (self.writes_per_sec(kind) * self.length.as_secs_f64()) as usize
    }

    /// The number of objects when the load begins.
    pub fn initial_count(&self, kind: Kind) -> usize {
        let scaled = |count: f64| ((count * self.fraction).round() as usize).max(1);
        match kind {
            Kind::NodeLease => scaled(self.size().nodes),
            Kind::Pod => scaled(self.size().pods * self.stored),
            Kind::Event => (self.writes_per_sec(kind) * self.event_ttl().as_secs_f64()) as usize,
            Kind::Other => {
                let Size { keys, nodes, pods, events_per_sec, .. } = self.size();
                let others = keys - nodes - pods - events_per_sec * self.event_ttl().as_secs_f64();
                scaled(others * self.stored)
            }
        }
    }

    /// The number of objects that ever exist.
    pub fn total_count(&self, kind: Kind) -> usize {
        self.initial_count(kind) + if kind == Kind::Event { self.writes(kind) } else { 0 }
    }

    pub fn event_ttl(&self) -> Duration {
        Duration::from_secs_f64((self.length.as_secs_f64() * EVENT_TTL_SHARE).max(EVENT_TTL_SECS_MIN).round())
    }

    /// Events expire in the order of their numbers and at the rate of their creation. This one lives at least this long
    /// after the first lease was requested.
    pub fn event_expiry(&self, number: usize) -> Duration {
        Duration::from_secs_f64(number as f64 / self.writes_per_sec(Kind::Event))
    }

    /// The incidents in their order, with the times at which they are due.
    pub fn incidents(&self) -> Vec<(Incident, Duration)> {
        let incidents = match self.load {
            Load::A => [Incident::List, Incident::Backup, Incident::Kill],
            Load::B => [Incident::Kill, Incident::Replace, Incident::Backup],
        };
        let timed = incidents.into_iter().zip(INCIDENT_SHARES.map(|share| self.length.mul_f64(share)));
        timed.filter(|(incident, _)| !self.omitted.contains(incident)).collect()
    }

    pub fn interval_count(&self) -> usize {
        self.length.as_micros().div_ceil(self.interval.as_micros()) as usize
    }

    /// An estimate of the disk space that all members need. A compaction keeps the last period, so two periods accumulate.
    pub fn disk_bytes(&self) -> u64 {
        let history_secs = self.length.min(2 * self.compact_every).as_secs_f64();
        let values = |kind: Kind| self.initial_count(kind) as f64 + self.writes_per_sec(kind) * history_secs;
        let value_bytes: f64 = Kind::ALL.into_iter().map(|kind| values(kind) * kind.value_bytes() as f64).sum();
        ((value_bytes * SPACE_FACTOR + LOG_BYTES) * self.members() as f64) as u64
    }

    fn size(&self) -> Size {
        match self.load {
            Load::A => Size { nodes: 100e3, pods: 900e3, keys: 10e6, pod_writes_per_sec: 1e3, events_per_sec: 430.0 },
            Load::B => Size { nodes: 30e3, pods: 300e3, keys: 1e6, pod_writes_per_sec: 500.0, events_per_sec: 215.0 },
        }
    }

    #[cfg(test)]
    pub fn hour(load: Load) -> Plan {
        let [length, compact_every, interval] = [3600, 300, 60].map(Duration::from_secs);
        Plan { load, fraction: 1.0, stored: 1.0, length, compact_every, interval, omitted: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fraction_scales_keys_and_rates_alike() {
        for (load, fraction, keys, rate) in
            [(Load::A, 1.0, 10_000_000, 11_430.0), (Load::B, 1.0, 1_000_000, 3715.0), (Load::A, 0.5, 5_000_000, 5715.0)]
        {
            let plan = Plan { fraction, ..Plan::hour(load) };
            assert_eq!(Kind::ALL.map(|kind| plan.initial_count(kind)).iter().sum::<usize>(), keys);
            assert_eq!(plan.all_writes_per_sec(), rate);
        }
    }

    #[test]
    fn incidents_keep_their_share_of_a_shorter_run() {
        let plan = Plan { length: Duration::from_secs(100), omitted: vec![Incident::Replace], ..Plan::hour(Load::B) };
        let incidents = plan.incidents().into_iter().map(|(incident, due)| (incident, due.as_secs_f64().round()));
        assert_eq!(Vec::from_iter(incidents), [(Incident::Kill, 21.0), (Incident::Backup, 62.0)]);
    }
}
