//! The keys and values of the objects. Both follow from an object's kind, number and version, so nobody has to store them.

use super::WATCHES;
use bytes::{Buf, BufMut, Bytes};
use std::time::Duration;

/// Kinds that each API server watches, and that nobody changes. The objects of [`Kind::Other`] are spread over them.
pub const QUIET_KINDS: usize = WATCHES - Kind::WRITTEN.len();
/// A key with this name is written below each watched prefix when the load is over.
pub const END_MARKER: &str = "~end";
/// Each key ends with the object's number.
const NUMBER_DIGITS: usize = 10;
const OBJECTS_PER_NAMESPACE: usize = 100;
/// A prime that is larger than any number of objects.
const STRIDE: u64 = 2_654_435_761;
/// Larger than the windows of common compressors, so that they find no value twice.
pub const POOL_BYTES: usize = 32 << 20;
/// The pool alternates between text like that of real objects, and random bytes. No compressor gets below a third.
const TEXT_BYTES: usize = 128;
const RANDOM_WORDS: usize = 8;
/// Each value begins with the time at which its write was due, in microseconds, and with its version.
const STAMP_BYTES: usize = 12;
const NEVER_DUE: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The object that a node renews; not a lease of the store.
    NodeLease,
    Pod,
    /// Written once, with a lease of the store.
    Event,
    /// Written before the load, and never changed.
    Other,
}

impl Kind {
    /// The kinds that the load writes. A kind's position in both lists is `kind as usize`.
    pub const WRITTEN: [Kind; 3] = [Kind::NodeLease, Kind::Pod, Kind::Event];
    pub const ALL: [Kind; 4] = [Kind::NodeLease, Kind::Pod, Kind::Event, Kind::Other];

    pub fn prefix(self) -> &'static str {
        match self {
            Kind::NodeLease => "/registry/leases/kube-node-lease/",
            Kind::Pod => "/registry/pods/",
            Kind::Event => "/registry/events/",
            Kind::Other => "/registry/others/",
        }
    }

    pub fn value_bytes(self) -> usize {
        match self {
            Kind::NodeLease => 700,
            Kind::Pod => 10_000,
            Kind::Event | Kind::Other => 1000,
        }
    }

    pub fn key(self, number: usize) -> Bytes {
        let (prefix, namespace) = (self.prefix(), number / OBJECTS_PER_NAMESPACE);
        let key = match self {
            Kind::NodeLease => format!("{prefix}worker-node-{number:0NUMBER_DIGITS$}"),
            Kind::Pod | Kind::Event => format!("{prefix}namespace-{namespace:05}/web-server-{number:0NUMBER_DIGITS$}"),
            Kind::Other => {
                let quiet = quiet_prefix(number % QUIET_KINDS);
                format!("{quiet}namespace-{namespace:05}/object-{number:0NUMBER_DIGITS$}")
            }
        };
        key.into()
    }
}

pub fn quiet_prefix(quiet_kind: usize) -> String {
    format!("{}kind-{quiet_kind:02}/", Kind::Other.prefix())
}

/// The number of the object with this key.
pub fn number_of(key: &[u8]) -> Option<usize> {
    let add = |number: usize, digit: &u8| digit.is_ascii_digit().then(|| number * 10 + usize::from(digit - b'0'));
    key.last_chunk::<NUMBER_DIGITS>()?.iter().try_fold(0, add)
}

/// Visits each of `count` objects once in `count` steps. Successive steps visit objects that are far apart.
pub fn scattered(step: usize, count: usize) -> usize {
    ((step % count) as u64 * STRIDE % count as u64) as usize
}

/// The beginning of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// `None` for the values that are written before the load.
    pub due: Option<Duration>,
    /// The version that the store must give to this value.
    pub version: u32,
}

impl Stamp {
    pub fn of(value: &[u8]) -> Option<Stamp> {
        let mut stamp = value.get(..STAMP_BYTES)?;
        let due_us = stamp.get_u64_le();
        Some(Stamp { due: (due_us != NEVER_DUE).then(|| Duration::from_micros(due_us)), version: stamp.get_u32_le() })
    }
}

/// Makes values by copying from a pool of bytes, which is much cheaper than generating them. Cheap to clone.
#[derive(Clone)]
pub struct Values {
    pool: Bytes,
}

impl Values {
    pub fn new(pool_bytes: usize) -> Values {
        let (mut random, mut pool) = (testkit::Rng(0), Vec::new());
        while pool.len() < pool_bytes {
            pool.put(crate::objects::value(random.next_u64(), TEXT_BYTES));
            (0..RANDOM_WORDS).for_each(|_| pool.put_u64(random.next_u64()));
        }
        Values { pool: pool.into() }
    }

    pub fn make(&self, kind: Kind, number: usize, stamp: Stamp) -> Bytes {
        let mut value = Vec::with_capacity(kind.value_bytes());
        value.put_u64_le(stamp.due.map_or(NEVER_DUE, |due| due.as_micros() as u64));
        value.put_u32_le(stamp.version);
        value.put(self.body(kind, number, stamp.version));
        value.into()
    }

    /// Whether [`Values::make`] has made this value for this version of the object.
    pub fn is_right(&self, kind: Kind, number: usize, version: u32, value: &[u8]) -> bool {
        let has_version = Stamp::of(value).is_some_and(|stamp| stamp.version == version);
        has_version && value[STAMP_BYTES..] == *self.body(kind, number, version)
    }

    fn body(&self, kind: Kind, number: usize, version: u32) -> &[u8] {
        let len = kind.value_bytes() - STAMP_BYTES;
        let seed = (kind as u64) << 62 | u64::from(version) << 32 | number as u64;
        &self.pool[testkit::Rng(seed).below_usize(self.pool.len() - len)..][..len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_right_only_for_its_object_and_version() {
        let values = Values::new(1 << 16);
        let stamp = Stamp { due: Some(Duration::from_micros(5)), version: 3 };
        for kind in Kind::ALL {
            let value = values.make(kind, 7, stamp);
            assert_eq!((value.len(), Stamp::of(&value)), (kind.value_bytes(), Some(stamp)));
            assert!(values.is_right(kind, 7, 3, &value));
            assert!(!values.is_right(kind, 8, 3, &value));
            assert!(!values.is_right(kind, 7, 2, &value));
            assert!(!values.is_right(kind, 7, 3, &value[..value.len() - 1]));
            assert!(!values.is_right(kind, 7, 3, b""));
            assert_eq!(number_of(&kind.key(1_234_567)), Some(1_234_567));
        }
    }

    #[test]
    fn each_round_visits_each_object_once() {
        let mut visited = Vec::from_iter((1000..2000).map(|step| scattered(step, 1000)));
        visited.sort();
        assert_eq!(visited, Vec::from_iter(0..1000));
    }
}
