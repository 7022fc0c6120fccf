//! Measures how much of a large store is history, and under which prefix. That takes a pass over the key index, so a
//! result is cached for a hundred times as long as it took to compute, or until the next compaction.

use bytes::Bytes;
use mvcc::Image;
use proto::quoratepb::PrefixUsage;
use runtime::latest::Background;
use std::time::Instant;

const REUSE_FACTOR: u32 = 100;
const DEPTH: usize = 3;

#[derive(Default)]
pub struct History(Background<Option<Counted>>);

#[derive(Clone)]
struct Counted {
    rows: Vec<PrefixUsage>,
    compact_revision: i64,
    stale_at: Instant,
}

impl History {
    /// The total history, and the prefix with the most. Empty while they are not known.
    pub async fn of(&self, keys: &Image) -> Vec<PrefixUsage> {
        let fits = |counted: &Counted| counted.compact_revision == keys.compact_revision();
        let mut counted = self.0.last().filter(|counted| fits(counted) && Instant::now() < counted.stale_at);
        if counted.is_none() {
            let keys = keys.clone();
            counted = self.0.refresh(move || Some(count(&keys))).await.filter(fits);
        }
        counted.map(|counted| counted.rows).unwrap_or_default()
    }
}

fn count(keys: &Image) -> Counted {
    let began = Instant::now();
    let found = keys.history_by_level(b"", DEPTH, DEPTH);
    let row =
        |prefix: &Bytes, history_bytes| PrefixUsage { prefix: prefix.clone(), history_bytes, ..PrefixUsage::default() };
    // The largest level, or a level within it that has most of its history.
    let largest = found.rows.first().and_then(|(outer, all)| {
        found.rows.iter().rfind(|(inner, part)| inner.starts_with(outer) && 2 * part.bytes > all.bytes)
    });
    let present = keys.usage(b"");
    let rows = [PrefixUsage { keys: present.keys, bytes: present.bytes, ..row(&Bytes::new(), found.total.bytes) }]
        .into_iter()
        .chain(largest.map(|(prefix, usage)| row(prefix, usage.bytes)));
    Counted {
        rows: rows.collect(),
        compact_revision: keys.compact_revision(),
        stale_at: began + began.elapsed() * REUSE_FACTOR,
    }
}
