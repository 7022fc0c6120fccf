//! Reads the cluster's settings from a member's own state.

use autopilot::stored::{self, Change, Record, Resolved, SettingKeys};
use mvcc::Image;

/// The leader undoes a copy or a deletion within a second, so older changes don't matter.
const CHANGES_PER_KEY_MAX: usize = 16;
/// The most records of other clusters that are read. A real copy of another cluster's keys never contains more.
const FOREIGN_RECORDS_MAX: usize = 64;

/// Each member keeps one and reads it often, so that it knows the settings if it leads after their keys were deleted and
/// compacted.
#[derive(Debug)]
pub struct SettingsReader {
    cluster_id: u64,
    remembered: Option<Record>,
    /// True until the first read, if the member has no settings file. If its keys have a record all the same, they come
    /// from a snapshot, which may have been restored with the old IDs. The operator may have withdrawn a request in it
    /// since.
    may_be_restored: bool,
}

impl SettingsReader {
    pub fn new(cluster_id: u64) -> SettingsReader {
        SettingsReader { cluster_id, remembered: None, may_be_restored: false }
    }

    /// Continues with what [`SettingsReader::to_file`] has returned before a restart.
    pub fn from_file(cluster_id: u64, file: &[u8]) -> SettingsReader {
        let remembered = Record::from_file(file, cluster_id);
        SettingsReader { cluster_id, may_be_restored: remembered.is_none(), remembered }
    }

    /// Encodes what the reader remembers. During a NOSPACE alarm, deleted keys can't be rewritten, so the member may
    /// restart while they are still missing.
    pub fn to_file(&self) -> Option<Vec<u8>> {
        self.remembered.as_ref().map(|record| record.to_file(self.cluster_id))
    }

    /// `keys` must not be older than in an earlier call.
    pub fn read(&mut self, keys: &Image) -> Result<(SettingKeys, Resolved), String> {
        let changes = self.changes(keys).map_err(|error| error.to_string())?;
        let settings = SettingKeys::new(self.cluster_id, keys.revision(), changes);
        if std::mem::take(&mut self.may_be_restored) {
            self.remembered = settings.resolve(None)?.record.map(Record::without_shrinking);
        }
        let resolved = settings.resolve(self.remembered.as_ref())?;
        self.remembered.clone_from(&resolved.record);
        Ok((settings, resolved))
    }

    fn changes(&self, keys: &Image) -> Result<Vec<Change>, mvcc::Error> {
        let own = stored::record_key(self.cluster_id);
        let records = keys.keys(stored::RECORDS, stored::RECORDS_END).map(|(key, _)| key);
        let foreign = records.filter(|key| *key != own).take(FOREIGN_RECORDS_MAX);
        let mut changes = Vec::new();
        for key in foreign.chain(stored::KEYS).chain([&own[..]]) {
            for change in keys.changes(key, keys.revision()).take(CHANGES_PER_KEY_MAX) {
                // The oldest change can only be read at the compacted revision.
                let readable_at = change.revision.max(keys.compact_revision());
                let value = keys.get_kv(key, readable_at)?.map(|pair| pair.value.to_vec());
                changes.push(Change { key: key.to_vec(), revision: change.revision, value });
            }
        }
        Ok(changes)
    }
}
