//! Reconstructs the last two commits of a database from its checksums, for a salvage that finds the meta pages damaged.
//!
//! The last record may belong to a commit that a crash interrupted. Its pages are checked like all others, so the pages
//! that it did not write count as damaged.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use disk::{Disk, File};

use super::PageSum;
use super::file::{commits, for_each_page, read};
use crate::error::Result;
use crate::page::{Meta, Metas, NO_FREE_LIST, PAGE_SIZE_MAX, PAGE_SIZE_MIN};

/// No tree can have this page, so reads of it fail.
pub(crate) const UNKNOWN_ROOT: u64 = 0;

/// Returns `found` unchanged, unless it lacks a meta page and the checksums belong to this database.
pub(crate) fn replace_lost_metas(
    found: Result<Metas>,
    disk: &dyn Disk,
    database: &dyn File,
    checksums: &Path,
) -> Result<Metas> {
    let survivor = match &found {
        Ok(Metas { slots: [Some(meta), None] | [None, Some(meta)] }) => Some(*meta),
        Err(error) if error.is_corruption() => None,
        Ok(_) | Err(_) => return found,
    };
    // Without usable checksums, report the damage of the meta pages.
    let Ok(mut slots) = last_commits(disk, database, checksums) else { return found };
    if let Some(survivor) = survivor {
        let is_same = |meta: &&mut Meta| (meta.txid, meta.seal) == (survivor.txid, survivor.seal);
        let Some(meta) = slots.iter_mut().flatten().find(is_same) else { return found };
        *meta = survivor;
    }
    Ok(Metas { slots })
}

fn last_commits(disk: &dyn Disk, database: &dyn File, checksums: &Path) -> io::Result<[Option<Meta>; 2]> {
    let bytes = read(disk, checksums)?;
    let (commits, _) = commits(&bytes)?;
    let mut sums = BTreeMap::new();
    for commit in &commits {
        for_each_page(commit.runs, |id, sum| sums.extend([(id, sum)]))?;
    }
    let page_size = page_size(database, &sums)?;
    let high_water = sums.last_key_value().map_or(0, |(id, _)| id + 1);
    let mut metas = commits.iter().rev().map(|commit| Meta {
        page_size,
        root: UNKNOWN_ROOT,
        sequence: 0,
        free_list: NO_FREE_LIST,
        high_water,
        txid: commit.txid,
        stamp: 0,
        seal: commit.seal,
    });
    Ok([metas.next(), metas.next()])
}

/// Finds the page size by testing with which size any page matches its checksum.
fn page_size(database: &dyn File, sums: &BTreeMap<u64, PageSum>) -> io::Result<u32> {
    let file_len = database.len()?;
    for size in (PAGE_SIZE_MIN.ilog2()..=PAGE_SIZE_MAX.ilog2()).map(|bits| 1_u32 << bits) {
        let mut page = vec![0; size as usize];
        for (id, sum) in sums.range(..file_len / u64::from(size)) {
            // A bad sector must not hide the other pages.
            if database.read_exact_at(id * u64::from(size), &mut page).is_ok() && sum.matches(&page) {
                return Ok(size);
            }
        }
    }
    Err(io::Error::other("no page has its checksum"))
}
