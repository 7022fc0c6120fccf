//! Finds the settings in effect.
//!
//! They come from this cluster's newest record: the one in its key, or the one that the member remembers. A write to
//! any other key of the settings has no effect, and the leader undoes it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proto::mvccpb::KeyValue;
use serde::{Deserialize, Serialize};

use super::{ID, PAUSED, RECORDS, SIZE, SIZE_MAX, Stored, TOKEN, is_setting, parse_id, record_key};

/// The keys of the settings at one revision.
#[derive(Clone, Debug)]
pub struct SettingKeys {
    pub(super) cluster_id: u64,
    pub(super) revision: i64,
    pairs: BTreeMap<Vec<u8>, KeyValue>,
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

    /// The revision at which it was written.
    pub fn written_at(&self) -> i64 {
        self.written_at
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
    /// `pairs` are the keys that exist under [`super::PREFIX`].
    pub fn of_range(cluster_id: u64, revision: i64, pairs: &[KeyValue]) -> SettingKeys {
        let settings = pairs.iter().filter(|pair| is_setting(&pair.key));
        SettingKeys { cluster_id, revision, pairs: settings.map(|pair| (pair.key.to_vec(), pair.clone())).collect() }
    }

    /// `remembered` is the record that an earlier call returned. It is used if the record was deleted, or overwritten
    /// with an older one.
    pub fn resolve(&self, remembered: Option<&Record>) -> Result<Resolved, String> {
        let present = self.own_record();
        // A member may have ended before its database had the record. It will apply that entry again.
        let remembered = remembered.filter(|record| record.written_at <= self.revision).cloned();
        // If the key has changed, the member may have missed a record in which the operator withdrew a request to shrink.
        let is_unchanged = |record: &Record| present.as_ref().is_some_and(|it| it.written_at == record.written_at);
        let remembered =
            remembered.map(|record| if is_unchanged(&record) { record } else { record.without_shrinking() });
        let newest = |record: &Record| (record.based_on, Reverse(record.written_at));
        let Some(record) = present.into_iter().chain(remembered).max_by_key(newest) else {
            return Ok(Resolved { stored: self.without_record()?, record: None });
        };
        let mut stored = record.stored.clone();
        stored.has_received_copy |= self.shows_copy_after(record.written_at);
        Ok(Resolved { stored, record: Some(record) })
    }

    fn own_record(&self) -> Option<Record> {
        let pair = self.pairs.get(&record_key(self.cluster_id))?;
        let record = Record::parse(&pair.value).ok()?;
        // Otherwise the record comes from later revisions that a restore has discarded.
        (record.based_on < pair.mod_revision).then_some(Record { written_at: pair.mod_revision, ..record })
    }

    /// Only a copy writes an ID, a token or a record without making that the cluster's newest record.
    fn shows_copy_after(&self, revision: i64) -> bool {
        self.pairs.values().any(|pair| pair.mod_revision > revision && pair.key != SIZE && pair.key != PAUSED)
    }

    /// The settings of a cluster that has no record yet, because it was restored or its data is from release 0.1.0.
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
        self.pairs.get(key).map(|pair| &pair.value[..])
    }

    pub(super) fn has_foreign_id(&self) -> bool {
        self.value(ID).is_some_and(|id| parse_id(id) != Ok(self.cluster_id))
    }

    /// The keys of the records of other clusters.
    pub(super) fn foreign_records(&self) -> impl Iterator<Item = &[u8]> {
        let own = record_key(self.cluster_id);
        self.pairs.keys().map(Vec::as_slice).filter(move |key| key.starts_with(RECORDS) && *key != own)
    }
}
