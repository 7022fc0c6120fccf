//! Ids of members and clusters, derived from URLs and token, and ids of requests.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use sha1::{Digest, Sha1};

/// The id of a member: the first 8 bytes, big-endian, of SHA-1 over its sorted peer URLs without separators, the
/// cluster token and, for a member added later (with an empty token), the Unix time in decimal.
pub fn member_id(peer_urls: &[String], token: &str, added_at_unix_secs: Option<i64>) -> u64 {
    let mut urls: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    urls.sort_unstable();
    let mut hash = Sha1::new();
    for url in urls {
        hash.update(url.as_bytes());
    }
    hash.update(token.as_bytes());
    if let Some(secs) = added_at_unix_secs {
        hash.update(secs.to_string().as_bytes());
    }
    first_eight(&hash.finalize())
}

/// The id of a cluster: the same hash over the ascending ids of its first members, each as big-endian u64.
pub fn cluster_id(member_ids: &[u64]) -> u64 {
    let mut ids = member_ids.to_vec();
    ids.sort_unstable();
    let mut hash = Sha1::new();
    for id in ids {
        hash.update(id.to_be_bytes());
    }
    first_eight(&hash.finalize())
}

fn first_eight(digest: &[u8]) -> u64 {
    digest.iter().take(8).fold(0, |id, byte| (id << 8) | u64::from(*byte))
}

/// Generates the ids that match requests with their responses. Shared by all threads that propose on this member.
///
/// The upper 16 bits are the lower 16 bits of the member id. The lower 48 bits are a counter that starts at the lower
/// 40 bits of the Unix time in milliseconds, times 256, so that ids do not repeat after a restart.
#[derive(Debug)]
pub struct RequestIds {
    prefix: u64,
    start: u64,
    counter: AtomicU64,
}

const COUNTER_BITS: u32 = 48;
const COUNTER_MASK: u64 = (1 << COUNTER_BITS) - 1;

impl RequestIds {
    /// `unix_millis` is the wall clock at the start of the process.
    pub fn new(member_id: u64, unix_millis: u64) -> Self {
        let start = (unix_millis & ((1 << 40) - 1)) << 8;
        Self { prefix: (member_id & 0xffff) << COUNTER_BITS, start, counter: AtomicU64::new(start) }
    }

    /// Whether this process generated the id. Only then can a request be waiting for it.
    pub fn is_own(&self, id: u64) -> bool {
        id & !COUNTER_MASK == self.prefix && id & COUNTER_MASK > self.start
    }

    /// The next id; never 0.
    pub fn next(&self) -> u64 {
        self.take(1).start
    }

    /// Reserves `count` consecutive ids.
    pub fn take(&self, count: u64) -> Range<u64> {
        let first = (self.counter.fetch_add(count, Ordering::Relaxed) & COUNTER_MASK) + 1;
        if first + count > COUNTER_MASK { self.take(count) } else { self.prefix + first..self.prefix + first + count }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The default URL and token give the well-known id of a default single-member etcd.
    #[test]
    fn default_member_has_its_well_known_id() {
        let id = member_id(&["http://localhost:2380".into()], "etcd-cluster", None);
        assert_eq!(format!("{id:x}"), "8e9e05c52164694d");
        assert_eq!(format!("{:x}", cluster_id(&[id])), "cdf818194e3a8c32");
    }

    #[test]
    fn urls_are_sorted() {
        let ab = member_id(&["http://a:1".into(), "http://b:1".into()], "t", None);
        let ba = member_id(&["http://b:1".into(), "http://a:1".into()], "t", None);
        assert_eq!(ab, ba);
        assert_ne!(ab, member_id(&["http://a:1".into()], "t", None));
        assert_ne!(member_id(&["http://a:1".into()], "", Some(1)), member_id(&["http://a:1".into()], "", Some(2)));
    }

    #[test]
    fn request_ids_carry_member_and_time() {
        let ids = RequestIds::new(0xabcd_1234, 0x01_0203_0405);
        assert_eq!(ids.next(), (0x1234 << 48) | ((0x01_0203_0405 << 8) + 1));
        let id = ids.next();
        assert_eq!(id & 0xff, 2);
        assert!(ids.is_own(id));
        assert_eq!((ids.take(3), ids.next()), (id + 1..id + 4, id + 4));
        assert!(!RequestIds::new(0xabcd_1234, 0x01_0203_0406).is_own(id), "of an earlier process");
        assert!(!RequestIds::new(0xabcd_1235, 0).is_own(id), "of another member");
    }

    #[test]
    fn only_the_lower_40_bits_of_the_time_count_and_the_id_before_the_first_is_not_own() {
        let ids = RequestIds::new(0xffff_0001, 0xab_cd12_3456_789a);
        let first = ids.next();
        assert_eq!(first, 0x0001_1234_5678_9a01);
        assert!(ids.is_own(first) && !ids.is_own(first - 1));
    }

    #[test]
    fn the_counter_wraps_without_touching_the_member_or_splitting_a_range() {
        let near_the_end = || RequestIds::new(7, 0xff_ffff_ffff);
        assert_eq!(near_the_end().take(254), 0x0007_ffff_ffff_ff01..0x0007_ffff_ffff_ffff);
        assert_eq!(near_the_end().take(300), 0x0007_0000_0000_002d..0x0007_0000_0000_0159);
    }
}
