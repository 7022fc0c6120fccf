//! Makes the data of members differ. `oracle` checks what the rules promise then.
//!
//! One key, the *marker*, is written once and never used by clients. A fault changes or deletes it in the database of a
//! stopped member, and deletes the checksums. So all other checks still hold, and the marker tells which data a file has.

mod oracle;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use disk::{Disk, MemDisk};
use mvcc::{Bucket, Image, Revision};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestOp, request_op};
use proto::mvccpb::KeyValue;
use wal::layout;

pub use self::oracle::HostData;
use crate::client::Op;
use crate::event_counts::EventKind;
use crate::faults::damage::member_dir;
use crate::simulation::Simulation;

const MARKER: &str = "marker";
const MARKER_GUARD: &str = "marker-written";
const RIGHT_VALUE: &str = "right";

#[derive(Default)]
pub struct Differences {
    /// Known once a leader has applied the marker.
    marker: Option<KeyValue>,
    proposed_in_term: u64,
    pub is_injected: bool,
    /// Whether wrong data has been verified, because no voter had verified right data any more.
    is_wrong_verified: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Data {
    /// The database is older than the marker, or damaged.
    #[default]
    Unknown,
    Right,
    Wrong,
}

/// What a database file has.
#[derive(Default)]
struct Content {
    data: Data,
    revision: i64,
    is_verified: bool,
}

impl Differences {
    fn data_of(&self, image: &Image) -> Data {
        let Some(marker) = self.marker.as_ref().filter(|it| it.mod_revision <= image.revision()) else {
            return Data::Unknown;
        };
        match image.get_kv(MARKER.as_bytes(), 0) {
            Ok(found) if found.as_ref() == Some(marker) => Data::Right,
            Ok(_) => Data::Wrong,
            Err(_) => Data::Unknown,
        }
    }

    /// Reads a copy of the disk, since opening a database may write.
    fn content_of(&self, disk: &MemDisk, db: &Path, checksums: &Path) -> Content {
        let options = mvcc::Options { checksums_path: Some(checksums.to_owned()), ..mvcc::Options::default() };
        let Ok(store) = mvcc::Store::open(Arc::new(disk.fork(0)), db, options) else { return Content::default() };
        let image = store.image();
        Content { data: self.data_of(image), revision: image.revision(), is_verified: store.is_verified() }
    }
}

/// A deposed leader passes its proposal on, so several may be committed. Only the first must write the marker. A second key
/// decides that, because faults delete the marker.
fn marker_request() -> InternalRaftRequest {
    let mut request = Op::Swap { key: MARKER_GUARD.into(), value: RIGHT_VALUE.into(), seen: 0 }.request();
    let put = PutRequest { key: MARKER.into(), value: RIGHT_VALUE.into(), ..PutRequest::default() };
    let writes = &mut request.txn.as_mut().expect("a swap is a transaction").success;
    // `alter_database` expects the marker in the first record of its revision.
    writes.insert(0, RequestOp { request: Some(request_op::Request::RequestPut(put)) });
    request
}

impl Simulation {
    /// Each leader proposes the marker once, until one has it.
    pub fn write_marker(&mut self) {
        if self.options.differing_hosts == 0 || self.differences.marker.is_some() {
            return;
        }
        let Some(leader) = self.current_leader().filter(|it| !self.hosts[*it].is_paused(self.schedule.now())) else {
            return;
        };
        let Some(running) = &self.hosts[leader].running else { return };
        let state = running.booted.applier.state();
        let Ok(marker) = state.image().get_kv(MARKER.as_bytes(), 0) else { return };
        let term = running.booted.node.status().term;
        let is_due = marker.is_none() && state.applied().term == term && self.differences.proposed_in_term < term;
        self.differences.marker = marker;
        if is_due {
            self.differences.proposed_in_term = term;
            self.propose(leader, running.booted.ids.next(), marker_request());
        }
    }

    /// Alters the data of this member or of the leader, and perhaps of a second one in the same way.
    pub fn make_data_differ(&mut self, member: usize) {
        let first = self.current_leader().filter(|_| self.rng.permille(500)).unwrap_or(member);
        let second = self.rng.below_usize(self.hosts.len());
        let value = self.rng.permille(400).then(|| format!("wrong-{}", self.rng.below(2)));
        for victim in [first, second] {
            let right: Vec<usize> = self.members_with(Data::Right).collect();
            let has_room = self.members_with(Data::Wrong).count() < self.options.differing_hosts;
            // Damage to a database without checksums can't be detected.
            let is_spared = victim < self.options.damaged_hosts || self.hosts[victim].disk.is_cut();
            if has_room && !is_spared && right.len() > 1 && right.contains(&victim) {
                let downtime = Duration::from_millis(self.rng.between(5, 200));
                self.crash_for(victim, false, downtime);
                self.alter_database(victim, value.as_deref());
            }
        }
        // A member that has been away needs a snapshot, which may come from the wrong side.
        let right: Vec<usize> = self.members_with(Data::Right).filter(|it| self.hosts[*it].running.is_some()).collect();
        if !right.is_empty() && self.rng.permille(500) {
            let away = right[self.rng.below_usize(right.len())];
            let downtime = Duration::from_millis(self.rng.between(2000, 6000));
            self.crash_for(away, false, downtime);
        }
    }

    /// Gives the marker another value, or deletes its record. The receiver of a snapshot notices only the first.
    fn alter_database(&mut self, member: usize, value: Option<&str>) {
        let Some(marker) = self.differences.marker.clone() else { return };
        let dir = member_dir();
        let disk = self.hosts[member].disk.clone();
        let content = self.differences.content_of(&disk, &dir.db(), &dir.checksums());
        // The last record gives the database its revision.
        if content.data != Data::Right || content.revision == marker.mod_revision {
            return;
        }
        let alter = || -> Result<(), Box<dyn std::error::Error>> {
            let db = bolt::Db::open(Arc::new(disk.clone()), &dir.db(), bolt::Options::default())?;
            let mut tx = db.write()?;
            let bucket = Bucket::Key.name().as_bytes();
            let name = Revision::first_of(marker.mod_revision).to_bytes().to_vec().into();
            match value.map(|value| KeyValue { value: value.to_owned().into(), ..marker.clone() }) {
                Some(record) => tx.put(bucket, name, record.encode_to_vec().into())?,
                None => tx.delete(bucket, name)?,
            }
            tx.commit()?;
            for path in [layout::CHECKSUMS, layout::KEY_INDEX].map(|name| dir.path(name)) {
                if disk.exists(&path)? {
                    disk.remove_file(&path)?;
                }
            }
            disk.sync_dir(&dir.snap())?;
            Ok(disk.sync_dir(&dir.member())?)
        };
        alter().expect("a disk that works");
        self.hosts[member].data.note_alteration();
        self.differences.is_injected = true;
        self.statistics.counts.one(EventKind::DataAltered);
    }
}
