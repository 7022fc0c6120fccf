//! Reads the cluster's settings from a member's own state.

use autopilot::stored::{self, Record, Resolved, SettingKeys};
use mvcc::Image;
use proto::mvccpb::KeyValue;

/// The most records of other clusters that are read. A real copy of another cluster's keys never contains more.
const FOREIGN_RECORDS_MAX: usize = 64;
/// The leader undoes a copy or a deletion within a second, so older versions of the record don't matter.
const RECORD_VERSIONS_MAX: usize = 16;

/// Each member keeps one and reads it often, so that it knows the settings if it leads after their keys were deleted.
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
        let pairs = self.pairs(keys).map_err(|error| error.to_string())?;
        let settings = SettingKeys::of_range(self.cluster_id, keys.revision(), &pairs);
        for version in self.unread_records(keys).map_err(|error| error.to_string())? {
            // It may be an old record that was copied back over one which withdrew a request to shrink.
            let may_hide_withdrawal = version.mod_revision <= keys.compact_revision();
            let then = SettingKeys::of_range(self.cluster_id, keys.revision(), &[version]);
            let record = then.resolve(self.remembered.as_ref())?.record;
            self.remembered = if may_hide_withdrawal { record.map(Record::without_shrinking) } else { record };
        }
        if std::mem::take(&mut self.may_be_restored) {
            self.remembered = self.remembered.take().map(Record::without_shrinking);
        }
        let resolved = settings.resolve(self.remembered.as_ref())?;
        self.remembered.clone_from(&resolved.record);
        Ok((settings, resolved))
    }

    /// The versions of the record that are newer than the remembered one, oldest first. A member that was down would otherwise miss
    /// a record that has been deleted or overwritten since. It could then undo a pause, or obey a request to shrink that was withdrawn.
    fn unread_records(&self, keys: &Image) -> Result<Vec<KeyValue>, mvcc::Error> {
        let key = stored::record_key(self.cluster_id);
        let read_up_to = self.remembered.as_ref().map_or(0, Record::written_at);
        let mut versions = Vec::new();
        for change in keys.changes(&key, keys.revision()).take(RECORD_VERSIONS_MAX) {
            if change.revision > read_up_to {
                // The oldest change can only be read at the compacted revision.
                versions.extend(keys.get_kv(&key, change.revision.max(keys.compact_revision()))?);
            }
        }
        versions.sort_by_key(|version| version.mod_revision);
        Ok(versions)
    }

    fn pairs(&self, keys: &Image) -> Result<Vec<KeyValue>, mvcc::Error> {
        let own = stored::record_key(self.cluster_id);
        let records = keys.keys(stored::RECORDS, stored::RECORDS_END).map(|(key, _)| key);
        let foreign = records.filter(|key| *key != own).take(FOREIGN_RECORDS_MAX);
        let names = foreign.chain(stored::KEYS).chain([&own[..]]);
        names.filter_map(|key| keys.get_kv(key, keys.revision()).transpose()).collect()
    }
}
