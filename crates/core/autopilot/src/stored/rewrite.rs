//! The transaction that writes the settings, and the rule for when the leader proposes it.

use std::collections::BTreeMap;

use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};

use super::{
    ID, PAUSED, PREFIX, PREFIX_END, Record, Resolved, SIZE, SettingKeys, Stored, TOKEN, is_setting, record_key,
};

/// A transaction must stay below `--max-txn-ops`. The next one deletes further records.
const FOREIGN_RECORDS_MAX: usize = 8;

/// The leader's flags, which it stores as settings if the cluster has none.
#[derive(Clone, Debug, Default)]
pub struct LeaderFlags {
    pub has_autopilot: bool,
    /// `--cluster-size`
    pub size: Option<usize>,
    pub token: String,
    /// Whether it has `--join` and a token other than the default, so that the token is meant to keep others out.
    pub joins_with_token: bool,
}

impl SettingKeys {
    /// The transaction that the leader proposes to make the keys match the settings in effect; `None` if they already
    /// match. If the cluster has no record and the leader lacks these flags, no keys are written.
    pub fn repair(&self, resolved: &Resolved, flags: &LeaderFlags, voters: usize) -> Option<TxnRequest> {
        let is_new = resolved.record.is_none();
        if is_new && !flags.has_autopilot && flags.size.is_none() {
            return None;
        }
        let mut stored = resolved.stored.clone();
        let is_restored = is_new && (self.has_foreign_id() || self.foreign_records().next().is_some());
        // Neither a member's flag nor a size restored from another cluster may reduce the number of voters.
        if stored.size.is_none() || is_restored {
            stored.size = stored.size.max(flags.size).map(|size| size.max(voters));
        }
        let had_token = self.has_foreign_id() && !stored.has_received_copy;
        if stored.token.is_none() && (flags.size.is_some() || flags.joins_with_token || had_token) {
            stored.token = Some(flags.token.trim().to_owned());
        }
        if stored.size.is_none_or(|size| voters <= size) {
            stored.shrinks_from.clear();
        }
        self.rewrite(resolved, &stored)
    }

    /// The transaction that puts these settings into effect; `None` if nothing has to change. It fails if a key has been
    /// written since this revision.
    pub fn rewrite(&self, resolved: &Resolved, stored: &Stored) -> Option<TxnRequest> {
        let mut writes = self.differences(stored);
        if writes.is_empty() && self.shows(resolved, stored) {
            return None;
        }
        writes.insert(record_key(self.cluster_id), Some(Record::encode(stored, self.revision)));
        let is_unchanged = Compare {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            result: CompareResult::Less as i32,
            target: CompareTarget::Mod as i32,
            target_union: Some(TargetUnion::ModRevision(self.revision + 1)),
        };
        // That comparison does not see a key that has been deleted since.
        let existing = [SIZE, PAUSED].into_iter().filter(|key| self.value(key).is_some());
        let compare = [is_unchanged].into_iter().chain(existing.map(exists)).collect();
        Some(TxnRequest { compare, success: writes.into_iter().map(operation).collect(), failure: Vec::new() })
    }

    /// Whether the record's key holds the record in effect, and that record has these settings.
    fn shows(&self, resolved: &Resolved, stored: &Stored) -> bool {
        let present = self.value(&record_key(self.cluster_id)).and_then(|value| Record::parse(value).ok());
        let pair = present.as_ref().zip(resolved.record.as_ref());
        pair.is_some_and(|(present, record)| present.based_on == record.based_on && present.stored == *stored)
    }

    /// The keys other than the record that need another value, or none.
    fn differences(&self, stored: &Stored) -> BTreeMap<Vec<u8>, Option<Vec<u8>>> {
        let mut wanted = vec![
            (SIZE, stored.size.map(|size| size.to_string())),
            (PAUSED, stored.is_paused.then(|| "true".to_owned())),
        ];
        // In a restored cluster these stay until its leader has stored a token of its own.
        if stored.token.is_some() || stored.has_received_copy {
            wanted.push((TOKEN, stored.token.clone()));
            wanted.push((ID, stored.token.as_ref().map(|_| format!("{:x}", self.cluster_id))));
        }
        wanted.extend(self.foreign_records().take(FOREIGN_RECORDS_MAX).map(|key| (key, None)));
        wanted.retain(|(key, value)| self.value(key) != value.as_ref().map(String::as_bytes));
        wanted.into_iter().map(|(key, value)| (key.to_vec(), value.map(String::into_bytes))).collect()
    }
}

/// Whether this is a transaction of [`SettingKeys::rewrite`] for this cluster: it writes the record, and only settings.
pub fn is_rewrite(txn: &TxnRequest, cluster_id: u64) -> bool {
    let changes_setting = |op: &RequestOp| match &op.request {
        Some(Request::RequestPut(put)) => is_setting(&put.key),
        Some(Request::RequestDeleteRange(delete)) => is_setting(&delete.key) && delete.range_end.is_empty(),
        Some(Request::RequestRange(_) | Request::RequestTxn(_)) | None => false,
    };
    let writes_record =
        |op: &RequestOp| matches!(&op.request, Some(Request::RequestPut(put)) if put.key == record_key(cluster_id));
    txn.failure.is_empty() && txn.success.iter().all(changes_setting) && txn.success.iter().any(writes_record)
}

fn exists(key: &'static [u8]) -> Compare {
    Compare {
        key: key.into(),
        result: CompareResult::Greater as i32,
        target: CompareTarget::Version as i32,
        target_union: Some(TargetUnion::Version(0)),
        ..Compare::default()
    }
}

fn operation((key, value): (Vec<u8>, Option<Vec<u8>>)) -> RequestOp {
    let key = key.into();
    let request = match value {
        Some(value) => Request::RequestPut(PutRequest { key, value: value.into(), ..PutRequest::default() }),
        None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..DeleteRangeRequest::default() }),
    };
    RequestOp { request: Some(request) }
}
