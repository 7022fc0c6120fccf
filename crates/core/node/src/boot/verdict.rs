//! The file that keeps [`integrity::lasting_facts`] for the next process: their message, and its CRC-32C.

use std::io::ErrorKind;
use std::path::Path;

use bolt::Origin;
use disk::{Disk, Open};
use prost::Message;
use proto::quoratepb::IntegrityFacts;
use wal::{MemberDir, layout};

/// What a member has found out about the database that is now in its directory.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// It knows of no difference.
    None,
    /// It has differed from other members, but the file is too damaged to say how.
    Unreadable,
    Differs(Box<IntegrityFacts>),
}

impl Verdict {
    pub fn may_differ(&self) -> bool {
        *self != Verdict::None
    }

    /// What a new process of the member with this ID knows from it.
    pub fn into_facts(self, id: u64) -> IntegrityFacts {
        match self {
            Verdict::None => IntegrityFacts { id, ..IntegrityFacts::default() },
            Verdict::Differs(facts) if facts.id == id => *facts,
            Verdict::Differs(_) | Verdict::Unreadable => {
                IntegrityFacts { id, verdict_lost: true, ..IntegrityFacts::default() }
            }
        }
    }
}

/// A verdict about a database that has been replaced does not count. Takes no lock, and changes nothing.
pub fn read(disk: &dyn Disk, dir: &MemberDir) -> Verdict {
    read_in(disk, &dir.member(), &dir.db())
}

/// Like [`read`], for the member's files in `dir` and a database at any path.
pub(crate) fn read_in(disk: &dyn Disk, dir: &Path, db: &Path) -> Verdict {
    let content = disk.open(&dir.join(layout::VERDICT.text), Open::Read).and_then(|file| {
        let mut content = vec![0; file.len()? as usize];
        file.read_exact_at(0, &mut content).map(|()| content)
    });
    match content {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Verdict::None,
        _ if Origin::of(disk, db, &dir.join(layout::CHECKSUMS.text)).is_foreign() => Verdict::None,
        content => content.ok().and_then(|content| decode(&content)).map_or(Verdict::Unreadable, Verdict::Differs),
    }
}

/// What the file must contain after a comparison. `None` if it stays as it is: one that can't be read still says that the
/// data may differ.
pub fn next_content(own: &IntegrityFacts) -> Option<Vec<u8>> {
    (!own.verdict_lost).then(|| encode(own))
}

/// Empty if there is nothing to keep.
pub fn encode(own: &IntegrityFacts) -> Vec<u8> {
    let Some(message) = integrity::lasting_facts(own).map(|facts| facts.encode_to_vec()) else { return Vec::new() };
    [&message[..], &crc32c::crc32c(&message).to_le_bytes()].concat()
}

fn decode(content: &[u8]) -> Option<Box<IntegrityFacts>> {
    let (message, crc) = content.split_last_chunk()?;
    let facts = IntegrityFacts::decode(message).ok()?;
    (crc32c::crc32c(message) == u32::from_le_bytes(*crc) && !message.is_empty()).then(|| Box::new(facts))
}
