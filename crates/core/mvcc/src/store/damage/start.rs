//! Builds the key index of a file in which one obsolete record is damaged.

use bolt::{Db, LockedFile};

use super::{Fit, Proven, fit, read_around_holes};
use crate::error::Result;
use crate::record;
use crate::store::digest::{Note, record_hash};
use crate::store::rebuild::{IndexBuilder, LoadedKeys, change_of};

/// `None` if there is other damage. The page stays unreadable, so reads of its records fail.
pub fn open_around_damage(file: LockedFile, note: Note) -> Result<Option<(Db, LoadedKeys)>> {
    let Some(free) = file.free_pages_by_checksums()? else { return Ok(None) };
    let db = file.resume(&free)?;
    let tx = db.read();
    let mut hidden_sum = note.sum;
    let holes = read_around_holes(&tx, |key, record| {
        hidden_sum = hidden_sum.wrapping_sub(record_hash(key, &record));
        Ok(())
    })?;
    let [hole] = &holes[..] else { return Ok(None) };
    let Some(Proven { mut sound, damaged }) = hole.prove(&tx, Some(hidden_sum)) else { return Ok(None) };
    sound.extend(damaged.clone());
    sound.sort_by_key(|(key, _)| *key);

    let mut builder = IndexBuilder::default();
    let mut add = |key, record| record::decode(record).map(|kv| builder.add(&kv.key, change_of(key, &kv), kv.lease));
    let mut hidden = sound.into_iter().peekable();
    let holes_now = read_around_holes(&tx, |key, record| {
        while let Some((key, record)) = hidden.next_if(|(hidden, _)| *hidden < key) {
            add(key, record)?;
        }
        add(key, record)
    })?;
    hidden.try_for_each(|(key, record)| add(key, record))?;
    let loaded = builder.finish();

    if let Some((key, record)) = damaged {
        let kv = record::decode(record)?;
        if fit(&loaded.index, &kv.key, change_of(key, &kv), -1) != Fit::Superseded {
            return Ok(None);
        }
    }
    let is_same_hole = matches!(&holes_now[..], [now] if now.page.id == hole.page.id);
    Ok(is_same_hole.then_some((db, loaded)))
}
