//! Builds a log, and its damage, from one line of text. It follows `docs/formats/wal.md` and does not use the crate's writer.
//!
//! | word | meaning |
//! |---|---|
//! | `crc`, `meta`, `head` | the checksum record, the metadata, and both |
//! | `other` | the metadata of another member |
//! | `2/5`, `2/5*900` | the entry 5 of term 2, with 11 or with 900 bytes of data |
//! | `2/5*value` | that entry with the data from [`Sketch::with_value`] |
//! | `s2/5` | a hard state with term 2 and commit index 5 |
//! | `p2/5` | the record of a snapshot at the entry 5 of term 2 |
//! | `zeros` | unused space |
//! | `\|` | the beginning of the next file |
//!
//! | suffix | damage |
//! |---|---|
//! | `!`, `%` | a flipped bit in the last byte of the record, or in its checksum |
//! | `?`, `#` | zeros, or ones, in place of the frame |
//! | `^` | only the length word was written |
//! | `-` | the frame is missing |
//! | `~3` | the record has the type 3 |

use std::ops::Range;
use std::path::{Path, PathBuf};

use disk::{Disk, MemDisk};
use prost::Message;
use prost::encoding::{bytes, uint64};
use proto::etcdserverpb::Metadata;
use proto::raftpb::Entry;
use wal::{Contents, WalError};

use super::{entry, write};

pub const IDENTITY: Metadata = Metadata { node_id: 0x1234_5678_9abc, cluster_id: 0xfedc_ba98 };

pub fn dir() -> &'static Path {
    Path::new("/wal")
}

pub struct Frame {
    pub word: String,
    pub file: PathBuf,
    pub range: Range<usize>,
}

pub struct Sketch {
    pub disk: MemDisk,
    pub files: Vec<PathBuf>,
    pub frames: Vec<Frame>,
}

impl Sketch {
    /// Unless the text begins with `crc`, the usual first records precede it.
    pub fn new(text: &str) -> Sketch {
        Sketch::with_value(text, &[])
    }

    pub fn with_value(text: &str, value: &[u8]) -> Sketch {
        let start = if text.starts_with("crc") { "" } else { "head p0/0 " };
        let text = format!("{start}{text}").replace("head", "crc meta");
        let mut sketch = Sketch { disk: MemDisk::new(0), files: Vec::new(), frames: Vec::new() };
        sketch.disk.create_dir_all(dir(), 0o700).unwrap();
        let mut writer = Writer { crc: 0, last_index: 0, value };
        for (sequence, words) in text.split('|').enumerate() {
            let first_index = if sequence == 0 { 0 } else { writer.last_index + 1 };
            let file = dir().join(format!("{sequence:016x}-{first_index:016x}.wal"));
            let mut bytes = Vec::new();
            for word in words.split_whitespace() {
                let start = bytes.len();
                bytes.extend(writer.frame(word));
                sketch.frames.push(Frame { word: word.to_owned(), file: file.clone(), range: start..bytes.len() });
            }
            write(&sketch.disk, &file, &bytes);
            sketch.files.push(file);
        }
        sketch
    }

    pub fn frame(&self, word: &str) -> &Frame {
        self.frames.iter().find(|frame| frame.word == word).unwrap()
    }

    /// The word of the frame that begins here.
    pub fn word_at(&self, file: &Path, offset: u64) -> &str {
        let found = self.frames.iter().rfind(|frame| frame.file == file && frame.range.start as u64 == offset);
        found.map_or("no frame", |frame| &frame.word)
    }

    pub fn describe(&self, outcome: Result<Contents, WalError>) -> String {
        let contents = match outcome {
            Ok(contents) => contents,
            Err(error) => return self.describe_error(&error),
        };
        assert_eq!(contents.identity, IDENTITY);
        let (term, commit) = (contents.hard_state.term, contents.hard_state.commit);
        let mut text = format!("{} s{term}/{commit}", words(&contents.entries)).trim().to_owned();
        if let Some(skipped) = &contents.skipped {
            text += &format!(", skipped {}", self.word_at(&skipped.file, skipped.offset));
            if skipped.lost_index > 0 {
                text += &format!(", lost {}", skipped.lost_index);
            }
        }
        if contents.thinned > 0 {
            text += &format!(", thinned {}", contents.thinned);
        }
        if let Some((file, offset)) = &contents.torn_at {
            text += &format!(", torn {}", self.word_at(file, *offset));
        }
        text
    }

    pub fn describe_error(&self, error: &WalError) -> String {
        let (kind, file, offset) = match error {
            WalError::Corrupt { file, offset, .. } => ("corrupt", file, offset),
            WalError::CrcMismatch { file, offset, .. } => ("mismatch", file, offset),
            WalError::MetadataConflict { file, offset } => ("conflict", file, offset),
            WalError::SliceOutOfRange { file, offset, .. } => ("gap", file, offset),
            other => return other.to_string(),
        };
        format!("{kind} at {}", self.word_at(file, *offset))
    }
}

/// Entries without data are in parentheses.
pub fn words<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> String {
    let word = |Entry { term, index, data, .. }: &Entry| match data.is_empty() {
        true => format!("({term}/{index})"),
        false => format!("{term}/{index}"),
    };
    entries.into_iter().map(word).collect::<Vec<_>>().join(" ")
}

pub fn length_word(record_bytes: usize) -> [u8; 8] {
    let padding = record_bytes.next_multiple_of(8) - record_bytes;
    let mut word = (record_bytes as u64).to_le_bytes();
    word[7] = if padding == 0 { 0 } else { 0x80 + padding as u8 };
    word
}

/// Compares all rows before it fails.
#[track_caller]
pub fn check_rows<'a>(rows: impl IntoIterator<Item = (&'a str, String, &'a str)>) {
    let wrong = rows.into_iter().filter(|(_, found, expected)| found != expected);
    let report: Vec<_> =
        wrong.map(|(text, found, expected)| format!("{text}\n  found:    {found}\n  expected: {expected}")).collect();
    assert!(report.is_empty(), "{}", report.join("\n"));
}

struct Writer<'a> {
    crc: u32,
    last_index: u64,
    value: &'a [u8],
}

impl Writer<'_> {
    fn frame(&mut self, word: &str) -> Vec<u8> {
        if word == "zeros" {
            return vec![0; 2048];
        }
        let (name, damage) = word.split_at(word.find(['!', '%', '?', '#', '^', '-', '~']).unwrap_or(word.len()));
        let (record_type, data) = self.content(name);
        self.crc = crc32c::crc32c_append(self.crc, &data);
        let mut record = numbers(&[record_type, self.crc.into()]);
        if !data.is_empty() {
            bytes::encode(3, &data, &mut record);
        }
        let mut frame = [&length_word(record.len())[..], &record].concat();
        let last = frame.len() - 1;
        frame.resize(frame.len().next_multiple_of(8), 0);
        match damage {
            "" => {}
            "!" => frame[last] ^= 8,
            "%" => frame[11] ^= 8,
            "?" => frame.fill(0),
            "#" => frame.fill(0xff),
            "^" => frame[8..].fill(0),
            "-" => frame.clear(),
            other_type => frame[9] = other_type[1..].parse().unwrap(),
        }
        frame
    }

    fn content(&mut self, name: &str) -> (u64, Vec<u8>) {
        match name {
            "crc" => return (4, Vec::new()),
            "meta" => return (1, IDENTITY.encode_to_vec()),
            "other" => return (1, Metadata { node_id: 2, ..IDENTITY }.encode_to_vec()),
            _ => {}
        }
        let (id, size) = name.split_once('*').unwrap_or((name, ""));
        let (term, index) = id.trim_start_matches(['s', 'p']).split_once('/').unwrap();
        let (term, index) = (term.parse().unwrap(), index.parse().unwrap());
        if id.starts_with('s') {
            return (3, numbers(&[term, IDENTITY.node_id, index]));
        }
        if id.starts_with('p') {
            self.last_index = self.last_index.max(index);
            return (5, numbers(&[index, term]));
        }
        self.last_index = index;
        let data = match size {
            "" => format!("data of {id}").into_bytes(),
            "value" => self.value.to_vec(),
            size => vec![b'x'; size.parse().unwrap()],
        };
        (2, entry(index, term, data).encode_to_vec())
    }
}

/// A message whose fields from 1 on have these values.
fn numbers(values: &[u64]) -> Vec<u8> {
    let mut message = Vec::new();
    (1..).zip(values).for_each(|(tag, value)| uint64::encode(tag, value, &mut message));
    message
}
