//! Consistent views of the state for any thread.

use std::ops::Deref;
use std::sync::Arc;

use mvcc::{Bucket, EntryId, HashRule, View};
use nonpoison::Mutex;
use proto::etcdserverpb as pb;

use crate::alarm::Alarms;
use crate::auth::AuthStore;
use crate::error::Result;
use crate::kv::{self, ClientResult};
use crate::lease::Leases;
use crate::members::{Member, Membership, id_text};
use crate::open::corrupt;
use crate::v2::TreeView;
use crate::versions::{Version, Versions};

/// A snapshot of all replicated state except the keys.
#[derive(Clone, Debug)]
pub(crate) struct TablesSnapshot {
    pub leases: Leases,
    pub auth: Arc<AuthStore>,
    pub alarms: Arc<Alarms>,
    pub members: Arc<Membership>,
    pub versions: Versions,
    pub tree: Arc<TreeView>,
    pub applied: EntryId,
}

/// The state that readers currently see.
pub(crate) struct PublishedState {
    pub kv: View,
    pub tables: TablesSnapshot,
    pub release: Version,
}

/// Returns views of the published state. Cheap to clone and usable on any thread.
#[derive(Clone)]
pub struct StateReader {
    published: Arc<Mutex<Published>>,
}

struct Published {
    state: Arc<PublishedState>,
    /// The places that hold a copy of `state`.
    copies: Vec<Arc<LocalCopy>>,
}

/// Locked after [`Published`], or alone.
#[derive(Default)]
#[repr(align(128))]
struct LocalCopy(Mutex<Option<StateView>>);

/// Returns the same views as its [`StateReader`], for a thread that takes many. Only the first one of each state
/// touches a lock or a reference count that other threads use.
pub struct LocalReader {
    reader: StateReader,
    copy: Arc<LocalCopy>,
}

impl StateReader {
    pub(crate) fn new(state: PublishedState) -> StateReader {
        StateReader { published: Arc::new(Mutex::new(Published { state: Arc::new(state), copies: Vec::new() })) }
    }

    /// No thread sees the new state before all copies of the old one are gone.
    pub(crate) fn set(&self, state: PublishedState) {
        let next = Arc::new(state);
        let mut published = self.published.lock();
        let last = std::mem::replace(&mut published.state, next);
        published.copies.drain(..).for_each(|copy| *copy.0.lock() = None);
        // The old state is dropped outside the lock, because that may free much memory.
        drop(published);
        drop(last);
    }

    /// The newest published state, in O(1).
    pub fn view(&self) -> StateView {
        StateView(self.published.lock().state.clone())
    }

    pub fn local(&self) -> LocalReader {
        LocalReader { reader: self.clone(), copy: Arc::default() }
    }
}

impl LocalReader {
    pub fn view(&self) -> StateView {
        if let Some(view) = &*self.copy.0.lock() {
            return view.clone();
        }
        let mut published = self.reader.published.lock();
        let PublishedState { kv, tables, release } = &*published.state;
        let state = PublishedState { kv: kv.snapshot(), tables: tables.clone(), release: *release };
        published.copies.push(self.copy.clone());
        self.copy.0.lock().insert(StateView(Arc::new(state))).clone()
    }
}

/// One published state. Dereferences to the `mvcc` view for reading keys. Pins pages of the database, so drop it soon.
#[derive(Clone)]
pub struct StateView(Arc<PublishedState>);

impl Deref for StateView {
    type Target = View;

    fn deref(&self) -> &View {
        &self.0.kv
    }
}

impl StateView {
    /// The view of the keys.
    pub fn kv(&self) -> &View {
        &self.0.kv
    }

    /// All leases with their keys.
    pub fn leases(&self) -> &Leases {
        &self.0.tables.leases
    }

    /// Users, roles and permissions.
    pub fn auth(&self) -> &Arc<AuthStore> {
        &self.0.tables.auth
    }

    /// The active alarms.
    pub fn alarms(&self) -> &Alarms {
        &self.0.tables.alarms
    }

    /// The members of the cluster.
    pub fn members(&self) -> &Arc<Membership> {
        &self.0.tables.members
    }

    /// A member as the database has it. After a start, [`StateView::members`] can be older until the log is replayed.
    pub fn stored_member(&self, id: u64) -> Result<Option<Member>> {
        let json = self.get(Bucket::Members, id_text(id).as_bytes())?;
        json.map(|json| Member::from_json(&json).map_err(|error| corrupt(Bucket::Members, error))).transpose()
    }

    /// Cluster version, storage version and downgrade job.
    pub fn versions(&self) -> Versions {
        self.0.tables.versions
    }

    /// The tree of the v2 API.
    pub fn v2(&self) -> &Arc<TreeView> {
        &self.0.tables.tree
    }

    /// The last entry in this view. After a restart it can be older than the last entry that changed the keys.
    pub fn applied_entry(&self) -> EntryId {
        self.0.tables.applied
    }

    /// The hash rules of the release that this member reports.
    pub fn hash_rule(&self) -> HashRule {
        match self.0.release {
            release if release >= Version::V3_6 => HashRule::V3_7,
            Version::V3_5 => HashRule::V3_5,
            _ => HashRule::V3_4,
        }
    }

    /// The response header for this state. The caller adds cluster and member id.
    pub fn header(&self) -> pb::ResponseHeader {
        pb::ResponseHeader { revision: self.revision(), raft_term: self.applied_entry().term, ..Default::default() }
    }

    /// Answers a small range completely. Read large ones through [`View::range`].
    pub fn range_response(&self, r: &pb::RangeRequest) -> Result<ClientResult<pb::RangeResponse>> {
        let mut response = kv::range(self, r, self.0.release)?;
        if let Ok(pb::RangeResponse { header: Some(header), .. }) = &mut response {
            header.raft_term = self.applied_entry().term;
        }
        Ok(response)
    }
}
