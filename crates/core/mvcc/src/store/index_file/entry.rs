//! The entry of one commit: its changes of keys, and of free pages.

use std::io;

use bolt::PlannedCommit;
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use roaring::RoaringTreemap;

use super::PAGES_PER_CHANGE;
use super::blocks::damaged;
use crate::backend::overlay::Overlay;
use crate::index::Change;
use crate::record::{FieldLengths, Outline};
use crate::revision::Revision;
use crate::store::rebuild::{IndexBuilder, change_of};

/// The weight of an entry without changes.
const WEIGHT_MIN: u64 = 4;

pub(super) fn numbers_of(change: Change) -> [u64; 5] {
    let Change { revision, created, version, lengths } = change;
    [revision.main as u64, revision.sub as u64, revision.main.wrapping_sub(created) as u64, version as u64, lengths.0]
}

pub(super) fn read_change(mut number: impl FnMut() -> io::Result<u64>) -> io::Result<Change> {
    let revision = Revision { main: number()? as i64, sub: number()? as i64 };
    let created = revision.main.wrapping_sub(number()? as i64);
    Ok(Change { revision, created, version: number()? as i64, lengths: FieldLengths(number()?) })
}

/// Returns the entry and its weight. A commit that only moves pages has no overlay.
pub(super) fn encode(commit: &PlannedCommit<'_>, overlay: Option<&Overlay>) -> io::Result<(Vec<u8>, u64)> {
    // Swept records count at the end of their sweep. A base that is written earlier would still have them.
    let records = overlay.map_or(0, |overlay| overlay.records().len() as u64 + overlay.compacted_records);
    let (written, freed) = (commit.written(), commit.freed());
    let weight = WEIGHT_MIN + records + (written.len() + freed.len()) as u64 / PAGES_PER_CHANGE;
    let mut out = Vec::new();
    let head = [weight, commit.high_water(), written.len() as u64].into_iter();
    let runs = written.flat_map(|run| [run.start, run.end - run.start]);
    for number in head.chain(runs).chain([freed.len() as u64]).chain(freed.iter().copied()) {
        encode_varint(number, &mut out);
    }
    for (record_key, value) in overlay.iter().flat_map(|overlay| overlay.records().iter()) {
        let kv = Outline::decode(value).ok_or_else(damaged)?;
        encode_varint(kv.key.len() as u64, &mut out);
        out.extend_from_slice(kv.key);
        for number in numbers_of(change_of(*record_key, kv)).into_iter().chain([kv.lease as u64]) {
            encode_varint(number, &mut out);
        }
    }
    Ok((out, weight))
}

/// Returns the entry's weight.
pub(super) fn apply(entry: &Bytes, free: &mut RoaringTreemap, keys: &mut IndexBuilder) -> io::Result<u64> {
    let rest = &mut &entry[..];
    let (weight, high_water) = (number(rest)?, number(rest)?);
    free.remove_range(high_water..);
    for _ in 0..number(rest)? {
        let first = number(rest)?;
        free.remove_range(first..first.saturating_add(number(rest)?));
    }
    for _ in 0..number(rest)? {
        free.insert(number(rest)?);
    }
    while !rest.is_empty() {
        let len = number(rest)? as usize;
        let key = rest.split_off(..len).ok_or_else(damaged)?;
        let change = read_change(|| number(rest))?;
        keys.add(key, change, number(rest)? as i64);
    }
    Ok(weight)
}

fn number(rest: &mut &[u8]) -> io::Result<u64> {
    decode_varint(rest).map_err(|_| damaged())
}
