//! Finds the settings in effect.
//!
//! They come from this cluster's newest record. A later write to only the size or only the pause also counts, because
//! earlier releases of `etcdctl autopilot` change the settings that way. But a copy or a range deletion also touches
//! the record, the ID or the token. After that, no write counts until the record is written again.

use std::cmp::Reverse;

use proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize};

use super::{ID, KEYS, PAUSED, RECORDS, SIZE, SIZE_MAX, Stored, TOKEN, is_setting, parse_id, record_key};

/// A put or a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub key: Vec<u8>,
    pub revision: i64,
    /// `None` for a deletion.
    pub value: Option<Vec<u8>>,
}

/// The keys of the settings at one revision.
#[derive(Clone, Debug)]
pub struct SettingKeys {
    pub(super) cluster_id: u64,
    pub(super) revision: i64,
    /// In the order of their revisions. The last change of each key is its present state.
    changes: Vec<Change>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The revision that the record's writer had read. If an old record is copied back, this is lower than in the newer
    /// records.
    pub(super) based_on: i64,
    #[serde(flatten)]
    pub(super) stored: Stored,
    /// The revision at which it was written.
    #[serde(skip)]
    written_at: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolved {
    pub stored: Stored,
    /// `None` if the cluster has none yet.
    pub record: Option<Record>,
}

impl Record {
    pub(super) fn encode(stored: &Stored, based_on: i64) -> Vec<u8> {
        let record = Record { based_on, stored: stored.clone(), written_at: 0 };
        serde_json::to_vec(&record).expect("numbers and strings can always be encoded")
    }

    /// Encodes the record for the file in which a member remembers it.
    pub fn to_file(&self, cluster_id: u64) -> Vec<u8> {
        serde_json::to_vec(&(cluster_id, self.written_at, self)).expect("numbers and strings can always be encoded")
    }

    /// `None` if the file is damaged, or of another cluster.
    pub fn from_file(file: &[u8], cluster_id: u64) -> Option<Record> {
        let (id, written_at, record): (u64, i64, Record) = serde_json::from_slice(file).ok()?;
        (id == cluster_id && record.is_valid()).then_some(Record { written_at, ..record })
    }

    /// The same settings, without the permission to remove living voters.
    pub fn without_shrinking(mut self) -> Record {
        self.stored.shrinks_from.clear();
        self
    }

    fn is_valid(&self) -> bool {
        self.stored.size.is_none_or(|size| (1..=SIZE_MAX).contains(&size))
    }

    pub(super) fn parse(value: &[u8]) -> Result<Record, String> {
        let record = serde_json::from_slice(value).ok().filter(Record::is_valid);
        record.ok_or_else(|| "only `etcdctl autopilot` and the leader write this key".to_owned())
    }
}

impl SettingKeys {
    /// `changes` has at least the last put of each key that exists, and as much history as is known.
    pub fn new(cluster_id: u64, revision: i64, mut changes: Vec<Change>) -> SettingKeys {
        changes.retain(|change| is_setting(&change.key));
        changes.sort_by_key(|change| change.revision);
        // A key without any change may have been deleted at a revision that is compacted.
        for key in KEYS.map(<[u8]>::to_vec).into_iter().chain([record_key(cluster_id)]) {
            if changes.iter().all(|change| change.key != key) {
                changes.push(Change { key, revision, value: None });
            }
        }
        SettingKeys { cluster_id, revision, changes }
    }

    /// Builds the keys from the response to a range over [`super::PREFIX`].
    pub fn of_range(cluster_id: u64, revision: i64, pairs: &[KeyValue]) -> SettingKeys {
        let put = |pair: &KeyValue| Change {
            key: pair.key.to_vec(),
            revision: pair.mod_revision,
            value: Some(pair.value.to_vec()),
        };
        SettingKeys::new(cluster_id, revision, pairs.iter().map(put).collect())
    }

    /// `remembered` is the record that an earlier call returned. It is used if the record was deleted and the deletion
    /// was compacted right away.
    pub fn resolve(&self, remembered: Option<&Record>) -> Result<Resolved, String> {
        let newest = |record: &Record| (record.based_on, Reverse(record.written_at));
        // A member may have ended before its database had the record. It will apply that entry again.
        let remembered = remembered.filter(|record| record.written_at <= self.revision);
        match self.own_records().chain(remembered.cloned()).max_by_key(newest) {
            Some(record) => Ok(Resolved { stored: self.after(&record), record: Some(record) }),
            None => Ok(Resolved { stored: self.without_record()?, record: None }),
        }
    }

    fn own_records(&self) -> impl Iterator<Item = Record> {
        let key = record_key(self.cluster_id);
        self.changes.iter().filter(move |change| change.key == key).filter_map(|change| {
            let record = Record::parse(change.value.as_ref()?).ok()?;
            // Otherwise the record comes from later revisions that a restore has discarded.
            (record.based_on < change.revision).then_some(Record { written_at: change.revision, ..record })
        })
    }

    fn after(&self, record: &Record) -> Stored {
        let later = || self.changes.iter().filter(|change| change.revision > record.written_at);
        let is_disturbance = |change: &&Change| match &change.key[..] {
            SIZE | PAUSED => false,
            ID | TOKEN => change.value.is_some() || record.stored.token.is_some(),
            _ => true,
        };
        let disturbed_at = later().find(is_disturbance).map_or(i64::MAX, |change| change.revision);
        let mut stored = record.stored.clone();
        for change in later().filter(|change| change.revision < disturbed_at && !record.stored.has_received_copy) {
            // Members of etcd let invalid values through. They change nothing, and are overwritten.
            let _invalid = stored.set(&change.key, change.value.as_deref());
        }
        stored.has_received_copy |= later().filter(is_disturbance).any(|change| change.value.is_some());
        stored
    }

    /// The settings of a cluster that an earlier release has led, or that was restored from a snapshot.
    fn without_record(&self) -> Result<Stored, String> {
        let mut stored = Stored::default();
        for key in [SIZE, PAUSED] {
            let invalid = |why| format!("the key {} is invalid: {why}", gotext::quote_bytes(key));
            stored.set(key, self.value(key)).map_err(invalid)?;
        }
        let mut foreign = self.foreign_records().filter_map(|key| Record::parse(self.value(key)?).ok());
        stored.is_paused &= !foreign.any(|record| record.stored.is_paused);
        let token = self.value(TOKEN).filter(|_| !self.has_foreign_id());
        stored.token = token.map(|token| String::from_utf8_lossy(token).trim().to_owned());
        Ok(stored)
    }

    pub(super) fn value(&self, key: &[u8]) -> Option<&[u8]> {
        self.changes.iter().rfind(|change| change.key == key)?.value.as_deref()
    }

    pub(super) fn has_foreign_id(&self) -> bool {
        self.value(ID).is_some_and(|id| parse_id(id) != Ok(self.cluster_id))
    }

    /// The keys of the records of other clusters.
    pub(super) fn foreign_records(&self) -> impl Iterator<Item = &[u8]> {
        let own = record_key(self.cluster_id);
        let keys = self.changes.iter().map(|change| &change.key[..]);
        keys.filter(move |key| key.starts_with(RECORDS) && *key != own && self.value(key).is_some())
    }
}
