//! Opens a state: loads the tables from their buckets and the v2 tree from the snapshot, and selects the membership
//! source.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use mvcc::{Bucket, EntryId, Image, MetaKey, Options, Store};
use prost::Message;
use proto::raftpb::ConfState;
use proto::{authpb, etcdserverpb as pb, leasepb};

use crate::alarm::Alarms;
use crate::apply::v2;
use crate::auth::AuthStore;
use crate::error::{Error, Result};
use crate::lease::{Lease, LeaseTable};
use crate::members::{Member, Membership, MembershipSource, parse_id};
use crate::options::StateOptions;
use crate::reader::{PublishedState, StateReader};
use crate::state::State;
use crate::tables::{ApplyConfig, Tables};
use crate::versions::{self, Downgrade, Version, Versions};

/// What a state is opened for. The steps of taking over a received snapshot are logged, as etcd does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenReason {
    Start,
    Snapshot,
}

impl OpenReason {
    fn restore<T>(self, what: &str, restore: impl FnOnce() -> Result<T>) -> Result<T> {
        if self == OpenReason::Start {
            return restore();
        }
        tracing::info!("restoring {what}");
        let restored = restore()?;
        tracing::info!("restored {what}");
        Ok(restored)
    }
}

pub(crate) fn open(options: StateOptions, reason: OpenReason) -> Result<State> {
    let store_options = Options {
        cache_bytes: options.cache_bytes,
        overlay_bytes_max: options.unwritten_bytes_max,
        write_term: options.compat_version >= Version::V3_5,
        is_durable: reason == OpenReason::Snapshot,
        checksums_path: options.checksums_path.clone(),
        index_path: options.index_path.clone(),
        index_changes_min: options.index_changes_min,
        ..Options::default()
    };
    if reason == OpenReason::Snapshot {
        tracing::info!("restoring mvcc store");
    }
    let store = Store::open(options.disk.clone(), &options.db_path, store_options)?;
    if reason == OpenReason::Snapshot {
        tracing::info!("applySnapshot: opened snapshot backend");
        tracing::info!("consistent-index" = store.image().applied().index, "restored mvcc store");
    }
    on_store(store, &options, reason)
}

pub(crate) fn on_store(mut store: Store, options: &StateOptions, reason: OpenReason) -> Result<State> {
    let config = ApplyConfig::of(options);
    let snapshot_index = options.v2_snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
    let mut tables = load(&mut store, options, reason)?;
    if reason == OpenReason::Snapshot {
        versions::check_own(tables.versions.cluster, config.release)?;
        versions::check_received_storage(&tables.versions, config.release)?;
    } else {
        versions::check_storage(tables.versions.storage, config.release)?;
        versions::check_own(tables.versions.cluster, config.release)?;
    }
    // 3.4 stores no term. Until the next entry, the state has to report the snapshot's.
    let term = options.v2_snapshot.as_ref().map_or(0, |snapshot| snapshot.term);
    let applied = EntryId { term, index: snapshot_index };
    store.publish();
    let published = tables.snapshot(applied);
    let reader = StateReader::new(PublishedState {
        kv: store.reader().view(),
        tables: published.clone(),
        release: config.release,
    });
    Ok(State {
        store,
        tables,
        config,
        applied,
        reader,
        published,
        digests: Default::default(),
        counts_spare_pages: false,
    })
}

fn load(store: &mut Store, options: &StateOptions, reason: OpenReason) -> Result<Tables> {
    let attachments = store.take_lease_attachments();
    let image = store.image();
    let consistent = image.applied().index;
    let stored = reason.restore("cluster configuration", || StoredCluster::read(image))?;
    let storage = storage_version(image)?;
    let (snapshot_index, json) = match &options.v2_snapshot {
        Some(snapshot) => (snapshot.index, snapshot.json.clone()),
        None => (0, Bytes::new()),
    };
    let tree = v2::load_tree(&json)?;
    // A snapshot without a tree, which only 3.7 may write, cannot be the source.
    let has_tree = snapshot_index == 0 || !json.is_empty();
    let needs_buckets = options.has_lost_entries && storage.version.is_some();
    let by_tree =
        !storage.is_explicit && has_tree && !(needs_buckets && is_confirmed(image, &stored.members, options)?);
    let (source, members, cluster) = if by_tree {
        let mut members = tree.view().membership()?;
        // The tree does not contain the names in founding entries; the buckets of a member that applied them do.
        for member in stored.members.iter() {
            if members.get(member.id).is_some_and(|in_tree| !in_tree.is_started()) {
                members.set_attributes(member.id, member.attributes());
            }
        }
        (
            MembershipSource::Tree { index: snapshot_index, stored: stored.members },
            members,
            tree.view().cluster_version()?,
        )
    } else {
        // A tree without a valid membership is not the source. It starts empty and is corrected after it has caught
        // up.
        let behind = (consistent > snapshot_index).then(|| tree.view().membership().unwrap_or_default());
        (MembershipSource::Buckets { index: consistent, behind }, stored.members, stored.cluster)
    };
    let conf = if by_tree {
        options.snapshot_conf_state.clone().filter(|_| snapshot_index > 0)
    } else {
        stored_conf_state(image)?.filter(|conf| has_members(conf, &members))
    };
    let mut tables = Tables {
        leases: reason.restore("lease store", || leases(image, attachments))?,
        alarms: Arc::new(reason.restore("alarm store", || alarms(image))?),
        auth: Arc::new(reason.restore("auth store", || auth(image))?),
        conf: conf.unwrap_or_else(|| members.conf_state()),
        members: Arc::new(members),
        versions: Versions { cluster, downgrade: stored.downgrade, storage: storage.version },
        pending_downgrade: None,
        tree,
        source,
        buckets_stale: by_tree,
        hashes: Default::default(),
        admitted_learner_index: 0,
    };
    if !by_tree && consistent <= snapshot_index {
        v2::follow(&mut tables.tree, &tables.members, tables.versions.cluster);
    }
    Ok(tables)
}

/// Raft's configuration when the last conf change was applied; releases before 3.5 do not store it. It takes
/// precedence over the members' own learner flags, which an update in 3.4 may have cleared.
fn stored_conf_state(image: &Image) -> Result<Option<ConfState>> {
    #[derive(serde::Deserialize)]
    struct ConfStateJson {
        #[serde(default)]
        voters: Vec<u64>,
        #[serde(default)]
        learners: Vec<u64>,
    }
    let Some(json) = image.get(Bucket::Meta, MetaKey::ConfState.bytes())? else { return Ok(None) };
    let ConfStateJson { mut voters, mut learners } =
        serde_json::from_slice(&json).map_err(|e| corrupt(Bucket::Meta, e))?;
    // 3.7 writes them in any order after a restart.
    voters.sort_unstable();
    learners.sort_unstable();
    Ok(Some(ConfState { voters, learners, ..ConfState::default() }))
}

/// Whether raft's last known configuration has these voters and learners. etcd 3.5 may have left removed members in the
/// buckets, and promoted ones as learners.
fn is_confirmed(image: &Image, members: &Membership, options: &StateOptions) -> Result<bool> {
    // A restore may leave the configuration of the old cluster.
    let is_own = |conf: &ConfState| conf.voters.iter().chain(&conf.learners).any(|id| *id == options.member_id);
    let conf = stored_conf_state(image)?.filter(is_own).or_else(|| options.snapshot_conf_state.clone());
    let has_role = |conf: &ConfState, member: &Member| conf.learners.contains(&member.id) == member.is_learner;
    Ok(conf.is_some_and(|conf| has_members(&conf, members) && members.iter().all(|member| has_role(&conf, member))))
}

/// Whether a configuration contains exactly these members.
fn has_members(conf: &ConfState, members: &Membership) -> bool {
    let ids: BTreeSet<u64> = conf.voters.iter().chain(&conf.learners).copied().collect();
    ids.into_iter().eq(members.iter().map(|member| member.id))
}

/// The cluster state in the buckets.
struct StoredCluster {
    members: Membership,
    cluster: Option<Version>,
    downgrade: Downgrade,
}

impl StoredCluster {
    fn read(image: &Image) -> Result<StoredCluster> {
        let mut members = Vec::new();
        for pair in image.scan(Bucket::Members, b"", None) {
            let (_, json) = pair?;
            members.push(Member::from_json(&json).map_err(|e| corrupt(Bucket::Members, e))?);
        }
        let mut removed = BTreeSet::new();
        for pair in image.scan(Bucket::MembersRemoved, b"", None) {
            let (key, _) = pair?;
            let id = std::str::from_utf8(&key).ok().and_then(parse_id);
            removed.insert(id.ok_or_else(|| corrupt(Bucket::MembersRemoved, format!("{key:?} is no member id")))?);
        }
        let cluster = match text(image, Bucket::Cluster, Bucket::CLUSTER_VERSION)? {
            Some(text) => Some(text.parse().map_err(|e| corrupt(Bucket::Cluster, e))?),
            None => None,
        };
        let downgrade = match image.get(Bucket::Cluster, Bucket::DOWNGRADE)? {
            Some(json) => Downgrade::from_json(&json).map_err(|e| corrupt(Bucket::Cluster, e))?,
            None => Downgrade::default(),
        };
        Ok(StoredCluster { members: Membership::new(members, removed), cluster, downgrade })
    }
}

/// The schema version of the file, and whether the file states it explicitly.
struct StorageVersion {
    version: Option<Version>,
    is_explicit: bool,
}

fn storage_version(image: &Image) -> Result<StorageVersion> {
    if let Some(text) = text(image, Bucket::Meta, MetaKey::StorageVersion.bytes())? {
        let version = text.parse().map_err(|e| corrupt(Bucket::Meta, e))?;
        return Ok(StorageVersion { version: Some(version), is_explicit: true });
    }
    let version = (image.applied().term != 0).then_some(Version::V3_5);
    Ok(StorageVersion { version, is_explicit: false })
}

fn text(image: &Image, bucket: Bucket, key: &[u8]) -> Result<Option<String>> {
    let value = image.get(bucket, key)?;
    value.map(|v| String::from_utf8(v.to_vec()).map_err(|e| corrupt(bucket, e))).transpose()
}

fn leases(image: &Image, attachments: Vec<(Bytes, i64)>) -> Result<LeaseTable> {
    let mut table = LeaseTable::default();
    for pair in image.scan(Bucket::Lease, b"", None) {
        let (_, value) = pair?;
        let stored = leasepb::Lease::decode(value).map_err(|e| corrupt(Bucket::Lease, e))?;
        table.insert(Lease::from_proto(stored));
    }
    for (key, id) in attachments {
        // The lease of a key may no longer exist; the key is then attached to none.
        table.attach(&key, id);
    }
    Ok(table)
}

fn alarms(image: &Image) -> Result<Alarms> {
    let mut alarms = Alarms::default();
    for pair in image.scan(Bucket::Alarm, b"", None) {
        let (key, _) = pair?;
        alarms.raise(pb::AlarmMember::decode(key).map_err(|e| corrupt(Bucket::Alarm, e))?);
    }
    Ok(alarms)
}

fn auth(image: &Image) -> Result<AuthStore> {
    let enabled = image.get(Bucket::Auth, Bucket::AUTH_ENABLED)?.is_some_and(|v| v.as_ref() == [1]);
    let revision = match image.get(Bucket::Auth, Bucket::AUTH_REVISION)? {
        Some(value) => {
            let bytes = value.as_ref().try_into().map_err(|e| corrupt(Bucket::Auth, e))?;
            u64::from_be_bytes(bytes)
        }
        None => 0,
    };
    let users = decode_all::<authpb::User>(image, Bucket::AuthUsers)?;
    let roles = decode_all::<authpb::Role>(image, Bucket::AuthRoles)?;
    Ok(AuthStore::load(enabled, revision, users, roles))
}

fn decode_all<M: Message + Default>(image: &Image, bucket: Bucket) -> Result<Vec<M>> {
    let pairs = image.scan(bucket, b"", None);
    pairs.map(|pair| M::decode(pair?.1).map_err(|e| corrupt(bucket, e))).collect()
}

pub(crate) fn corrupt(bucket: Bucket, what: impl ToString) -> Error {
    Error::Corrupt { bucket: bucket.name(), what: what.to_string() }
}
