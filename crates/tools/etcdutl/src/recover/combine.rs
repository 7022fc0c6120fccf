//! The log of a directory whose database is damaged, applied to the sound database of another source.

use std::collections::BTreeSet;
use std::path::Path;

use archive::{Archive, Target, Workspace};
use ctl_common::offline;
use proto::walpb;
use state::State;
use wal::LogStart;

use super::Failure;
use super::choice::{Kind, Summary};
use super::directory::{Directory, Replayed, Unusable, state_options};
use super::overlay::OverlayDisk;
use super::salvage::Operations;

/// More keys are only counted.
const NAMED_KEYS_MAX: usize = 10;

/// Where a sound database may come from.
#[derive(Clone, Copy)]
pub enum Base<'a> {
    /// An empty one, if the log has every entry.
    Empty,
    Directory(&'a Directory),
    Archive(&'a Archive),
}

/// The outcome for a base that fits the log.
pub enum Combined {
    Replayed(Box<Summary>, Replayed),
    /// The base has every entry of the log that can count.
    NothingNew,
}

/// `None` if the log does not continue this base. `scratch` is a directory for the base's database.
pub fn combine(damaged: &Directory, base: Base<'_>, scratch: &Path) -> Result<Option<Combined>, Failure> {
    let Some(state) = open_base(damaged, base, &scratch.join("db"))? else { return Ok(None) };
    let position = state.applied();
    if position.index > damaged.last_index() {
        return Ok(Some(Combined::NothingNew));
    }
    let Some(reaching) = with_log_from(damaged, position.index) else { return Ok(None) };
    let own_entry = reaching.log.entries.iter().find(|entry| entry.index == position.index);
    // The base is committed, so an entry of another term has been replaced, and all after it.
    if own_entry.is_some_and(|entry| entry.term != position.term) {
        return Ok((position.index > damaged.log.hard_state.commit).then_some(Combined::NothingNew));
    }
    let (mut summary, replayed) = reaching.replay(state)?;
    // The records of a log and the objects of an archive have checksums of their own.
    summary.is_verified |= !matches!(base, Base::Directory(_));
    Ok(Some(Combined::Replayed(Box::new(summary), replayed)))
}

/// The base at the last entry that it knows to be committed.
fn open_base(damaged: &Directory, base: Base<'_>, file: &Path) -> Result<Option<State>, Failure> {
    let identity = damaged.log.identity;
    match base {
        Base::Empty if has_whole_history(damaged) => {
            Ok(Some(State::open(state_options(file, identity.node_id, &LogStart::default()))?))
        }
        Base::Directory(sound) if sound.log.identity.cluster_id == identity.cluster_id => {
            let mut state = match sound.open_state() {
                Ok(state) => state,
                Err(Unusable::Damaged(_) | Unusable::Foreign(_)) => return Ok(None),
                Err(Unusable::Other(failure)) => return Err(failure),
            };
            let commit_index = sound.commit_index(&state);
            let committed = sound.log.entries.iter().take_while(|entry| entry.index <= commit_index);
            committed.into_iter().try_for_each(|entry| state.apply(entry).map(drop))?;
            Ok(Some(state))
        }
        Base::Archive(archive) if archive.cluster_id() == identity.cluster_id => {
            let workspace = Workspace { disk: offline::disk(), file: file.to_owned() };
            let replay = |target| archive.replay(target, &workspace, &mut |_| {});
            let position = match replay(Target::Newest) {
                // The log may have all that follows the damaged object.
                Err(archive::Error::Interrupted { revision, .. }) => {
                    replay(Target::Revision(revision))?.finish_for_log()?
                }
                replayed => replayed?.finish_for_log()?,
            };
            let record = walpb::Snapshot { index: position.index, term: position.term, conf_state: None };
            Ok(Some(State::open(state_options(file, identity.node_id, &LogStart { record, ..LogStart::default() }))?))
        }
        Base::Empty | Base::Directory(_) | Base::Archive(_) => Ok(None),
    }
}

/// A restore begins a log with a snapshot of term 1, whose data is in no entry. The first leader has term 2.
fn has_whole_history(directory: &Directory) -> bool {
    let records = wal::valid_snapshot_records(&OverlayDisk, directory.files.dir.wal()).unwrap_or_default();
    let is_restored = records.iter().any(|record| record.index > 0 && record.term <= 1);
    !is_restored && with_log_from(directory, 0).is_some()
}

/// The same directory, with its log read from a snapshot at this index or before. Older segments may still be there.
fn with_log_from(directory: &Directory, index: u64) -> Option<Directory> {
    let wal_dir = directory.files.dir.wal();
    let mut records = wal::valid_snapshot_records(&OverlayDisk, wal_dir).ok()?;
    records.sort_by_key(|record| record.index);
    let record = records.into_iter().rfind(|record| record.index <= index)?;
    let log = wal::read_all(&OverlayDisk, wal_dir, &record).ok()?;
    let reaching = Directory { files: directory.files.clone(), start: LogStart { record, ..LogStart::default() }, log };
    // A snapshot from the leader leaves a gap.
    (reaching.last_index() == directory.last_index()).then_some(reaching)
}

/// The same directory, with as much of its log after `index` as is left.
pub fn longest_log(directory: &Directory, index: u64) -> Option<Directory> {
    let records = wal::valid_snapshot_records(&OverlayDisk, directory.files.dir.wal()).unwrap_or_default();
    records.iter().find_map(|record| with_log_from(directory, record.index.max(index)))
}

/// Says which writes only the log of this directory has.
pub fn writes_at_risk(damaged: &Directory, sound: &[Summary]) -> String {
    let is_comparable = |source: &&Summary| source.cluster_id == damaged.log.identity.cluster_id;
    let known_to = sound.iter().filter(is_comparable).map(|source| source.commit_index).max().unwrap_or(0);
    // The writes before the last snapshot are at risk too, as far as the log still has them.
    let longest = longest_log(damaged, known_to);
    let mut keys = BTreeSet::new();
    for entry in longest.as_ref().unwrap_or(damaged).log.entries.iter().filter(|entry| entry.index > known_to) {
        keys.extend(Operations::of(entry).written_keys());
    }
    let mut names: Vec<String> = keys.iter().take(NAMED_KEYS_MAX).map(|key| gotext::quote_bytes(key)).collect();
    names.extend((keys.len() > NAMED_KEYS_MAX).then(|| format!("and {} more", keys.len() - NAMED_KEYS_MAX)));
    let among = if names.is_empty() { String::new() } else { format!(", among them writes to {}", names.join(", ")) };
    let advice = if sound.iter().any(|source| matches!(source.kind, Kind::Archive { .. })) {
        ""
    } else {
        "; --archive may close the gap"
    };
    format!("at risk are the entries {} to {}{among}{advice}", known_to + 1, damaged.last_index())
}
