//! The expected state: a plain map with its history, leases and members, to which the committed entries are applied in
//! order.

mod members;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, Compare, DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, TxnRequest,
    V2Request, alarm_request::AlarmAction, compare, request_op,
};
use proto::raftpb::{ConfChange, Entry, EntryType};

use crate::event_counts::{EventCounts, EventKind};

pub use self::members::{Members, MembershipEvent, member_line};

/// The clients propose a TTL as it is, like members of etcd.
const LEASE_TTL_SECS_MIN: i64 = 2;

/// The value of a key at some revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub revision: i64,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
    pub create: i64,
    pub version: i64,
    pub lease: i64,
}

/// A change as received by watchers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: i64,
    pub key: Bytes,
    pub value: Option<Bytes>,
    /// The previous value of the key.
    pub previous: Option<Bytes>,
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelLease {
    pub ttl_secs: i64,
    keys: BTreeSet<Bytes>,
}

/// The effect of an entry on a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEvent {
    Granted {
        id: i64,
        ttl_secs: i64,
    },
    /// Contains the id of the request.
    Revoked {
        id: i64,
        request: u64,
    },
}

/// The reference store.
#[derive(Clone, Debug)]
pub struct Model {
    pub index: u64,
    pub revision: i64,
    pub compacted: i64,
    keys: BTreeMap<Bytes, Vec<Version>>,
    pub leases: BTreeMap<i64, ModelLease>,
    pub members: Members,
    /// The effects of the last entry on leases.
    lease_events: Vec<LeaseEvent>,
    pub changes: Vec<Change>,
    /// Active alarms by type and member.
    pub alarms: BTreeSet<(i32, u64)>,
    /// Whether a CORRUPT alarm was active before or after the last entry.
    pub was_corrupt: bool,
    /// The last simulated time at which a CORRUPT alarm was active.
    pub corrupt_until: Duration,
    /// The expiration times of v2 keys by path, in nanoseconds since 1970.
    pub v2_expirations: BTreeMap<String, i64>,
    /// The events caused by entries.
    pub seen: EventCounts,
    /// The number of changes by the current entry.
    sub: usize,
}

impl Model {
    /// The maximum number of learners is a setting that all members share.
    pub fn new(learners_max: usize) -> Self {
        Self {
            index: 0,
            revision: 1,
            compacted: -1,
            keys: BTreeMap::new(),
            leases: BTreeMap::new(),
            members: Members::new(learners_max),
            lease_events: Vec::new(),
            changes: Vec::new(),
            alarms: BTreeSet::new(),
            was_corrupt: false,
            corrupt_until: Duration::ZERO,
            v2_expirations: BTreeMap::new(),
            seen: EventCounts::default(),
            sub: 0,
        }
    }
}

/// Whether a key is in a range with etcd's rules for `range_end`.
pub fn in_range(key: &[u8], from: &[u8], range_end: &[u8]) -> bool {
    match range_end {
        [] => key == from,
        [0] => key >= from,
        end => key >= from && key < end,
    }
}

impl Model {
    /// Applies the next committed entry.
    pub fn apply(&mut self, entry: &Entry) {
        assert_eq!(entry.index, self.index + 1, "the model must receive every entry in order");
        self.index = entry.index;
        self.was_corrupt = self.is_on(AlarmType::Corrupt);
        if entry.entry_type == EntryType::EntryConfChange as i32 {
            let change = <ConfChange as prost::Message>::decode(entry.data.clone()).expect("a conf change");
            return self.members.apply(entry.index, &change);
        }
        if entry.data.is_empty() {
            return;
        }
        // v3 requests have no field 2
        let old = <V2Request as prost::Message>::decode(entry.data.clone());
        if let Some(old) = old.ok().filter(|old| !old.method.is_empty()) {
            return self.v2(old);
        }
        let request = <InternalRaftRequest as prost::Message>::decode(entry.data.clone());
        let request = request.expect("a request of either form");
        self.sub = 0;
        let id = request.header.as_ref().map_or(0, |header| header.id);
        match request.alarm {
            Some(alarm) => self.alarm(&alarm),
            None if self.is_stopped(&request) => return,
            None => self.request(id, request),
        }
        if self.sub > 0 {
            self.revision += 1;
        }
    }

    /// The lease events since the last call.
    pub fn take_lease_events(&mut self) -> Vec<LeaseEvent> {
        std::mem::take(&mut self.lease_events)
    }

    pub fn is_on(&self, alarm: AlarmType) -> bool {
        self.alarms.iter().any(|(kind, _)| *kind == alarm as i32)
    }

    fn alarm(&mut self, request: &AlarmRequest) {
        let alarm = (request.alarm, request.member_id);
        if request.action == AlarmAction::Activate as i32 {
            let is_new = self.alarms.insert(alarm);
            let no_space = request.alarm == AlarmType::Nospace as i32;
            self.seen.add(if no_space { EventKind::NoSpaceAlarm } else { EventKind::CorruptAlarm }, u64::from(is_new));
        } else if request.action == AlarmAction::Deactivate as i32 {
            self.seen.add(EventKind::AlarmDisarmed, u64::from(self.alarms.remove(&alarm)));
        }
        self.was_corrupt |= self.is_on(AlarmType::Corrupt);
    }

    /// Active alarms stop requests: CORRUPT all that read or change keys and leases, NOSPACE those that need space.
    fn is_stopped(&self, r: &InternalRaftRequest) -> bool {
        let takes_space = r.put.is_some() || r.txn.is_some() || r.lease_grant.is_some();
        let frees_space = r.delete_range.is_some() || r.compaction.is_some() || r.lease_revoke.is_some();
        let corrupt = self.is_on(AlarmType::Corrupt) && (takes_space || frees_space);
        corrupt || (self.is_on(AlarmType::Nospace) && takes_space)
    }

    fn version_set(&mut self, text: &str) {
        let version = text.parse().ok();
        if let (Some(from), Some(to)) = (self.members.version, version) {
            let kind = if to < from { EventKind::ClusterVersionDown } else { EventKind::ClusterVersionUp };
            self.seen.add(kind, u64::from(from != to));
        }
        self.members.version = version;
    }

    fn request(&mut self, id: u64, request: InternalRaftRequest) {
        if let Some(put) = request.put {
            self.put(&put);
        } else if let Some(delete) = request.delete_range {
            self.delete(&delete);
        } else if let Some(txn) = request.txn {
            self.txn(&txn);
        } else if let Some(compaction) = request.compaction {
            if compaction.revision > self.compacted && compaction.revision <= self.revision {
                self.compacted = compaction.revision;
            }
        } else if let Some(grant) = request.lease_grant {
            let ttl_secs = grant.ttl.max(LEASE_TTL_SECS_MIN);
            if let std::collections::btree_map::Entry::Vacant(place) = self.leases.entry(grant.id) {
                place.insert(ModelLease { ttl_secs, keys: BTreeSet::new() });
                self.lease_events.push(LeaseEvent::Granted { id: grant.id, ttl_secs });
            }
        } else if let Some(set) = request.cluster_version_set {
            self.version_set(&set.ver);
        } else if let Some(downgrade) = request.downgrade_info_set {
            self.seen.one(if downgrade.enabled { EventKind::DowngradeEnabled } else { EventKind::DowngradeEnded });
        } else if request.lease_checkpoint.is_some() {
            self.seen.one(EventKind::LeaseCheckpoint);
        } else if let Some(revoke) = request.lease_revoke {
            let Some(lease) = self.leases.remove(&revoke.id) else { return };
            lease.keys.into_iter().for_each(|key| self.write(key, None, 0));
            self.lease_events.push(LeaseEvent::Revoked { id: revoke.id, request: id });
        }
    }

    /// v2 requests: members, version, and keys with or without a TTL.
    fn v2(&mut self, request: V2Request) {
        if request.path == "/0/version" {
            return self.version_set(&request.val);
        }
        match request.method.as_str() {
            "SYNC" => {
                let previous = self.v2_expirations.len();
                self.v2_expirations.retain(|_, end| *end > request.time);
                self.seen.one(EventKind::SyncV2);
                self.seen.add(EventKind::V2Expiry, (previous - self.v2_expirations.len()) as u64);
            }
            "PUT" if request.path.starts_with("/1/") => {
                self.seen.one(EventKind::V2Write);
                match request.expiration {
                    0 => self.v2_expirations.remove(&request.path),
                    end => self.v2_expirations.insert(request.path, end),
                };
            }
            _ => {}
        }
    }

    fn put(&mut self, put: &PutRequest) {
        if put.lease != 0 && !self.leases.contains_key(&put.lease) {
            return;
        }
        self.write(put.key.clone(), Some(put.value.clone()), put.lease);
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) {
        let matching: Vec<Bytes> = self
            .keys
            .iter()
            .filter(|(key, versions)| {
                in_range(key, &delete.key, &delete.range_end) && versions.last().is_some_and(|v| v.value.is_some())
            })
            .map(|(key, _)| key.clone())
            .collect();
        matching.into_iter().for_each(|key| self.write(key, None, 0));
    }

    fn txn(&mut self, txn: &TxnRequest) {
        let holds = txn.compare.iter().all(|compare| self.holds(compare));
        for op in if holds { &txn.success } else { &txn.failure } {
            match &op.request {
                Some(request_op::Request::RequestPut(put)) => self.put(put),
                Some(request_op::Request::RequestDeleteRange(delete)) => self.delete(delete),
                Some(request_op::Request::RequestRange(_) | request_op::Request::RequestTxn(_)) | None => {}
            }
        }
    }

    /// The simulation only compares modification revisions for equality.
    fn holds(&self, compare: &Compare) -> bool {
        let found = self.keys.get(&compare.key).and_then(|versions| versions.last()).filter(|v| v.value.is_some());
        match compare.target_union {
            Some(compare::TargetUnion::ModRevision(wanted)) => found.map_or(0, |v| v.revision) == wanted,
            _ => false,
        }
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>, lease: i64) {
        let revision = self.revision + 1;
        let versions = self.keys.entry(key.clone()).or_default();
        let last = versions.last().filter(|v| v.value.is_some()).cloned();
        if let Some(attached) = last.as_ref().and_then(|v| self.leases.get_mut(&v.lease)) {
            attached.keys.remove(&key);
        }
        if value.is_some()
            && let Some(attached) = self.leases.get_mut(&lease)
        {
            attached.keys.insert(key.clone());
        }
        let create = last.as_ref().map_or(revision, |v| v.create);
        let version = last.as_ref().map_or(1, |v| v.version + 1);
        versions.push(Version { revision, value: value.clone(), create, version, lease });
        let previous = last.and_then(|v| v.value);
        self.changes.push(Change { revision, key, value, previous });
        self.sub += 1;
    }

    /// The keys of a range at a revision.
    pub fn range(&self, request: &RangeRequest, revision: i64) -> Vec<(Bytes, Version)> {
        let at = |versions: &Vec<Version>| versions.iter().rev().find(|v| v.revision <= revision).cloned();
        self.keys
            .iter()
            .filter(|(key, _)| in_range(key, &request.key, &request.range_end))
            .filter_map(|(key, versions)| Some((key.clone(), at(versions)?)))
            .filter(|(_, version)| version.value.is_some())
            .collect()
    }

    /// The modification revision of a key as of a revision; 0 if it does not exist.
    pub fn mod_revision(&self, key: &Bytes, revision: i64) -> i64 {
        let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        self.range(&request, revision).first().map_or(0, |(_, version)| version.revision)
    }

    /// The revision and the value of a key's last change up to a revision. A deletion has no value.
    pub fn last_change(&self, key: &Bytes, revision: i64) -> Option<(i64, Option<Bytes>)> {
        let version = self.keys.get(key)?.iter().rfind(|version| version.revision <= revision)?;
        Some((version.revision, version.value.clone()))
    }

    /// The changes from a revision on.
    pub fn changes_from(&self, revision: i64) -> &[Change] {
        &self.changes[self.changes.partition_point(|change| change.revision < revision)..]
    }
}
