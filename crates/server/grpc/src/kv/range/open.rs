//! Opens a range: a small one on the client thread, a large one on a reader thread, after its memory is reserved.

use crate::call::response_body::check_length;
use crate::kv::abandoned::Waits;
use crate::kv::budget::{self, INLINE_BYTES_MAX, INLINE_KEYS_MAX};
use crate::kv::throttle::Origin;
use crate::large::{Batches, Part, Size};
use member::failure::Failure;
use member::handle::MemberHandle;
use memory_budget::{Account, Charge, SMALL_BYTES};
use mvcc::{Image, Range, RangeQuery, SortTarget, View};
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use state::{StateView, kv};
use std::time::Instant;
use telemetry::metrics::Op;

/// Ranges with at most this many keys are always opened on the client thread.
const FEW_KEYS: usize = 16;
/// See [`reserve_for_sort`].
const HELD_PER_RETURNED: usize = 16;
/// The most bytes of a response before its keys: the prefix, the length of a part, and the header.
pub const HEAD_BYTES_MAX: usize = 64;
/// The same after them: `more` and `count`.
const TAIL_BYTES_MAX: usize = 13;

/// The keys of a response.
pub enum Keys {
    /// Encoded already, after [`HEAD_BYTES_MAX`] of room. The charge is for their memory, unless they are very few.
    Small(Vec<u8>, Option<Box<Charge>>),
    Large(Box<Batches>),
}

/// What a range has found.
#[derive(Clone, Copy)]
pub struct Found {
    pub size: Size,
    pub count: i64,
    pub more: bool,
    pub revision: i64,
}

impl Found {
    fn of(range: &Range<View>) -> Found {
        Found { size: Size::of(range), count: range.count(), more: range.more(), revision: range.revision() }
    }
}

pub struct Opened {
    pub header: ResponseHeader,
    pub keys: Keys,
    pub found: Found,
    /// When the read began, after the read index and the permission check.
    pub began: Instant,
}

/// The outcome of an attempt to open a range with the memory that is reserved so far.
enum Attempt {
    Opened(Keys, Found),
    Needs(Size),
}

pub async fn open(origin: Origin<'_>, request: &RangeRequest, waits: &mut Waits) -> Result<Opened, Failure> {
    let Origin { handle, credentials, .. } = origin;
    let view = origin.open_read(request.serializable, waits).await?;
    credentials.range(handle, &view, &request.key, &request.range_end).await?;
    let size = {
        let began = Instant::now();
        let query = kv::query(request, handle.version());
        let attempt = if is_small(view.kv(), &query) {
            open_small(origin, view.kv(), &query)
        } else {
            Ok(Attempt::Needs(estimate(view.kv(), &query)))
        };
        match conclude(handle, &view, began, attempt)? {
            Ok(opened) => return Ok(opened),
            Err(size) => size,
        }
    };
    // A view must not wait for memory: it keeps pages of the file in use.
    drop(view);
    Box::pin(open_large(origin, request, size, waits)).await
}

/// Reports whether a range is opened on the client thread, because that visits few keys and reads few bytes.
fn is_small(keys: &Image, query: &RangeQuery) -> bool {
    if query.range_end.is_empty() {
        return true;
    }
    // To count the keys of an earlier revision, the index visits those that were created or deleted since.
    let is_counted_at_once = query.revision <= 0 || query.revision >= keys.revision();
    let returned = budget::keys_returned(keys, query);
    let visits_returned_keys = is_counted_at_once && !query.visits_all_keys();
    let visited = if visits_returned_keys { returned } else { keys.count(&query.key, &query.range_end) as usize };
    let read = if query.count_only || query.sort_target != SortTarget::Value { returned } else { visited };
    // Even small values cost that much if they share their leaves with large ones.
    let read_bytes = if read > FEW_KEYS { budget::average_record_bytes(keys).saturating_mul(read) } else { 0 };
    visited <= INLINE_KEYS_MAX && read_bytes <= INLINE_BYTES_MAX
}

/// Whether opening a range takes so long that the batches of other reads must not wait for it.
fn is_long_scan(keys: &Image, query: &RangeQuery) -> bool {
    let count = || keys.count(&query.key, &query.range_end) as usize;
    query.visits_all_keys() && budget::is_long_scan(keys, count(), query.sort_target == SortTarget::Value)
}

/// A sort by value reads nearly every value only once if it can hold many more values than it returns. This reserves
/// that memory if plenty is free. Without it, the sort reads the values again.
fn reserve_for_sort(keys: &Image, query: &mut RangeQuery, account: &Account) -> Charge {
    let mut memory = account.response();
    if query.sort_target == SortTarget::Value {
        let count = (keys.count(&query.key, &query.range_end) as usize).max(1);
        let held = count.min(budget::keys_returned(keys, query).saturating_mul(HELD_PER_RETURNED));
        let bytes = keys.sort_memory_bytes(query).div_ceil(count) * held;
        query.sort_memory_bytes = if memory.try_set_ahead(bytes) { bytes } else { 0 };
    }
    memory
}

/// The estimate is generous: excess memory is released once the range is open, but too little may force it to be opened
/// again.
fn estimate(keys: &Image, query: &RangeQuery) -> Size {
    let count = budget::keys_returned(keys, query);
    Size { keys: count, bytes: budget::average_record_bytes(keys).saturating_mul(2 * count) }
}

fn open_small(origin: Origin<'_>, keys: &View, query: &RangeQuery) -> mvcc::Result<Attempt> {
    let mut range = keys.range(query)?;
    let found = Found::of(&range);
    let memory = match found.size.bytes {
        0..=SMALL_BYTES => None,
        bytes => match (bytes <= INLINE_BYTES_MAX).then(|| origin.peer.account.try_reserve(bytes)).flatten() {
            Some(memory) => Some(Box::new(memory)),
            None => return Ok(Attempt::Needs(found.size)),
        },
    };
    let mut fields = Vec::with_capacity(HEAD_BYTES_MAX + found.size.bytes + TAIL_BYTES_MAX);
    fields.resize(HEAD_BYTES_MAX, 0);
    range.append_fields(&mut fields)?;
    Ok(Attempt::Opened(Keys::Small(fields, memory), found))
}

/// Waits for the memory first, so that the range is opened and sorted once. Only if it turns out much larger than
/// `size` while the budget is used up, it waits again.
async fn open_large(
    origin: Origin<'_>,
    request: &RangeRequest,
    mut size: Size,
    waits: &mut Waits,
) -> Result<Opened, Failure> {
    let Origin { handle, credentials, .. } = origin;
    let caller = origin.caller();
    loop {
        let mut query = kv::query(request, handle.version());
        let mut memory = waits.exclude(origin.reserve(size.memory(&query))).await?;
        let view = handle.view();
        credentials.range(handle, &view, &request.key, &request.range_end).await?;
        let began = Instant::now();
        let (keys, is_long_scan) = (view.kv().clone(), is_long_scan(view.kv(), &query));
        let shared = handle.shared().clone();
        let owner = caller.clone();
        let open = move || {
            let sort_memory = reserve_for_sort(&keys, &mut query, memory.account());
            let range = Box::new(keys.range(&query)?);
            let found = Found::of(&range);
            if !memory.try_set(found.size.memory(&query)) {
                return Ok(Attempt::Needs(found.size));
            }
            let unread_bytes = found.size.bytes;
            let reads_now = (memory.bytes() > 0 || memory.account().has_room())
                && unread_bytes <= shared.overload().batch_bytes_max(found.size.record_bytes());
            let parts =
                Vec::from_iter((unread_bytes > 0).then_some(Part::Open { range, unread_bytes, may_move: true }));
            let mut batches = Box::new(Batches::new(parts, shared, owner, memory.account()));
            batches.set_memory(memory);
            batches.keep_sort_memory(sort_memory);
            if reads_now && batches.must_read() {
                batches.read()?;
            }
            Ok(Attempt::Opened(Keys::Large(batches), found))
        };
        let overload = handle.overload();
        let attempt = if is_long_scan { &overload.scanners } else { &overload.readers }.run(&caller, open).await?;
        let outcome = conclude(handle, &view, began, attempt)?;
        size = outcome.as_ref().map_or_else(|size| *size, |opened| opened.found.size);
        check_length(size.bytes)?;
        if let Ok(opened) = outcome {
            return Ok(opened);
        }
        // The range may grow while it waits.
        size = Size { keys: size.keys + size.keys / 8, bytes: size.bytes + size.bytes / 8 };
    }
}

/// Counts a range that has an outcome. The inner error is the size of one that lacks memory.
fn conclude(
    handle: &MemberHandle,
    view: &StateView,
    began: Instant,
    attempt: mvcc::Result<Attempt>,
) -> Result<Result<Opened, Size>, Failure> {
    let keys = match attempt {
        Ok(Attempt::Needs(size)) => return Ok(Err(size)),
        Ok(Attempt::Opened(keys, found)) => Ok((keys, found)),
        Err(error) => Err(error),
    };
    handle.metrics().ranges_run.inc();
    handle.metrics().ranges.observe(Op::Range, keys.is_ok(), began.elapsed());
    let (keys, found) = keys?;
    Ok(Ok(Opened { header: handle.header(view, found.revision), keys, found, began }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use mvcc::{EntryId, Options, Store};
    use std::sync::Arc;

    #[test]
    fn a_limit_or_a_count_makes_a_read_of_many_keys_small() {
        let mut store = Store::open(Arc::new(disk::MemDisk::new(1)), "/db".as_ref(), Options::default()).unwrap();
        let mut txn = store.begin(EntryId { term: 1, index: 1 });
        for number in 0..2 * INLINE_KEYS_MAX {
            txn.put(format!("k{number}").as_bytes(), b"value", 0);
        }
        txn.commit();
        let all = RangeQuery { key: "k".into(), range_end: "l".into(), ..RangeQuery::default() };
        let first = RangeQuery { limit: 1, ..all.clone() };
        let is_small = |query: RangeQuery| is_small(store.image(), &query);
        assert!(is_small(first.clone()) && is_small(RangeQuery { count_only: true, ..all.clone() }));
        assert!(!is_small(all));
        assert!(!is_small(RangeQuery { sort_target: SortTarget::Mod, ..first.clone() }));
        assert!(!is_small(RangeQuery { min_mod_revision: 2, ..first.clone() }));
        let next_waiter = RangeQuery { sort_target: SortTarget::Create, ..first };
        assert!(!is_long_scan(store.image(), &next_waiter), "a lock's waiters must not queue behind large sorts");
    }
}
