//! A report on a prefix: the rows of the key index, joined with watchers and quotas.

use super::Accounting;
use admission::rules::PrefixQuota;
use bytes::Bytes;
use mvcc::prefix::{self, LEVEL_BYTES_MAX};
use mvcc::{Image, Usage, UsageQuery};
use proto::quoratepb::PrefixUsage;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

pub struct ReportRequest {
    pub prefix: Bytes,
    pub depth: usize,
    pub rows_max: usize,
    /// That visits every key with the prefix.
    pub counts_history: bool,
}

pub struct Report {
    pub revision: i64,
    pub total: PrefixUsage,
    /// By descending bytes, then by name.
    pub rows: Vec<PrefixUsage>,
    /// Whether rows were left out.
    pub more: bool,
    /// The time in which writes were counted; zero if no earlier revision is known.
    pub window: Duration,
}

/// Reports on the newest view. May visit every key, so it is not for a client thread.
pub fn make(accounting: &Accounting, request: &ReportRequest, quotas: &BTreeMap<Bytes, PrefixQuota>) -> Report {
    let mut watched = accounting.member.hubs().watched_prefixes(&request.prefix);
    watched.sort_unstable();
    let view = accounting.member.view();
    let start = accounting.window.start(view.compact_revision());
    let (window, writes_after) =
        start.map_or((Duration::ZERO, view.revision()), |(time, revision)| (time.elapsed(), revision));
    let query = UsageQuery { prefix: &request.prefix, depth: request.depth, rows_max: request.rows_max, writes_after };
    let history = request.counts_history.then(|| view.kv().history_by_level(query.prefix, query.depth, query.rows_max));
    let history = history.unwrap_or_default();
    let by_level: BTreeMap<&[u8], i64> = history.rows.iter().map(|(name, usage)| (&name[..], usage.bytes)).collect();
    let history_of = |prefix: &[u8]| match by_level.get(prefix) {
        Some(bytes) => *bytes,
        None if prefix == query.prefix => history.total.bytes,
        None if history.total.bytes == 0 || (!history.more && prefix.ends_with(b"/")) => 0,
        None => view.kv().history_by_level(prefix, 0, 0).total.bytes,
    };
    let further = quotas.keys().map(|name| &name[..]).chain(by_level.keys().copied());
    let (total, rows, more) = rows(view.kv(), &query, &watched, further);
    let complete = |(prefix, usage): (Bytes, Usage)| {
        let quota = quotas.get(&prefix[..]);
        PrefixUsage {
            keys: usage.keys,
            bytes: usage.bytes,
            history_bytes: history_of(&prefix),
            writes: usage.writes,
            watchers: count_with_prefix(&watched, &prefix),
            quota_keys: quota_on_the_wire(quota.and_then(|quota| quota.keys)),
            quota_bytes: quota_on_the_wire(quota.and_then(|quota| quota.bytes)),
            prefix,
        }
    };
    let total = complete((request.prefix.clone(), total));
    Report { revision: view.revision(), total, rows: rows.into_iter().map(complete).collect(), more, window }
}

/// The total, the rows, and whether some were left out. Besides the levels that have keys or writes, the `further`
/// prefixes get rows, and the levels that only watchers use.
fn rows<'a>(
    keys: &Image,
    query: &UsageQuery<'_>,
    watched: &'a [Bytes],
    further: impl Iterator<Item = &'a [u8]>,
) -> (Usage, Vec<(Bytes, Usage)>, bool) {
    let found = keys.usage_by_level(query);
    let mut rows: BTreeMap<Bytes, Usage> = found.rows.into_iter().collect();
    let levels = |name: &'a [u8]| prefix::levels(name, query.prefix.len()).take(query.depth);
    let mut add = |name: &[u8]| {
        if !rows.contains_key(name) {
            let usage = keys.usage_by_level(&UsageQuery { prefix: name, depth: 0, ..*query }).total;
            rows.insert(Bytes::copy_from_slice(name), usage);
        }
        rows.len()
    };
    for name in further.filter(|name| name.starts_with(query.prefix) && name.len() > query.prefix.len()) {
        // A quota's prefix may end within a level, and then counts as that level.
        let is_within_depth = levels(&name[..name.len() - 1]).count() < query.depth && name.len() <= LEVEL_BYTES_MAX;
        for name in levels(name).chain(is_within_depth.then_some(name)) {
            add(name);
        }
    }
    // If the index has left out rows, empty ones have no place either.
    for name in watched.iter().filter(|_| !found.more).flat_map(|name| levels(name)) {
        if add(name) > query.rows_max {
            break;
        }
    }
    let mut rows: Vec<_> = rows.into_iter().collect();
    rows.sort_by_key(|(_, usage)| Reverse(usage.bytes));
    let more = found.more || rows.len() > query.rows_max;
    rows.truncate(query.rows_max);
    (found.total, rows, more)
}

fn count_with_prefix(sorted: &[Bytes], prefix: &[u8]) -> i64 {
    let first = sorted.partition_point(|name| &name[..] < prefix);
    sorted[first..].partition_point(|name| name.starts_with(prefix)) as i64
}

/// On the wire, 0 means that there is no quota, so a quota of zero is -1.
fn quota_on_the_wire(limit: Option<u64>) -> i64 {
    match limit {
        None => 0,
        Some(0) => -1,
        Some(limit) => i64::try_from(limit).unwrap_or(i64::MAX),
    }
}
