//! Opens a range: a small one on the client thread, a large one on a reader thread, after its memory is reserved.

use super::batches::{Batches, Delivery, Reservation, Size};
use crate::call::response_body::check_length;
use crate::kv::abandoned::Waits;
use crate::kv::budget::{self, INLINE_KEYS_MAX};
use crate::kv::throttle::Origin;
use member::failure::Failure;
use member::handle::MemberHandle;
use mvcc::{EncodedRange, Image, Range, RangeQuery, View};
use overload::memory::UNRESERVED_BYTES_MAX;
use overload::semaphore::Permit;
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use state::{StateView, kv};
use std::time::Instant;
use telemetry::metrics::Op;

/// Ranges with at most this many keys are always opened on the client thread.
const FEW_KEYS: usize = 16;
/// The size up to which a range is read on the client thread, and sent in one piece.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// The keys of a response.
pub enum Keys {
    /// Read already. The permit is for their memory, unless they are very few. The box costs less than the many moves.
    Small(Box<EncodedRange<View>>, Option<Box<Permit>>),
    Large(Box<Batches>),
}

impl Keys {
    pub fn range(&self) -> &Range<View> {
        match self {
            Keys::Small(encoded, _) => encoded.range(),
            Keys::Large(batches) => batches.range(),
        }
    }
}

pub struct Opened {
    pub header: ResponseHeader,
    pub keys: Keys,
    /// When the read began, after the read index and the permission check.
    pub began: Instant,
}

/// The outcome of an attempt to open a range with the memory at hand.
enum Attempt {
    Opened(Keys),
    Needs(Size),
}

pub async fn open(
    origin: Origin<'_>,
    request: &RangeRequest,
    delivery: Delivery,
    waits: &mut Waits,
) -> Result<Opened, Failure> {
    let Origin { handle, credentials, peer } = origin;
    if !request.serializable {
        let _share = origin.share_of_reads().await?;
        handle.read_index().await?;
    }
    if peer.backlog.is_full() {
        Box::pin(waits.exclude(peer.backlog.wait_for_space())).await;
    }
    let view = handle.view();
    credentials.range(handle, &view, &request.key, &request.range_end).await?;
    let size = {
        let (began, query) = (Instant::now(), kv::query(request, handle.shared.identity.version));
        let attempt = if is_small(view.kv(), request) {
            open_small(origin, view.kv(), &query)
        } else {
            Ok(Attempt::Needs(Size::estimate(view.kv(), &query)))
        };
        match conclude(handle, &view, began, attempt)? {
            Ok(opened) => return Ok(opened),
            Err(size) => size,
        }
    };
    // A view must not wait for memory: it keeps pages of the file in use.
    drop(view);
    Box::pin(open_large(origin, request, size, delivery, waits)).await
}

/// Reports whether a range is opened on the client thread, because it is expected to have few keys and bytes.
fn is_small(keys: &Image, request: &RangeRequest) -> bool {
    if request.range_end.is_empty() {
        return true;
    }
    let count = keys.count(&request.key, &request.range_end) as usize;
    if count <= FEW_KEYS || request.count_only {
        return count <= INLINE_KEYS_MAX;
    }
    count <= INLINE_KEYS_MAX && budget::average_record_bytes(keys).saturating_mul(count) <= INLINE_BYTES_MAX
}

/// A single piece from this thread is sent, or counts as unread, before the next call runs. So it needs no memory from
/// the connection's budget.
fn open_small(origin: Origin<'_>, keys: &View, query: &RangeQuery) -> mvcc::Result<Attempt> {
    let range = keys.range(query)?;
    let size = Size::of(&range);
    let permit = match size.bytes {
        0..=UNRESERVED_BYTES_MAX => None,
        bytes => {
            let needed = &origin.handle.shared.sharing.overload.memory.needed;
            match (bytes <= INLINE_BYTES_MAX).then(|| needed.try_acquire(&origin.caller(), bytes as u64)).flatten() {
                Some(permit) => Some(Box::new(permit)),
                None => return Ok(Attempt::Needs(size)),
            }
        }
    };
    Ok(Attempt::Opened(Keys::Small(Box::new(range.encode()?), permit)))
}

/// Waits for the memory first, so that the range is opened and sorted once. Only if it turns out much larger than
/// `size` while a budget is used up, it waits again.
async fn open_large(
    origin: Origin<'_>,
    request: &RangeRequest,
    mut size: Size,
    delivery: Delivery,
    waits: &mut Waits,
) -> Result<Opened, Failure> {
    let (Origin { handle, credentials, peer }, caller) = (origin, origin.caller());
    loop {
        let query = kv::query(request, handle.shared.identity.version);
        let bytes = size.memory(&query, delivery);
        let connection = waits.exclude(peer.backlog.acquire_buffer(bytes)).await;
        let member = waits.exclude(origin.reserve(&caller, bytes, 1)).await?;
        let mut reservation = Reservation { member, connection, caller: caller.clone(), peer: peer.clone() };
        let view = handle.view();
        credentials.range(handle, &view, &request.key, &request.range_end).await?;
        let (began, keys, shared) = (Instant::now(), view.kv().clone(), handle.shared.clone());
        let open = move || {
            let range = keys.range(&query)?;
            let size = Size::of(&range);
            if !reservation.try_resize(size.memory(&query, delivery)) {
                return Ok(Attempt::Needs(size));
            }
            let is_one_batch = size.bytes <= shared.sharing.overload.memory.batch_bytes_max;
            let mut batches = Box::new(Batches::new(range, reservation, shared));
            if is_one_batch && batches.must_read() {
                batches.read()?;
            }
            Ok(Attempt::Opened(Keys::Large(batches)))
        };
        let attempt = handle.shared.sharing.overload.readers.run(&caller, open).await?;
        let outcome = conclude(handle, &view, began, attempt)?;
        size = outcome.as_ref().map_or_else(|size| *size, |opened| Size::of(opened.keys.range()));
        check_length(size.bytes)?;
        if delivery == Delivery::Whole {
            budget::check_whole(handle, size.bytes)?;
        }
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
        Ok(Attempt::Opened(keys)) => Ok(keys),
        Err(error) => Err(error),
    };
    handle.shared.metrics.ranges_run.inc();
    handle.shared.metrics.ranges.observe(Op::Range, keys.is_ok(), began.elapsed());
    let keys = keys?;
    Ok(Ok(Opened { header: handle.header(view, keys.range().revision()), keys, began }))
}
