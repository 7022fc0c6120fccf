//! Reads a large range in batches, within the memory that was reserved for it.

use crate::kv::budget::{self, WHOLE_COPIES};
use access::CallerId;
use bytes::Bytes;
use httpserver::{ConnectionState, LargeResponsePermit};
use member::context::MemberContext;
use mvcc::{Image, Range, RangeQuery, SortTarget, View};
use overload::memory::UNRESERVED_BYTES_MAX;
use overload::readers::OpenRange;
use overload::semaphore::Permit;
use std::sync::Arc;

/// The size of a batch if there is no memory to read ahead.
const SMALL_BATCH_BYTES: usize = 256 << 10;
/// What a range that is not in key order holds for each key.
const SORTED_KEY_BYTES: usize = 160;

/// How a response leaves the member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Delivery {
    InPieces,
    /// Compression needs the whole message.
    Whole,
}

/// The size of a response: exact once its range is open, and estimated before.
#[derive(Clone, Copy)]
pub struct Size {
    pub keys: usize,
    pub bytes: usize,
}

impl Size {
    pub fn of(range: &Range<View>) -> Size {
        Size { keys: range.len(), bytes: range.encoded_len() }
    }

    /// Generous, because too much is returned after the range is open, while too little may mean to open it again.
    pub fn estimate(keys: &Image, query: &RangeQuery) -> Size {
        let count = budget::keys_returned(keys, query);
        Size { keys: count, bytes: budget::average_record_bytes(keys).saturating_mul(2 * count) }
    }

    /// A batch ends with the first record beyond its size.
    fn small_batch_bytes(self) -> usize {
        SMALL_BATCH_BYTES.saturating_add(self.bytes.div_ceil(self.keys.max(1)))
    }

    /// The memory that the response needs. The end of one batch may still be unsent while the next is read.
    pub fn memory(self, query: &RangeQuery, delivery: Delivery) -> usize {
        let sorted = if query.sort_target == SortTarget::Key { 0 } else { self.keys * SORTED_KEY_BYTES };
        sorted.saturating_add(match delivery {
            Delivery::InPieces => self.bytes.min(self.small_batch_bytes().saturating_mul(2)),
            Delivery::Whole => self.bytes.saturating_mul(WHOLE_COPIES),
        })
    }
}

/// The memory of one range, from the budgets of the member and of the connection.
pub struct Reservation {
    pub member: Permit,
    pub connection: LargeResponsePermit,
    pub caller: CallerId,
    pub peer: Arc<ConnectionState>,
}

impl Reservation {
    /// Returns false if a budget lacks the additional bytes now.
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        let member_bytes = if bytes <= UNRESERVED_BYTES_MAX { 0 } else { bytes as u64 };
        self.member.try_resize(member_bytes) && self.peer.backlog.try_resize_buffer(&mut self.connection, bytes)
    }
}

/// The keys of a range that have not been sent yet.
pub struct Batches {
    range: Range<View>,
    /// Encoded keys that were read.
    batch: Bytes,
    /// All of the present batch. To free a large one takes a while, so a reader thread should have the last reference.
    whole_batch: Bytes,
    unread_bytes: usize,
    shared: Arc<MemberContext>,
    /// Small batches share it, so that it lasts until they are sent.
    member: Arc<Permit>,
    _connection: LargeResponsePermit,
    _open: OpenRange,
    /// The connection's permit for the present batch, if that was read ahead.
    read_ahead: Option<LargeResponsePermit>,
    caller: CallerId,
    peer: Arc<ConnectionState>,
}

impl Batches {
    pub fn new(range: Range<View>, reservation: Reservation, shared: Arc<MemberContext>) -> Batches {
        let Reservation { member, connection, caller, peer } = reservation;
        Batches {
            unread_bytes: range.encoded_len(),
            _open: shared.sharing.overload.readers.open_range(),
            range,
            batch: Bytes::new(),
            whole_batch: Bytes::new(),
            shared,
            member: Arc::new(member),
            _connection: connection,
            read_ahead: None,
            caller,
            peer,
        }
    }

    pub fn range(&self) -> &Range<View> {
        &self.range
    }

    pub fn caller(&self) -> &CallerId {
        &self.caller
    }

    pub fn must_read(&self) -> bool {
        self.batch.is_empty() && self.unread_bytes > 0
    }

    pub fn is_finished(&self) -> bool {
        self.batch.is_empty() && self.unread_bytes == 0
    }

    /// Takes up to this many bytes of the present batch, without a copy.
    pub fn take(&mut self, bytes_max: usize) -> Bytes {
        if self.batch.len() > bytes_max { self.batch.split_to(bytes_max) } else { std::mem::take(&mut self.batch) }
    }

    /// Reads the next batch, which blocks. It is a large one if few ranges are open and both budgets have the memory.
    pub fn read(&mut self) -> mvcc::Result<()> {
        self.read_ahead = None;
        let (bytes_max, permit) = self.try_read_ahead().unwrap_or_else(|| (SMALL_BATCH_BYTES, self.member.clone()));
        let batch = self.range.next_fields(bytes_max)?.bytes().clone();
        assert!(!batch.is_empty(), "invariant: the index knows the length of a range");
        self.unread_bytes -= batch.len();
        self.batch = permit.attach(batch);
        self.whole_batch.clone_from(&self.batch);
        Ok(())
    }

    fn try_read_ahead(&mut self) -> Option<(usize, Arc<Permit>)> {
        let memory = &self.shared.sharing.overload.memory;
        let bytes = self.unread_bytes.min(memory.batch_bytes_max);
        if bytes <= Size::of(&self.range).small_batch_bytes() || self.shared.sharing.overload.readers.is_crowded() {
            return None;
        }
        let permit = memory.try_read_ahead(&self.caller, bytes)?;
        self.read_ahead = Some(self.peer.backlog.try_acquire_buffer(bytes)?);
        Some((bytes, Arc::new(permit)))
    }
}
