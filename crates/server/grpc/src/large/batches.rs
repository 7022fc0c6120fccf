//! Reads a large message in batches, within the memory that is reserved for it.

use access::CallerId;
use admission::readers::OpenRange;
use bytes::Bytes;
use member::context::MemberContext;
use memory_budget::{Account, Charge};
use mvcc::watch::StoredEvents;
use mvcc::{Range, RangeQuery, SortTarget, View};
use state::kv::KeyList;
use std::collections::VecDeque;
use std::sync::Arc;

/// The size of a batch if there is no memory to read ahead.
const SMALL_BATCH_BYTES: usize = 256 << 10;
/// What a range that is not in key order holds for each key.
const SORTED_KEY_BYTES: usize = 160;

/// The size of some keys in a response.
#[derive(Clone, Copy)]
pub struct Size {
    pub keys: usize,
    pub bytes: usize,
}

impl Size {
    pub fn of(range: &Range<View>) -> Size {
        Size { keys: range.len(), bytes: range.encoded_len() }
    }

    /// The average size of a key with its value.
    pub fn record_bytes(self) -> usize {
        self.bytes.div_ceil(self.keys.max(1))
    }

    /// A batch ends with the first record beyond its size.
    fn small_batch_bytes(self) -> usize {
        self.bytes.min(SMALL_BATCH_BYTES.saturating_add(self.record_bytes()))
    }

    /// The memory that it takes to send them.
    pub fn memory(self, query: &RangeQuery) -> usize {
        self.small_batch_bytes() + if query.sort_target == SortTarget::Key { 0 } else { self.keys * SORTED_KEY_BYTES }
    }
}

/// A part of a message. None is empty.
pub enum Part {
    Encoded(Bytes),
    /// Keys whose range is opened when their turn comes.
    Listed(Box<KeyList>),
    Open {
        range: Box<Range<View>>,
        unread_bytes: usize,
        may_move: bool,
    },
    Events(Box<StoredEvents>),
}

impl Part {
    fn memory(&self) -> usize {
        match self {
            Part::Encoded(_) => 0,
            Part::Listed(list) => Size { keys: list.keys, bytes: list.encoded_len }.memory(&list.query),
            Part::Open { range, .. } => Size::of(range).small_batch_bytes(),
            Part::Events(events) => events.read_bytes_max(SMALL_BATCH_BYTES),
        }
    }

    /// The length of a part that is so quickly read that it may share a batch with its neighbours.
    fn short_len(&self) -> Option<usize> {
        let len = match self {
            Part::Encoded(bytes) => bytes.len(),
            Part::Listed(list) if !list.query.visits_all_keys() => list.encoded_len,
            Part::Listed(_) | Part::Open { .. } | Part::Events(_) => return None,
        };
        (len <= SMALL_BATCH_BYTES).then_some(len)
    }

    fn move_to(&mut self, newer: &View) -> bool {
        match self {
            Part::Encoded(_) => true,
            Part::Listed(list) => list.move_to(newer),
            Part::Open { range, may_move, .. } => *may_move && range.move_to(newer),
            Part::Events(events) => events.move_to(newer),
        }
    }
}

/// What has not been sent yet of a message.
pub struct Batches {
    parts: VecDeque<Part>,
    /// What was read.
    batch: Bytes,
    /// The whole current batch. Freeing a large batch takes a while, so a reader thread should hold the last reference.
    whole_batch: Bytes,
    /// The memory for the largest small batch. The batches share it, so that it stays reserved until they are sent.
    /// `None` until it is reserved.
    memory: Option<Arc<Charge>>,
    /// For the parts that are encoded already.
    encoded: Charge,
    /// For the records that a range holds since its sort.
    _sort_memory: Option<Charge>,
    _open: OpenRange,
    pub(super) shared: Arc<MemberContext>,
    pub(super) caller: CallerId,
}

impl Batches {
    pub fn new(parts: Vec<Part>, shared: Arc<MemberContext>, caller: CallerId, account: &Account) -> Batches {
        let mut encoded = account.buffer();
        encoded.set(parts.iter().map(|part| if let Part::Encoded(bytes) = part { bytes.len() } else { 0 }).sum());
        let (batch, whole_batch, _open) = (Bytes::new(), Bytes::new(), shared.overload().readers.open_range());
        Batches {
            parts: parts.into(),
            batch,
            whole_batch,
            memory: None,
            encoded,
            _sort_memory: None,
            _open,
            shared,
            caller,
        }
    }

    pub(super) fn account(&self) -> &Account {
        self.encoded.account()
    }

    /// Adds bytes at the end.
    pub fn push(&mut self, bytes: Vec<u8>) {
        self.parts.extend((!bytes.is_empty()).then(|| Part::Encoded(bytes.into())));
    }

    /// What has to be reserved before anything is read; `None` if that was done.
    pub fn missing_memory(&self) -> Option<usize> {
        self.memory.is_none().then(|| {
            let for_short_parts = self.parts.iter().filter_map(Part::short_len).sum::<usize>().min(SMALL_BATCH_BYTES);
            self.parts.iter().map(Part::memory).fold(for_short_parts, usize::max)
        })
    }

    pub fn set_memory(&mut self, memory: Charge) {
        self.memory = Some(Arc::new(memory));
    }

    pub fn keep_sort_memory(&mut self, memory: Charge) {
        self._sort_memory = Some(memory);
    }

    /// Whether the pieces have a charge of their own. That of a small message would be zero.
    pub(super) fn is_reserved(&self) -> bool {
        self.missing_memory().or(self.memory.as_ref().map(|memory| memory.bytes())) > Some(memory_budget::SMALL_BYTES)
    }

    /// See [`member::pins::MoveTo`].
    pub(super) fn move_to(&mut self, newer: &View) -> bool {
        let have_moved =
            self.parts.iter_mut().map(|part| part.move_to(newer)).filter(|has_moved| !has_moved).count() == 0;
        if self.shared.gauges().is_defragmenting()
            && let Some(Part::Events(events)) = self.parts.front()
            && let Some(load) = events.begin_load()
        {
            member::defrag::load_events(&self.shared, load, self.account());
            return true;
        }
        have_moved
    }

    pub fn must_read(&self) -> bool {
        self.batch.is_empty() && !matches!(self.parts.front(), None | Some(Part::Encoded(_)))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.batch.is_empty() && self.parts.is_empty()
    }

    /// Takes up to this many bytes that need not be read, without a copy.
    pub(super) fn take(&mut self, bytes_max: usize) -> Bytes {
        if self.batch.is_empty()
            && let Some(Part::Encoded(bytes)) = self.parts.pop_front_if(|part| matches!(part, Part::Encoded(_)))
        {
            self.batch = bytes;
        }
        if self.batch.len() > bytes_max { self.batch.split_to(bytes_max) } else { std::mem::take(&mut self.batch) }
    }

    /// Reads the next batch, which blocks. It is a large one if few ranges are open and there is plenty of memory.
    pub fn read(&mut self) -> mvcc::Result<()> {
        self.whole_batch = Bytes::new();
        let part = match self.read_short_parts()? {
            Some(bytes) => Part::Encoded(bytes),
            None => self.parts.pop_front().expect("invariant: it must read"),
        };
        let (batch, mut extra, rest) = match part {
            Part::Encoded(bytes) => (bytes, self.account().response(), None),
            Part::Listed(list) => self.read_keys(Box::new(list.open()?), list.encoded_len, list.may_move())?,
            Part::Open { range, unread_bytes, may_move } => self.read_keys(range, unread_bytes, may_move)?,
            Part::Events(mut events) => {
                let batch = events.read(SMALL_BATCH_BYTES)?;
                (batch, self.account().response(), (!events.is_empty()).then_some(Part::Events(events)))
            }
        };
        rest.into_iter().for_each(|rest| self.parts.push_front(rest));
        let reserved = self.memory.clone().expect("invariant: memory is reserved before the first read");
        // A record may be much larger than the average.
        extra.set(if batch.len() > memory_budget::SMALL_BYTES {
            batch.len().saturating_sub(reserved.bytes())
        } else {
            0
        });
        self.batch = Arc::new(extra).attach(reserved.attach(batch));
        self.whole_batch.clone_from(&self.batch);
        Ok(())
    }

    /// Reads as many of the first parts as fit into a small batch, because each batch costs two switches of threads.
    fn read_short_parts(&mut self) -> mvcc::Result<Option<Bytes>> {
        let ends = self.parts.iter().map_while(Part::short_len).scan(0, |end, len| {
            *end += len;
            Some(*end)
        });
        let Some((last, len)) = ends.take_while(|end| *end <= SMALL_BATCH_BYTES).enumerate().last() else {
            return Ok(None);
        };
        let mut batch = Vec::with_capacity(len);
        for part in self.parts.drain(..=last) {
            match part {
                Part::Encoded(bytes) => batch.extend_from_slice(&bytes),
                Part::Listed(list) => list.open()?.append_fields(&mut batch)?,
                Part::Open { .. } | Part::Events(_) => unreachable!("these parts are never short"),
            }
        }
        Ok(Some(batch.into()))
    }

    /// Returns a batch, the charge for reading ahead, and what is left.
    fn read_keys(
        &self,
        mut range: Box<Range<View>>,
        unread_bytes: usize,
        may_move: bool,
    ) -> mvcc::Result<(Bytes, Charge, Option<Part>)> {
        let (overload, mut ahead) = (self.shared.overload(), self.account().response());
        let bytes = unread_bytes.min(overload.batch_bytes_max(Size::of(&range).record_bytes()));
        let is_large = bytes > Size::of(&range).small_batch_bytes()
            && !overload.readers.is_crowded()
            && ahead.try_set_ahead(bytes);
        let batch = range.next_fields(if is_large { bytes } else { SMALL_BATCH_BYTES })?.bytes().clone();
        assert!(!batch.is_empty(), "invariant: the index knows the length of a range");
        let unread_bytes = unread_bytes - batch.len();
        Ok((batch, ahead, (unread_bytes > 0).then_some(Part::Open { range, unread_bytes, may_move })))
    }
}
