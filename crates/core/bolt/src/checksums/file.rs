//! The file of the checksums: one record with all pages in use, then one record for each commit.
//!
//! A commit's record is durable before its meta page is written, and both carry the same number, the *seal*.
//! Checksums are used only for a commit whose seal is in the file. So a file that is damaged, outdated or belongs to
//! another database can neither pass a damaged page nor reject an intact one. For the same reason, a failure of this
//! file never stops a commit.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use disk::{Disk, File, Open};

use super::PageSum;
use crate::page::Meta;

const FORMAT: &[u8] = b"quorate checksums 1\n";
/// The length of a record's content, and the CRC-32C of the content of all records up to its end.
const FRAME_BYTES: usize = 8;
/// The file is rewritten once it is this many bytes larger than twice its first record.
const SLACK_BYTES: u64 = 1 << 20;
/// After a failure, this many commits write no record, so that a full disk is not retried constantly.
const PAUSE_COMMITS: u32 = 50;

pub(crate) struct ChecksumFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// `None` if the file has to be rewritten.
    end: Option<FileEnd>,
    /// Whether the directory was synced since the file got its name. An earlier process may have ended before that.
    is_name_durable: bool,
    pause_commits: u32,
    /// What the owner of the database has stored with the last commit.
    pub note: Bytes,
}

/// Where the next record goes.
#[derive(Clone)]
pub(crate) struct FileEnd {
    file: Arc<dyn File>,
    offset: u64,
    crc: u32,
    offset_max: u64,
}

impl ChecksumFile {
    /// Also returns the checksums of the commit `meta`, if the file has them.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, meta: &Meta, how: Open) -> (ChecksumFile, Option<Vec<PageSum>>) {
        let (path, note) = (path.to_owned(), Bytes::new());
        let mut opened = ChecksumFile { disk, path, end: None, is_name_durable: false, pause_commits: 0, note };
        // Read twice, so that one failed read does not make a start discard valid checksums.
        let sums = opened.load(meta, how).or_else(|_| opened.load(meta, how));
        if let Err(reason) = &sums
            && reason.kind() != io::ErrorKind::NotFound
        {
            tracing::info!(path = %opened.path.display(), %reason, "ignoring the checksums of the database");
        }
        (opened, sums.ok())
    }

    fn load(&mut self, meta: &Meta, how: Open) -> io::Result<Vec<PageSum>> {
        let file = self.disk.open(&self.path, how)?;
        if meta.seal == 0 {
            return Err(io::Error::other("another program has written the database"));
        }
        let mut bytes = vec![0; file.len()? as usize];
        file.read_exact_at(0, &mut bytes)?;
        let mut records = Records::of(&bytes)?;
        let mut sums = vec![PageSum::NONE; meta.high_water as usize];
        let mut first_bytes = None;
        loop {
            let content = records.next()?;
            let first_bytes = *first_bytes.get_or_insert(content.len());
            let Commit { seal, txid, note, runs } = Commit::decode(content)?;
            // Pages beyond `sums` were cut off by a later commit.
            for_each_page(runs, |id, sum| sums.get_mut(id as usize).into_iter().for_each(|place| *place = sum))?;
            if seal == meta.seal && txid == meta.txid {
                // The next record overwrites those of commits that did not happen.
                let offset = (bytes.len() - records.rest.len()) as u64;
                self.end = Some(FileEnd { file, offset, crc: records.crc, offset_max: offset_max(first_bytes) });
                self.note = Bytes::copy_from_slice(note);
                return Ok(sums);
            }
        }
    }

    /// Whether [`ChecksumFile::rewrite`] must precede the next record. Counts as one commit of a pause.
    pub fn needs_rewrite(&mut self) -> bool {
        self.pause_commits = self.pause_commits.saturating_sub(1);
        self.pause_commits == 0 && self.end.as_ref().is_none_or(|end| end.offset > end.offset_max)
    }

    /// Replaces the file with one record of all pages that the commit `meta` uses. Returns its seal: that of `meta`, or
    /// else a new one. Returns 0 after a failure. The new file is durable after the next [`ChecksumFile::sync`].
    pub fn rewrite(&mut self, meta: &Meta, in_use: impl Iterator<Item = (u64, PageSum)>) -> u32 {
        let body = encode_body(meta.txid, &self.note, in_use);
        let seal = if meta.seal == 0 { next_seal(0, &body) } else { meta.seal };
        let temporary = self.path.with_added_extension("tmp");
        let written = disk::write_and_rename(&*self.disk, &self.path, &temporary, 0o600, |file| {
            file.write_all_at(0, FORMAT)?;
            let mut end = FileEnd { file, offset: FORMAT.len() as u64, crc: 0, offset_max: offset_max(body.len()) };
            end.append(seal, &body)?;
            // Only a commit with a seal has checksums that a crash could take from it.
            if meta.seal != 0 {
                end.file.sync_data()?;
            }
            Ok(end)
        });
        self.is_name_durable = false;
        match written {
            Ok(end) => self.end = Some(end),
            Err(error) => {
                // Remove it, because the disk may need the space. If that fails, the next attempt overwrites the file.
                let _stays = self.disk.remove_file(&temporary);
                return self.give_up(&error);
            }
        }
        seal
    }

    /// Makes the record of the commit after `previous` durable. Returns the seal for its meta page, or 0 for none.
    pub fn append(&mut self, previous: &Meta, changes: impl Iterator<Item = (u64, PageSum)>) -> u32 {
        let Some(end) = &mut self.end else { return 0 };
        let body = encode_body(previous.txid + 1, &self.note, changes);
        let seal = next_seal(previous.seal, &body);
        end.append(seal, &body).and_then(|()| self.sync()).map_or_else(|error| self.give_up(&error), |()| seal)
    }

    /// Makes the records and the name of the file durable, unless its writing is paused.
    pub fn sync(&mut self) -> io::Result<()> {
        let Some(end) = &self.end else { return Ok(()) };
        end.file.sync_data()?;
        if !self.is_name_durable {
            self.disk.sync_dir(self.path.parent().unwrap_or(Path::new("")))?;
            self.is_name_durable = true;
        }
        Ok(())
    }

    /// Pauses the writing for [`PAUSE_COMMITS`] commits, after which the file is written anew. Pages are still checked. A
    /// start before that has to recompute the checksums.
    pub fn give_up(&mut self, error: &io::Error) -> u32 {
        tracing::warn!(path = %self.path.display(), %error, "failed to save the checksums of the database");
        self.end = None;
        self.pause_commits = PAUSE_COMMITS;
        0
    }

    /// Where to append. `None` if the file must be written anew, also because its path no longer exists.
    pub fn end(&self) -> Option<FileEnd> {
        self.end.clone().filter(|_| self.disk.exists(&self.path).unwrap_or(true))
    }

    /// Makes the next commit rewrite the file.
    pub fn discard(&mut self) {
        self.end = None;
        self.pause_commits = 0;
    }
}

impl FileEnd {
    fn append(&mut self, seal: u32, body: &[u8]) -> io::Result<()> {
        let seal = seal.to_le_bytes();
        let crc = crc32c::crc32c_append(crc32c::crc32c_append(self.crc, &seal), body);
        let len = u32::try_from(seal.len() + body.len()).map_err(io::Error::other)?;
        let record = [&len.to_le_bytes()[..], &crc.to_le_bytes(), &seal, body].concat();
        self.file.write_all_at(self.offset, &record)?;
        self.offset += record.len() as u64;
        self.crc = crc;
        Ok(())
    }

    /// Reads the file from the device, and checks all records before this end.
    pub fn check(&self) -> io::Result<()> {
        let mut bytes = vec![0; self.offset as usize];
        self.file.read_uncached_at(0, &mut bytes)?;
        let mut records = Records::of(&bytes)?;
        while !records.rest.is_empty() {
            records.next()?;
        }
        if records.crc == self.crc { Ok(()) } else { Err(damaged()) }
    }
}

/// Reads the records of a file.
struct Records<'a> {
    rest: &'a [u8],
    crc: u32,
}

impl<'a> Records<'a> {
    fn of(file: &'a [u8]) -> io::Result<Records<'a>> {
        Ok(Records { rest: file.strip_prefix(FORMAT).ok_or_else(damaged)?, crc: 0 })
    }

    /// The content of the next record.
    fn next(&mut self) -> io::Result<&'a [u8]> {
        let mut frame = self.rest.split_off(..FRAME_BYTES).ok_or_else(damaged)?;
        let content = self.rest.split_off(..frame.get_u32_le() as usize).ok_or_else(damaged)?;
        self.crc = crc32c::crc32c_append(self.crc, content);
        if self.crc == frame.get_u32_le() && !content.is_empty() { Ok(content) } else { Err(damaged()) }
    }
}

/// The content of a record.
pub(super) struct Commit<'a> {
    pub seal: u32,
    pub txid: u64,
    note: &'a [u8],
    pub runs: &'a [u8],
}

impl<'a> Commit<'a> {
    fn decode(mut content: &'a [u8]) -> io::Result<Commit<'a>> {
        let (seal, txid) = (content.try_get_u32_le()?, content.try_get_u64_le()?);
        let note_len = content.try_get_u32_le()? as usize;
        let (note, runs) = content.split_at_checked(note_len).ok_or_else(damaged)?;
        Ok(Commit { seal, txid, note, runs })
    }
}

pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, Open::Read)?;
    let mut bytes = vec![0; file.len()? as usize];
    file.read_exact_at(0, &mut bytes)?;
    Ok(bytes)
}

/// The records before the first damaged one, and whether the whole file is intact.
pub(super) fn commits(file: &[u8]) -> io::Result<(Vec<Commit<'_>>, bool)> {
    let mut records = Records::of(file)?;
    let mut commits = Vec::new();
    while !records.rest.is_empty() {
        let Ok(content) = records.next() else { return Ok((commits, false)) };
        commits.push(Commit::decode(content)?);
    }
    Ok((commits, true))
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file is damaged, or lacks the last commit of the database")
}

fn offset_max(first_record_bytes: usize) -> u64 {
    2 * first_record_bytes as u64 + SLACK_BYTES
}

/// A seal depends on the whole history of the pages, so two databases don't share one. It is never 0.
fn next_seal(previous: u32, body: &[u8]) -> u32 {
    crc32c::crc32c_append(previous, body).max(1)
}

/// The content of a record after its seal. Consecutive pages form a run.
fn encode_body(txid: u64, note: &[u8], changes: impl Iterator<Item = (u64, PageSum)>) -> Vec<u8> {
    let mut body = Vec::new();
    body.put_u64_le(txid);
    body.put_u32_le(note.len() as u32);
    body.put_slice(note);
    let mut changes = changes.peekable();
    while let Some((first, sum)) = changes.next() {
        body.put_u64_le(first);
        let count_at = body.len();
        body.put_u64_le(0);
        body.put_u64_le(sum.0);
        let mut count = 1;
        while let Some((_, sum)) = changes.next_if(|(id, _)| *id == first + count) {
            body.put_u64_le(sum.0);
            count += 1;
        }
        body[count_at..count_at + 8].copy_from_slice(&count.to_le_bytes());
    }
    body
}

pub(super) fn for_each_page(mut runs: &[u8], mut visit: impl FnMut(u64, PageSum)) -> io::Result<()> {
    while !runs.is_empty() {
        let first = runs.try_get_u64_le()?;
        for position in 0..runs.try_get_u64_le()? {
            visit(first.saturating_add(position), PageSum(runs.try_get_u64_le()?));
        }
    }
    Ok(())
}
