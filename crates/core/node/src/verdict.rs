//! The file that keeps [`integrity::lasting_facts`] for the next process: their message, and its CRC-32C.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use bolt::Origin;
use disk::{Disk, Open};
use integrity::Judge;
use prost::Message;
use proto::quoratepb::IntegrityFacts;
use wal::{MemberDir, layout};

/// What a member has found out about the database that is now in its directory.
#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// The member knows of no difference from other members.
    None,
    /// The database has differed from other members, but the file is too damaged to say how.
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
pub fn read_in(disk: &dyn Disk, dir: &Path, db: &Path) -> Verdict {
    let path = dir.join(layout::VERDICT.text);
    match read_file(disk, &path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Verdict::None,
        _ if Origin::of(disk, db, &dir.join(layout::CHECKSUMS.text)).is_foreign() => Verdict::None,
        // Opening can fail without a file, for example if the process has no descriptor left.
        Err(_) if disk.exists(&path).is_ok_and(|exists| !exists) => Verdict::None,
        content => content.ok().and_then(|content| decode(&content)).map_or(Verdict::Unreadable, Verdict::Differs),
    }
}

/// Holds the judge of a running member's comparisons, and keeps the verdict file up to date.
pub struct Keeper {
    pub judge: Judge,
    dir: MemberDir,
    /// The content of the file, which is empty if the file is absent. `None` if it is not known.
    stored: Option<Vec<u8>>,
}

impl Keeper {
    /// `own` has what [`read`] has found.
    pub fn resume(disk: &dyn Disk, dir: &MemberDir, own: &IntegrityFacts) -> Keeper {
        let stored = match read_file(disk, &dir.path(layout::VERDICT)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Some(Vec::new()),
            // A file that is empty or unreadable must be removed too, once a comparison has shown that the data is
            // equal.
            read => read.ok().filter(|content| !content.is_empty()),
        };
        Keeper { judge: Judge::resume(own), dir: dir.clone(), stored }
    }

    /// A verdict is about one database, so it ends when that is replaced.
    pub fn note_replacement(&mut self, own: &mut IntegrityFacts) {
        self.judge.forget(own);
        // The applier has removed the file, but a comparison that was under way may have written it again.
        self.stored = None;
    }

    /// What must happen to the file after a comparison, whose verdict is in `own`. A file that can't be read stays, since it
    /// still says that the data may differ.
    pub fn next_update(&self, own: &IntegrityFacts) -> Option<Update> {
        let content = encode(own);
        let is_due = !own.verdict_lost && self.stored.as_ref() != Some(&content);
        is_due.then(|| Update { path: self.dir.path(layout::VERDICT), content })
    }

    /// Until this is called, each comparison leads to another update.
    pub fn note_stored(&mut self, stored: Stored) {
        self.stored = Some(stored.0);
    }
}

/// Writes or removes the file. Runs on any thread; blocks on the disk.
pub struct Update {
    path: PathBuf,
    content: Vec<u8>,
}

/// The result of an [`Update`] that has succeeded.
pub struct Stored(Vec<u8>);

impl Update {
    pub fn run(self, disk: &dyn Disk) -> io::Result<Stored> {
        if self.content.is_empty() {
            self.remove(disk)?;
        } else {
            self.write(disk)?;
        }
        Ok(Stored(self.content))
    }

    /// Needs no sync: if a power failure brings the verdict back, a comparison ends it again.
    fn remove(&self, disk: &dyn Disk) -> io::Result<()> {
        match disk.remove_file(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        let temporary = self.path.with_added_extension("tmp");
        disk::replace_file(disk, &self.path, &temporary, 0o666, &self.content)
    }
}

/// Empty if there is nothing to keep.
pub fn encode(own: &IntegrityFacts) -> Vec<u8> {
    let Some(message) = integrity::lasting_facts(own).map(|facts| facts.encode_to_vec()) else { return Vec::new() };
    [&message[..], &crc32c::crc32c(&message).to_le_bytes()].concat()
}

fn read_file(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, Open::Read)?;
    let mut content = vec![0; file.len()? as usize];
    file.read_exact_at(0, &mut content).map(|()| content)
}

fn decode(content: &[u8]) -> Option<Box<IntegrityFacts>> {
    let (message, crc) = content.split_last_chunk()?;
    let facts = IntegrityFacts::decode(message).ok()?;
    (crc32c::crc32c(message) == u32::from_le_bytes(*crc) && !message.is_empty()).then(|| Box::new(facts))
}

#[cfg(test)]
mod tests {
    use disk::{Fault, MemDisk, Operation};

    use super::*;

    #[test]
    fn a_failure_to_open_an_absent_file_is_no_verdict() {
        let (disk, dir) = (MemDisk::new(1), MemberDir::new(Path::new("/data"), None));
        disk.create_dir_all(&dir.member(), 0o700).unwrap();
        disk.inject(Fault { operation: Operation::Read, after: 0, times: 1, error: ErrorKind::Other });
        assert_eq!(read(&disk, &dir), Verdict::None);
    }
}
