//! A data directory as a source: its database with its whole log applied, in memory.
//!
//! Entries after the commit index are applied too, as a new leader would apply them.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use mvcc::SnapshotSource;
use proto::etcdserverpb::AlarmType;
use proto::walpb;
use sha2::{Digest, Sha256};
use state::quota::Quota;
use state::{State, StateOptions, V2Snapshot};
use wal::{Contents, MemberDir, SnapFiles, WalError};

use super::choice::{Kind, Summary};
use super::overlay::OverlayDisk;
use super::{CORRUPT, Failure, HAS_ALARMS, member_name};

const CACHE_BYTES: usize = 16 << 20;

/// The state after the last entry of the log. No server can start on the directory while this exists.
pub struct Replayed(SnapshotSource);

pub fn inspect(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(Summary, Replayed), Failure> {
    std::fs::metadata(data_dir).map_err(|error| cli::io_error_reason(&error))?;
    let dir = MemberDir::new(data_dir, wal_dir);
    if !wal::exists(&OverlayDisk, dir.wal())? {
        return Err(format!("no log in {}; if it is elsewhere, use --source-wal-dir", dir.wal().display()).into());
    }
    let (start, json, log) = read_log(&dir)?;
    let mut state = open_state(&dir, log.identity.node_id, &start, json)?;
    let (consistent, last_index) = (state.consistent().index, start.index + log.entries.len() as u64);
    let commit_index = log.hard_state.commit.max(consistent).max(start.index);
    if commit_index > last_index {
        return Err(format!("the log ends at entry {last_index}, before the committed entry {commit_index}").into());
    }
    let (committed, tail) = log.entries.split_at((commit_index - start.index) as usize);
    committed.iter().try_for_each(|entry| state.apply(entry).map(drop))?;
    let commit_revision = state.image().revision();
    let committed_voters = voters(&state);
    tail.iter().try_for_each(|entry| state.apply(entry).map(drop))?;
    state.publish();
    let alarms = state.reader().view().alarms().all();
    if alarms.iter().any(|alarm| alarm.member_id == log.identity.node_id && alarm.alarm() == AlarmType::Corrupt) {
        return Err(CORRUPT.into());
    }
    let torn =
        log.torn_at.is_some().then_some("has a log that ends within a record, after a crash or an incomplete copy");
    let warnings = torn.into_iter().chain((!alarms.is_empty()).then_some(HAS_ALARMS)).map(str::to_owned).collect();
    let summary = Summary {
        name: data_dir.display().to_string(),
        kind: Kind::Directory { id: log.identity.node_id },
        cluster_id: log.identity.cluster_id,
        // While a change of the members is undecided, it is unknown which majorities count.
        voters: Some(voters(&state)).filter(|last| last.keys().eq(committed_voters.keys())).unwrap_or_default(),
        commit_index,
        commit_term: committed.last().map_or(start.term, |entry| entry.term),
        commit_revision,
        tail_terms: tail.iter().map(|entry| entry.term).collect(),
        revision: state.image().revision(),
        warnings,
    };
    if let Some(job) = state.seal(u64::MAX) {
        state.committed(job.run()?);
    }
    Ok((summary, Replayed(state.snapshot().ok_or("the replayed state is incomplete")?)))
}

fn voters(state: &State) -> BTreeMap<u64, String> {
    state.members().voters().map(|member| (member.id, member_name(member.id, &member.name))).collect()
}

/// The snapshot from which a member would start, its v2 tree, and the log after it.
fn read_log(dir: &MemberDir) -> Result<(walpb::Snapshot, bytes::Bytes, Contents), WalError> {
    let records = wal::valid_snapshot_records(&OverlayDisk, dir.wal())?;
    let files = SnapFiles::new(Arc::new(OverlayDisk), &dir.snap());
    if let Some(record) = files.newest_readable(&records)? {
        let file = files.read(&dir.snap().join(format!("{:016x}-{:016x}.snap", record.term, record.index)))?;
        match wal::read_all(&OverlayDisk, dir.wal(), &record) {
            // 3.7 may write records without files, and then removes the segments of the last file.
            Err(WalError::FileNotFound { .. }) => {}
            log => return Ok((record, file.data, log?)),
        }
    }
    let newest = records.into_iter().max_by_key(|record| record.index).unwrap_or_default();
    let log = wal::read_all(&OverlayDisk, dir.wal(), &newest)?;
    Ok((newest, bytes::Bytes::new(), log))
}

/// Opens the database, or the one that the member received with the snapshot and has not installed yet.
fn open_state(dir: &MemberDir, id: u64, start: &walpb::Snapshot, json: bytes::Bytes) -> Result<State, Failure> {
    let received = SnapFiles::new(Arc::new(OverlayDisk), &dir.snap()).received_db(start.index);
    for path in [dir.db(), received] {
        // A log without a snapshot has everything, and needs no database.
        if start.index > 0 && !path.exists() {
            continue;
        }
        let snapshot = V2Snapshot { index: start.index, term: start.term, json: json.clone() };
        let options = StateOptions {
            v2_snapshot: (start.index > 0).then_some(snapshot),
            snapshot_conf_state: start.conf_state.clone().filter(|_| start.index > 0),
            quota: Quota::Off,
            cache_bytes: CACHE_BYTES,
            ..StateOptions::new(Arc::new(OverlayDisk), path, id)
        };
        match State::open(options) {
            Ok(state) if state.consistent().index < start.index => {}
            Err(state::Error::Store(mvcc::Error::Bolt(bolt::Error::Locked))) => {
                return Err("a member runs on it; stop the member, or name it with --endpoints".into());
            }
            other => return Ok(other?),
        }
    }
    Err(format!("the database is missing or older than the log, which begins after entry {}", start.index).into())
}

impl Replayed {
    /// Writes a snapshot as `etcdctl snapshot save` does.
    pub fn write(&self, file: &mut impl Write) -> Result<(), Failure> {
        let (mut chunks, mut hash) = (self.0.stream(), Sha256::new());
        while let Some(chunk) = chunks.next_chunk()? {
            hash.update(&chunk);
            file.write_all(&chunk)?;
        }
        Ok(file.write_all(&hash.finalize())?)
    }
}
