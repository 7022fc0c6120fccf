//! Determines from their contents whether a file of checksums belongs to a database.

use std::io;
use std::path::Path;

use disk::{Disk, Open};

use super::file::{commits, read};
use crate::page::{Meta, Metas};

/// Which program made the last commit of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The member that has these checksums.
    Own,
    /// A member with other checksums, or this one so long ago that the file is an old copy.
    OtherChecksums,
    /// A program that keeps no checksums: etcd, or a tool.
    Unsealed,
    /// One of the two files is missing or damaged, which is no proof of a replacement.
    Unknown,
}

impl Origin {
    /// Takes no lock, and changes nothing.
    pub fn of(disk: &dyn Disk, database: &Path, checksums: &Path) -> Origin {
        let meta = disk.open(database, Open::Read).ok().and_then(|file| Metas::read(&*file, true).ok()?.newest().ok());
        meta.and_then(|meta| compare(disk, &meta, checksums).ok()).unwrap_or(Origin::Unknown)
    }

    /// Whether the checksums, and everything else that was recorded about their database, certainly belong to another
    /// database.
    pub fn is_foreign(self) -> bool {
        matches!(self, Origin::OtherChecksums | Origin::Unsealed)
    }
}

fn compare(disk: &dyn Disk, meta: &Meta, checksums: &Path) -> io::Result<Origin> {
    let bytes = read(disk, checksums)?;
    let (commits, is_intact) = commits(&bytes)?;
    // The seal is not covered by the checksum of its meta page.
    let is_same =
        |seal: u32| seal.to_le_bytes().iter().zip(meta.seal.to_le_bytes()).filter(|(a, b)| **a != *b).count() <= 1;
    let of_commit = commits.iter().find(|commit| commit.txid == meta.txid);
    Ok(match of_commit {
        Some(commit) if is_same(commit.seal) => Origin::Own,
        _ if meta.seal == 0 => Origin::Unsealed,
        Some(_) => Origin::OtherChecksums,
        None if is_intact && !commits.is_empty() => Origin::OtherChecksums,
        None => Origin::Unknown,
    })
}
