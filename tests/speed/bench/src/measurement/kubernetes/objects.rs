//! The objects of a Kubernetes cluster: their keys, values and current revisions.

use bytes::Bytes;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

/// Pods in a namespace.
const PODS_PER_NAMESPACE: u64 = 100;
/// The time at the beginning of each value: microseconds since the start, with this number of digits.
const TIME_DIGITS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Pod,
    Node,
    /// Renewed by each node.
    NodeLease,
}

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::Pod, Kind::Node, Kind::NodeLease];

    pub fn prefix(self) -> &'static str {
        match self {
            Kind::Pod => "/registry/pods/",
            Kind::Node => "/registry/minions/",
            Kind::NodeLease => "/registry/leases/kube-node-lease/",
        }
    }

    fn value_bytes(self) -> usize {
        match self {
            Kind::Pod => 4 << 10,
            Kind::Node => 8 << 10,
            Kind::NodeLease => 512,
        }
    }
}

pub struct Objects {
    start: Instant,
    /// The revision of the last change of each object, by kind and number.
    revisions: [Vec<AtomicI64>; 3],
}

impl Objects {
    pub fn new(nodes: u64, pods: u64) -> Objects {
        let revisions = [pods, nodes, nodes].map(|count| (0..count).map(|_| AtomicI64::new(0)).collect());
        Objects { start: Instant::now(), revisions }
    }

    pub fn count(&self, kind: Kind) -> u64 {
        self.revisions[kind as usize].len() as u64
    }

    pub fn key(&self, kind: Kind, number: u64) -> Bytes {
        let prefix = kind.prefix();
        match kind {
            Kind::Pod => format!("{prefix}namespace-{:05}/pod-{number:07}", number / PODS_PER_NAMESPACE).into(),
            Kind::Node | Kind::NodeLease => format!("{prefix}node-{number:05}").into(),
        }
    }

    /// A new value with the current time.
    pub fn value(&self, kind: Kind) -> Bytes {
        let mut value = format!("{:0TIME_DIGITS$}", self.start.elapsed().as_micros()).into_bytes();
        value.resize(kind.value_bytes(), b'v');
        value.into()
    }

    /// How long ago a value was made, in microseconds.
    pub fn age_us(&self, value: &[u8]) -> Option<u64> {
        let made: u64 = std::str::from_utf8(value.get(..TIME_DIGITS)?).ok()?.parse().ok()?;
        u64::try_from(self.start.elapsed().as_micros()).ok()?.checked_sub(made)
    }

    pub fn revision(&self, kind: Kind, number: u64) -> i64 {
        self.revisions[kind as usize][number as usize].load(Ordering::Relaxed)
    }

    pub fn set_revision(&self, kind: Kind, number: u64, revision: i64) {
        self.revisions[kind as usize][number as usize].fetch_max(revision, Ordering::Relaxed);
    }
}
