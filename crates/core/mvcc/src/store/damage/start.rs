//! Builds the key index of a file in which values are damaged.

use bolt::{Db, LockedFile};

use super::{Hole, read_around_holes};
use crate::error::Result;
use crate::record;
use crate::store::digest::{Note, index_hash};
use crate::store::rebuild::{IndexBuilder, LoadedKeys, change_of};

/// `None` unless the note proves all that the index takes from the damaged pages. They stay unreadable, so reads of their
/// records fail.
pub fn open_around_damage(file: LockedFile, note: Note) -> Result<Option<(Db, LoadedKeys)>> {
    let Some(free) = file.free_pages_by_checksums()? else { return Ok(None) };
    let db = file.resume(&free)?;
    let tx = db.read();
    let holes = read_around_holes(&tx, |_, _| Ok(()))?;
    // The index needs its changes in order, and gets them before they are proven.
    if !holes.iter().all(Hole::is_in_order) {
        return Ok(None);
    }

    let (mut builder, mut index_sum) = (IndexBuilder::default(), 0_u64);
    let mut add = |key, record| {
        index_sum = index_sum.wrapping_add(index_hash(key, &record));
        record::decode(record).map(|kv| builder.add(&kv.key, change_of(key, record::Outline::of(&kv)), kv.lease))
    };
    let mut hidden = holes.iter().flat_map(Hole::unchecked_records).peekable();
    read_around_holes(&tx, |key, record| {
        while let Some((key, record)) = hidden.next_if(|(hidden, _)| *hidden < key) {
            add(key, record)?;
        }
        add(key, record)
    })?;
    hidden.try_for_each(|(key, record)| add(key, record))?;
    Ok((index_sum == note.index_sum).then(|| (db, builder.finish())))
}

/// For a note that lacks the sum. If there are unreadable pages, it is only right once they are swept.
pub fn readable_index_sum(db: &Db) -> Result<u64> {
    let mut index_sum = 0_u64;
    read_around_holes(&db.read(), |key, record| {
        index_sum = index_sum.wrapping_add(index_hash(key, &record));
        Ok(())
    })?;
    Ok(index_sum)
}
