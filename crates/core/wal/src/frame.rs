//! Frames: a length word, a record, and padding to a multiple of 8. Encodes them into one buffer with the running
//! checksum.
//!
//! All records except entries include scalar fields that are zero, like those of releases up to 3.6; all releases can
//! read that.

use bytes::Bytes;
use prost::Message;
use proto::raftpb::{Entry, HardState};
use proto::walpb;

/// The size of a length word, and the alignment of frames.
pub(crate) const WORD_BYTES: usize = 8;

/// No frame is smaller. The first one of a segment has exactly this size, and the metadata follows it.
pub(crate) const FRAME_BYTES_MIN: u64 = 2 * WORD_BYTES as u64;

/// The record types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum RecordType {
    Metadata = 1,
    Entry = 2,
    State = 3,
    Crc = 4,
    Snapshot = 5,
}

impl RecordType {
    pub(crate) fn from_number(number: i64) -> Option<RecordType> {
        [RecordType::Metadata, RecordType::Entry, RecordType::State, RecordType::Crc, RecordType::Snapshot]
            .into_iter()
            .find(|record_type| *record_type as i64 == number)
    }
}

/// The length word of a record: its length in bits 0 to 55; if it needs padding, bit 63 is set and bits 56 to 58
/// contain the number of padding bytes.
pub(crate) fn length_word(record_bytes: usize) -> u64 {
    let padding = padding(record_bytes as u64);
    let flags = if padding == 0 { 0 } else { 0x80 | padding };
    record_bytes as u64 | flags << 56
}

/// Decodes a length word. `None` if it is inconsistent, which no writer produces.
pub(crate) fn record_bytes(word: u64) -> Option<u64> {
    let bytes = word & ((1 << 56) - 1);
    let flags = if padding(bytes) == 0 { 0 } else { 0x80 | padding(bytes) };
    (word >> 56 == flags).then_some(bytes)
}

/// The number of padding bytes after a record of this length.
pub(crate) fn padding(record_bytes: u64) -> u64 {
    record_bytes.wrapping_neg() % WORD_BYTES as u64
}

/// The length of a record according to its head (the fields before its data). `None` if `prefix` is too short. Returns
/// the impossible length 0 if the record does not begin like those of all known writers.
pub(crate) fn length_by_head(prefix: &[u8]) -> Option<u64> {
    let mut at = Cursor { bytes: prefix, position: 0 };
    if at.byte()? != 0x08 {
        return Some(0);
    }
    let Some(record_type) = RecordType::from_number(i64::from(at.byte()?)) else { return Some(0) };
    let mut tag = at.byte();
    if tag == Some(0x10) {
        at.varint()?;
        tag = at.byte();
    }
    match (record_type, tag) {
        (RecordType::Crc, _) => Some(at.position as u64 - u64::from(tag.is_some())),
        (_, None) => None,
        (_, Some(0x1a)) => {
            let data = at.varint()?;
            (at.position as u64).checked_add(data).or(Some(0))
        }
        (_, Some(_)) => Some(0),
    }
}

/// The number at the place where all known writers put the checksum of a record, whatever precedes it.
pub(crate) fn checksum_by_position(record: &[u8]) -> Option<u32> {
    u32::try_from(Cursor { bytes: record, position: 3 }.varint()?).ok()
}

/// Whether this is a hard state whose record has a damaged type, which the checksum does not cover. Its term then reads
/// as the type of an entry without data, and its commit index as an index that the log has already.
pub(crate) fn is_misread_state(entry: &Entry, last_index: u64) -> bool {
    entry.entry_type != 0 && entry.data.is_empty() && entry.index <= last_index
}

/// The reverse of [`is_misread_state`]. As a hard state, an entry has the term 0, or its data as an unknown field.
pub(crate) fn is_misread_entry(data: &Bytes) -> bool {
    Entry::decode(data.clone()).is_ok_and(|entry| entry.entry_type == 0 || !entry.data.is_empty())
}

struct Cursor<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl Cursor<'_> {
    fn byte(&mut self) -> Option<u8> {
        let byte = *self.bytes.get(self.position)?;
        self.position += 1;
        Some(byte)
    }

    fn varint(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(value);
            }
        }
        Some(u64::MAX)
    }
}

/// Encodes consecutive records. They stay in the buffer until they are written to the file.
pub(crate) struct Encoder {
    buffer: Vec<u8>,
    crc: u32,
}

impl Encoder {
    /// `crc` is the checksum of all previous data.
    pub(crate) fn new(crc: u32) -> Encoder {
        Encoder { buffer: Vec::new(), crc }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer
    }

    /// An encoder for the records that follow, which leaves this one as it is.
    pub(crate) fn fork(&self) -> Encoder {
        Encoder::new(self.crc)
    }

    /// Clears the buffer but keeps its capacity, unless a large batch has made it unusually large.
    pub(crate) fn clear(&mut self) {
        const CAPACITY_MAX: usize = 4 << 20;
        self.buffer.clear();
        self.buffer.shrink_to(CAPACITY_MAX);
    }

    /// The first record of a segment, which contains the running checksum.
    pub(crate) fn crc(&mut self) {
        let start = self.begin(RecordType::Crc);
        self.finish(start);
    }

    pub(crate) fn metadata(&mut self, metadata: &[u8]) {
        self.record(RecordType::Metadata, metadata, &[]);
    }

    pub(crate) fn state(&mut self, state: &HardState) {
        let mut data = FieldBuffer::default();
        data.field(0x08, state.term);
        data.field(0x10, state.vote);
        data.field(0x18, state.commit);
        self.record(RecordType::State, data.bytes(), &[]);
    }

    pub(crate) fn snapshot(&mut self, snapshot: &walpb::Snapshot) {
        let mut head = FieldBuffer::default();
        head.field(0x08, snapshot.index);
        head.field(0x10, snapshot.term);
        let conf_state = snapshot.conf_state.as_ref().map(Message::encode_to_vec);
        if let Some(conf_state) = &conf_state {
            head.field(0x1a, conf_state.len() as u64);
        }
        self.record(RecordType::Snapshot, head.bytes(), conf_state.as_deref().unwrap_or_default());
    }

    pub(crate) fn entry(&mut self, entry: &Entry) {
        let mut head = FieldBuffer::default();
        if entry.entry_type != 0 {
            // sign-extended like in protobuf
            head.field(0x08, i64::from(entry.entry_type) as u64);
        }
        head.field(0x10, entry.term);
        head.field(0x18, entry.index);
        if !entry.data.is_empty() {
            head.field(0x22, entry.data.len() as u64);
        }
        self.record(RecordType::Entry, head.bytes(), &entry.data);
    }

    /// A record whose data are `head` followed by `rest`.
    fn record(&mut self, record_type: RecordType, head: &[u8], rest: &[u8]) {
        self.crc = crc32c::crc32c_append(crc32c::crc32c_append(self.crc, head), rest);
        let start = self.begin(record_type);
        let mut length = FieldBuffer::default();
        length.field(0x1a, (head.len() + rest.len()) as u64);
        self.buffer.extend_from_slice(length.bytes());
        self.buffer.extend_from_slice(head);
        self.buffer.extend_from_slice(rest);
        self.finish(start);
    }

    /// Begins a frame: reserves the length word and writes the first two fields.
    fn begin(&mut self, record_type: RecordType) -> usize {
        let start = self.buffer.len();
        let mut head = FieldBuffer::default();
        head.field(0x08, record_type as u64);
        head.field(0x10, u64::from(self.crc));
        self.buffer.extend_from_slice(&[0; WORD_BYTES]);
        self.buffer.extend_from_slice(head.bytes());
        start
    }

    fn finish(&mut self, start: usize) {
        let record = self.buffer.len() - start - WORD_BYTES;
        self.buffer[start..start + WORD_BYTES].copy_from_slice(&length_word(record).to_le_bytes());
        let padded = self.buffer.len() + padding(record as u64) as usize;
        assert!(padded.is_multiple_of(WORD_BYTES), "the frame at {start} ends at the unaligned offset {padded}");
        self.buffer.resize(padded, 0);
    }
}

/// Up to four fields of a tag and a number, on the stack.
struct FieldBuffer {
    bytes: [u8; 44],
    len: usize,
}

impl Default for FieldBuffer {
    fn default() -> FieldBuffer {
        FieldBuffer { bytes: [0; 44], len: 0 }
    }
}

impl FieldBuffer {
    fn field(&mut self, tag: u8, mut value: u64) {
        self.push(tag);
        while value >= 0x80 {
            self.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.push(value as u8);
    }

    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn length_words_contain_length_and_padding() {
        assert_eq!(length_word(4), 0x8400_0000_0000_0004);
        assert_eq!(length_word(0x1f), 0x8100_0000_0000_001f);
        assert_eq!(length_word(16), 16);
        for bytes in 0..100 {
            assert_eq!(record_bytes(length_word(bytes)), Some(bytes as u64));
            for bit in 0..64 {
                let flipped = length_word(bytes) ^ 1 << bit;
                assert_ne!(record_bytes(flipped), Some(bytes as u64), "{bytes} {bit}");
            }
        }
        assert_eq!(record_bytes(0x8100_0000_0000_0004), None);
    }

    #[test]
    fn the_length_follows_from_the_head_of_a_record() {
        let mut encoder = Encoder::new(0xdead_beef);
        encoder.crc();
        encoder.metadata(b"0123456789");
        encoder.entry(&Entry { entry_type: 1, term: 300, index: 5, data: vec![1; 1000].into() });
        encoder.state(&HardState::default());
        let mut rest = encoder.bytes();
        while !rest.is_empty() {
            let word = u64::from_le_bytes(rest[..8].try_into().unwrap());
            let bytes = record_bytes(word).unwrap();
            let record = &rest[8..8 + bytes as usize];
            assert_eq!(length_by_head(record), Some(bytes));
            assert_eq!(length_by_head(&record[..3]), None);
            rest = &rest[(8 + bytes + padding(bytes)) as usize..];
        }
        assert_eq!(length_by_head(b"\0\0\0"), Some(0));
        assert_eq!(length_by_head(b""), None);
    }

    #[test]
    fn a_head_that_no_writer_produces_gives_an_impossible_length() {
        let too_long = [&[0x08, 2, 0x1a][..], &[0xff; 10]].concat();
        for (head, expected) in [
            (&[0x08, 2, 0x1a, 0x80, 0x01][..], Some(5 + 128)),
            (&[0x08, 2, 0x1a, 0x80], None),
            (&[0x08, 2, 0x10, 7], None),
            (&[0x08, 4], Some(2)),
            // A checksum record has no data, so the last byte belongs to something else.
            (&[0x08, 4, 0x10, 7, 0x1a], Some(4)),
            (&[0x08, 2, 0x10, 7, 0x22, 1], Some(0)),
            (&[0x08, 6, 0x10, 7, 0x1a, 1], Some(0)),
            (&too_long, Some(0)),
        ] {
            assert_eq!(length_by_head(head), expected, "{head:x?}");
        }
    }

    #[test]
    fn entries_and_hard_states_are_told_apart_by_their_data() {
        let entry = |entry_type, data: &'static str| Entry { entry_type, term: 2, index: 5, data: data.into() };
        for entry in [entry(0, ""), entry(0, "put"), entry(1, "add")] {
            assert!(is_misread_entry(&entry.encode_to_vec().into()), "{entry:?}");
            assert!(!is_misread_state(&entry, 5), "{entry:?}");
        }
        let state = Bytes::from(HardState { term: 2, vote: 7, commit: 5 }.encode_to_vec());
        assert!(!is_misread_entry(&state));
        let misread = Entry::decode(state).unwrap();
        // As the next entry, it is the empty conf change that leaves a joint configuration.
        assert_eq!([4, 5, 6].map(|last_index| is_misread_state(&misread, last_index)), [false, true, true]);
    }

    #[test]
    fn an_encoder_keeps_its_buffer_unless_that_is_unusually_large() {
        for (data_bytes, is_kept) in [(1 << 20, true), (8 << 20, false)] {
            let mut encoder = Encoder::new(0);
            encoder.metadata(&vec![0; data_bytes]);
            encoder.clear();
            assert_eq!((encoder.bytes(), encoder.buffer.capacity() >= data_bytes), (&[][..], is_kept));
        }
    }

    #[test]
    fn records_are_valid_protobuf() {
        let mut encoder = Encoder::new(0);
        let entry = Entry { entry_type: 2, term: u64::MAX, index: u64::MAX, data: vec![7; 3].into() };
        encoder.entry(&entry);
        let bytes = record_bytes(u64::from_le_bytes(encoder.bytes()[..8].try_into().unwrap())).unwrap() as usize;
        let record = walpb::Record::decode(&encoder.bytes()[8..8 + bytes]).unwrap();
        assert_eq!(record.record_type, 2);
        assert_eq!(record.crc, crc32c::crc32c(&record.data));
        assert_eq!(Entry::decode(record.data).unwrap(), entry);
    }
}
