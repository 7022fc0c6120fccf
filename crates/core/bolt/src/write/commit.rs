//! Commits: copies of changed pages, their checksums, sync, meta page, sync.
//!
//! Until the meta page is durable, the file contains the previous state: new pages only use space that neither that
//! state nor an open reader can reach. After a failure before the first sync, the database remains usable. A later
//! failure poisons it, because the content of the disk is then unknown.

use bytes::{Bytes, BytesMut};

use super::plan::{CommitOptions, Plan};
use super::{Commit, FreeList, PlannedCommit, WriteTx, stand_in};
use crate::checksums::{Checksums, PageSum};
use crate::db::{Shared, Writer};
use crate::error::{During, Error, Result};
use crate::page::{Meta, Page};

/// Adjacent pages are written together, up to this many bytes.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// Replaced pages are not reused for this many commits. Backup scripts copy the file of a running member, starting with
/// the meta pages, and this lets such a copy survive three commits. With bbolt it survives two, and sometimes three.
const RESTING_COMMITS_MAX: u64 = 2;
/// If a commit replaces more pages than this, the next commit may reuse them, so that delaying the reuse costs little
/// space.
const RESTING_PAGES_MAX: usize = 64;

/// A phase of a commit. This crate reads no clock; a callback at the beginning of each phase lets the caller measure
/// durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitPhase {
    /// Merges sparse pages with their neighbours.
    Rebalance,
    /// Applies changes to pages, splits pages that are too large, and assigns page ids.
    Spill,
    /// Writes and syncs the pages.
    Write,
    /// The commit has ended.
    Done,
}

/// Called at the beginning of each phase of a commit. Phases can repeat.
pub type OnPhase<'a> = &'a mut dyn FnMut(CommitPhase);

/// Commits the transaction with the requested options.
pub(crate) fn commit(mut tx: WriteTx, options: CommitOptions, on_phase: OnPhase<'_>) -> Result<Commit> {
    let Some(mut writer) = tx.writer.take() else { return Err(Error::WriterBusy) };
    let outcome = commit_with_writer(&tx, &mut writer, &options, on_phase);
    tx.shared().return_writer(writer);
    outcome
}

/// If nothing was committed, the result contains the id of the previous transaction.
pub(crate) fn commit_with_writer(
    tx: &WriteTx,
    writer: &mut Writer,
    options: &CommitOptions,
    on_phase: OnPhase<'_>,
) -> Result<Commit> {
    release(tx.shared(), writer, tx.base.txid().saturating_sub(writer.resting_commits));
    on_phase(CommitPhase::Spill);
    let commit = match Plan::make(tx, &mut writer.free, options, on_phase)? {
        None => Commit { txid: tx.base.txid(), pages: 0 },
        Some(plan) => {
            on_phase(CommitPhase::Write);
            let replaced = stand_in::replaced_pages(&tx.stand_ins, &plan.freed);
            let pages_rest = !options.trim && plan.freed.len() <= RESTING_PAGES_MAX;
            let commit = execute(tx.shared(), writer, plan, options.note.clone())?;
            writer.resting_commits = if pages_rest { RESTING_COMMITS_MAX.min(writer.resting_commits + 1) } else { 0 };
            stand_in::discard(tx.shared(), &replaced, commit.txid);
            commit
        }
    };
    on_phase(CommitPhase::Done);
    Ok(commit)
}

/// Frees the pages that commits up to `txid_max` have replaced, unless readers of earlier states need them.
pub(crate) fn release(shared: &Shared, writer: &mut Writer, txid_max: u64) {
    let published = shared.published();
    let oldest = published.pins.keys().next().copied().unwrap_or(published.meta.txid);
    drop(published);
    let txid_max = oldest.min(txid_max);
    let freed = writer.free.release(txid_max);
    if let Some(checksums) = &shared.store.checksums {
        checksums.release(txid_max, freed);
    }
}

/// Writes the pages, makes them durable and publishes the new state.
fn execute(shared: &Shared, writer: &mut Writer, mut plan: Plan, note: Option<Bytes>) -> Result<Commit> {
    let (txid, current) = (plan.meta.txid, shared.published().meta.txid);
    assert!(txid.wrapping_sub(current) == 1, "commit {txid} is not planned on the current state, {current}");
    assert_placed(&plan, &writer.free);
    let pages = match decode_pages(&plan).and_then(|pages| write_pages(shared, writer, &plan).map(|()| pages)) {
        Ok(pages) => pages,
        Err(error) => {
            plan.undo.undo(&mut writer.free);
            return Err(error);
        }
    };
    plan.meta.stamp = shared.journal.get().map_or(0, |journal| journal.record(&PlannedCommit(&plan)));
    if let Some(checksums) = &shared.store.checksums {
        let previous = shared.published().meta;
        plan.meta.seal = save_checksums(checksums, &previous, &writer.free, &plan, note);
    }
    if let Err(error) = make_durable(shared, writer, &plan.meta) {
        poison(shared, writer);
        return Err(error);
    }
    let meta = plan.meta;
    for page in pages {
        shared.store.cache.insert(page);
    }
    if let Some(checksums) = &shared.store.checksums {
        checksums.retire(meta.txid, plan.freed.clone());
    }
    writer.free.retire(meta.txid, plan.freed);
    let page_count = plan.images.iter().map(|(_, image)| (image.len() / meta.page_size as usize) as u64).sum();
    publish(shared, writer, meta, page_count);
    Ok(Commit { txid: meta.txid, pages: page_count })
}

/// Refuses all further writes, because a failure has left the content of the disk unknown.
pub(crate) fn poison(shared: &Shared, writer: &mut Writer) {
    writer.poisoned = true;
    shared.published().counters.poisoned = true;
}

/// Gives the written pages their checksums, and makes these durable. Returns the seal of the commit.
fn save_checksums(checksums: &Checksums, previous: &Meta, free: &FreeList, plan: &Plan, note: Option<Bytes>) -> u32 {
    let mut file = checksums.file();
    if file.needs_rewrite() {
        // Include the previous commit, because the database falls back to it if this commit's meta page gets damaged.
        file.rewrite(previous, pages_in_use(checksums, free).into_iter());
    }
    if let Some(note) = note {
        file.note = note;
    }
    let page_size = plan.meta.page_size as usize;
    let written: Vec<_> = plan.images.iter().flat_map(|(id, image)| PageSum::of_run(*id, image, page_size)).collect();
    checksums.set(written.iter().copied());
    let freed = plan.freed.iter().map(|id| (*id, PageSum::NONE));
    file.append(previous, written.into_iter().chain(freed))
}

/// The pages of the last commit, without those that only readers of earlier ones need.
pub(crate) fn pages_in_use(checksums: &Checksums, free: &FreeList) -> Vec<(u64, PageSum)> {
    let pending = free.pending_ids();
    let is_in_use = |(id, sum): &(u64, PageSum)| *sum != PageSum::NONE && pending.binary_search(id).is_err();
    (0..).zip(checksums.all().iter().copied()).filter(is_in_use).collect()
}

/// Asserts that no new pages overlap, and that a later commit will not treat them as free.
fn assert_placed(plan: &Plan, free: &FreeList) {
    let page_size = plan.meta.page_size as usize;
    // after the two meta pages
    let mut end = 2;
    for (id, image) in &plan.images {
        assert!(*id >= end, "page {id} would overwrite a page before {end}");
        assert!(!free.is_free(*id), "page {id} would be written, but stay free");
        assert!(image.len().is_multiple_of(page_size), "page {id} has {} bytes", image.len());
        end = id + (image.len() / page_size) as u64;
    }
    let high_water = plan.meta.high_water;
    assert!(end <= high_water, "pages up to {end} would be written, but the file ends at {high_water}");
}

/// Applies the same checks to pages before writing as after reading.
fn decode_pages(plan: &Plan) -> Result<Vec<Page>> {
    let trees = plan.images.iter().filter(|(id, _)| *id != plan.meta.free_list);
    trees.map(|(id, image)| Page::decode(*id, image.clone())).collect()
}

fn write_pages(shared: &Shared, writer: &mut Writer, plan: &Plan) -> Result<()> {
    let page_size = u64::from(plan.meta.page_size);
    let file = &shared.store.file;
    // bbolt requires the file to have one page more than the high-water mark
    let needed = (plan.meta.high_water + 1) * page_size;
    if plan.meta.high_water > plan.undo.trimmed.start && needed > writer.file_len {
        let len = needed + shared.options.grow_bytes;
        file.set_len(len).during("grow the database")?;
        writer.file_len = len;
    }
    writer.written_end = writer.written_end.max(plan.meta.high_water);
    let mut buffer = BytesMut::new();
    let mut start = 0;
    for (id, image) in &plan.images {
        let offset = id * page_size;
        let follows = start + buffer.len() as u64 == offset;
        if !buffer.is_empty() && (!follows || buffer.len() + image.len() > WRITE_BYTES_MAX) {
            file.write_all_at(start, &buffer).during("write pages")?;
            buffer.clear();
        }
        if buffer.is_empty() {
            start = offset;
        }
        buffer.extend_from_slice(image);
    }
    if buffer.is_empty() { Ok(()) } else { file.write_all_at(start, &buffer).during("write pages") }
}

/// Syncs the pages and writes the meta page. After a failure here, it is unknown what is durable.
fn make_durable(shared: &Shared, writer: &mut Writer, meta: &Meta) -> Result<()> {
    let file = &shared.store.file;
    file.sync_data().during("sync pages")?;
    let slot = meta.slot();
    file.write_all_at(slot * u64::from(meta.page_size), &meta.encode(slot)).during("write a meta page")?;
    file.sync_data().during("sync a meta page")?;
    writer.metas.slots[slot as usize] = Some(*meta);
    Ok(())
}

fn publish(shared: &Shared, writer: &Writer, meta: Meta, pages: u64) {
    let mut published = shared.published();
    published.meta = meta;
    let counters = &mut published.counters;
    counters.free_pages = writer.free.free_pages();
    counters.pending_pages = writer.free.pending_pages();
    counters.file_len = writer.file_len;
    counters.commits += 1;
    counters.pages_written += pages;
}
