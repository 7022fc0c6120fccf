//! Keeps a member's data right: scrubs its files, compares its state with that of the others, and replaces a damaged
//! database. The crate `integrity` makes the decisions.
//!
//! `scrub` and `directory` share a thread. Everything else runs on the thread of the peer protocol: `rounds` compares and
//! decides, with the answers that `survey` gets. `donor` sends a database, `fetch` receives one, and `repair` installs
//! it. `before_start` is for a member that can't open its files.

pub mod before_start;
mod directory;
mod donor;
mod fetch;
mod hashes;
mod renewal;
mod repair;
mod rounds;
mod scrub;
mod snapshot_gate;
mod start_files;
mod survey;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use config::Config;
use integrity::repair::Obstacle;
use member::context::MemberContext;
use member::handle::MemberHandle;
use node::verdict;
use nonpoison::Mutex;
use proto::quoratepb::IntegrityFacts;
use tokio::sync::{mpsc, oneshot};
use wal::{MemberDir, WalError};

pub use start_files::StartFault;

/// The longest wait for the applier. It may be busy with a large entry, or wait for a disk that hangs.
const APPLIER_TIMEOUT: Duration = Duration::from_secs(1);

/// An operator's request for a repair. The reply is the donor's ID.
type RepairOrder = oneshot::Sender<Result<u64, Obstacle>>;

pub struct IntegrityDriver {
    member: Arc<MemberContext>,
    dir: MemberDir,
    repairs_itself: bool,
    has_corruption_check: bool,
    /// A client with its own connections, so that the transfer of a database does not delay forwarded calls.
    peers: survey::Peers,
    /// `scrubbed_ms_ago` and `paused` are computed on demand.
    facts: Mutex<IntegrityFacts>,
    scrubbed_at: Mutex<Option<Instant>>,
    /// Set by whoever has found damage that only a scrub fixes.
    is_scrub_wanted: AtomicBool,
    /// When each member has last said that it can't open its database.
    unopened: Mutex<BTreeMap<u64, Instant>>,
    is_paused: OnceLock<Box<dyn Fn() -> bool + Send + Sync>>,
    directory: directory::DirectoryWatch,
    donor: donor::Donor,
    orders: mpsc::Sender<RepairOrder>,
    /// Taken by [`IntegrityDriver::start`].
    order_queue: Mutex<Option<mpsc::Receiver<RepairOrder>>>,
    gate: snapshot_gate::SnapshotGate,
    /// The number of repairs so far. Damage that a thread has found in an earlier database must not be attributed to
    /// the current one.
    repairs: AtomicU64,
    equal_hashes_revision: AtomicI64,
    tried_hashes_revision: AtomicI64,
}

impl IntegrityDriver {
    pub fn new(config: &Config, member: &Arc<MemberContext>) -> Arc<IntegrityDriver> {
        let dir = MemberDir::new(&config.data_dir, config.wal_dir.as_deref());
        let (orders, order_queue) = mpsc::channel(1);
        let earlier = verdict::read(&disk::RealDisk, &dir).into_facts(member.member_id());
        if earlier.verdict_lost {
            let fields = [("path", dir.path(wal::layout::VERDICT).display().to_string().into())];
            telemetry::logging::warn("cannot read the result of an earlier comparison; the data may differ", &fields);
        }
        let facts = IntegrityFacts {
            verified: member.was_verified_at_start(),
            repairs_in_last_day: fetch::repairs_in_last_day(&dir),
            ..earlier
        };
        publish_verdict(member, &facts);
        Arc::new(IntegrityDriver {
            member: member.clone(),
            repairs_itself: config.automation.repairs_itself,
            has_corruption_check: config::member_options::has_corruption_check(config),
            peers: survey::Peers::new(member.peer_client().clone(), member.cluster_id(), facts.id, config),
            facts: Mutex::new(facts),
            scrubbed_at: Mutex::default(),
            is_scrub_wanted: AtomicBool::new(false),
            unopened: Mutex::default(),
            is_paused: OnceLock::new(),
            directory: directory::DirectoryWatch::new(&dir),
            donor: donor::Donor::new(config.overload.snapshot_bytes_per_second),
            orders,
            order_queue: Mutex::new(Some(order_queue)),
            gate: snapshot_gate::SnapshotGate::default(),
            repairs: AtomicU64::new(0),
            equal_hashes_revision: AtomicI64::new(0),
            tried_hashes_revision: AtomicI64::new(0),
            dir,
        })
    }

    /// Starts the thread of the scrub. The future must run on the thread of the peer protocol. Both end when the process
    /// is asked to.
    pub fn start(
        self: Arc<Self>,
        handle: MemberHandle,
        is_paused: impl Fn() -> bool + Send + Sync + 'static,
    ) -> io::Result<impl Future<Output = ()> + Send> {
        self.is_paused.get_or_init(|| Box::new(is_paused));
        let (renewals, renewal_queue) = mpsc::channel(1);
        let driver = self.clone();
        runtime::spawn("scrub", move || scrub::run(&driver, &renewals))?;
        let orders = self.order_queue.lock().take().ok_or(io::ErrorKind::AlreadyExists)?;
        Ok(async move {
            tokio::select! {
                () = self.follow_applier() => {}
                () = rounds::run(&self, orders) => {}
                () = renewal::run(&handle, renewal_queue) => {}
                () = handle.stopped() => {}
            }
        })
    }

    /// The newest compaction whose hash has equalled that of a member of etcd, or 0.
    pub fn equal_hashes_revision(&self) -> i64 {
        self.equal_hashes_revision.load(Ordering::Relaxed)
    }

    /// The newest compaction after which such a comparison was tried.
    pub fn tried_hashes_revision(&self) -> i64 {
        self.tried_hashes_revision.load(Ordering::Relaxed)
    }

    /// What the member knows about its data, as of at most a second ago.
    pub fn facts(&self) -> IntegrityFacts {
        let scrubbed_ms_ago = self.scrubbed_at.lock().map_or(-1, |at| at.elapsed().as_millis() as i64);
        let paused = self.is_paused.get().is_some_and(|is_paused| is_paused());
        IntegrityFacts {
            scrubbed_ms_ago,
            paused,
            needs_no_hashes: !self.has_corruption_check,
            ..self.facts.lock().clone()
        }
    }

    /// Like [`IntegrityDriver::facts`], with the newest digests and damage unless the applier is held up.
    pub async fn current_facts(&self) -> IntegrityFacts {
        let repairs = self.repairs();
        self.note_damage_of_reads();
        let call = self.member.call_applier(|applier| {
            let state = applier.state();
            (state.digests(), state.store().is_verified(), applier.damage().map(str::to_owned), applier.is_stalled())
        });
        if let Ok(Some((digests, verified, failure, stalled))) = tokio::time::timeout(APPLIER_TIMEOUT, call).await {
            failure.inspect(|failure| self.note_damage(repairs, failure, false));
            let mut facts = self.facts.lock();
            facts.digests = digests;
            facts.verified = verified;
            facts.stalled = stalled;
        }
        self.facts()
    }

    /// The segments that a start would read now, or why it could not. Blocks on the disk.
    pub fn needed_segments(&self) -> Result<Vec<PathBuf>, WalError> {
        let snapshot_index = || self.member.status().get().snapshot_index;
        let check = || wal::needed_segments(&disk::RealDisk, self.dir.wal(), snapshot_index());
        // A new snapshot and a purge may have come between the index and the files.
        check().or_else(|_| check())
    }

    /// Why clients should use other members. Damage alone is no reason, since all members may have some.
    pub fn why_unready(&self) -> Option<(&'static str, String)> {
        let facts = self.facts.lock();
        let why = if !facts.lost_directory.is_empty() {
            "the data directory is gone"
        } else if facts.stalled {
            "the next entry needs damaged data"
        } else if integrity::is_outvoted(&facts) {
            "the data differs from that of the majority"
        } else {
            return None;
        };
        Some(("data", format!("{why}; `etcdctl doctor` has the remedy")))
    }

    /// Begins a repair, and returns the donor's ID. `None` while the member stops.
    pub async fn request_repair(&self) -> Option<Result<u64, Obstacle>> {
        if self.facts.lock().repairing {
            return Some(Err(Obstacle::Running));
        }
        let (order, reply) = oneshot::channel();
        self.orders.send(order).await.ok()?;
        reply.await.ok()
    }

    /// Resolves with the damage once the applier is stalled and no other member could repair it.
    pub async fn until_stalled_without_donor(&self) -> String {
        loop {
            let facts = self.facts();
            if facts.stalled && self.member.view().members().len() == 1 {
                return facts.damage;
            }
            tokio::time::sleep(APPLIER_TIMEOUT).await;
        }
    }

    /// Reads that could correct their page have reported no error.
    fn note_damage_of_reads(&self) {
        let repairs = self.repairs();
        if let Some(damage) = self.member.view().kv().damage() {
            self.note_damage(repairs, &damage.to_string(), damage.is_corrected);
        }
    }

    /// Read this before reading the database, and pass it on when reporting damage.
    fn repairs(&self) -> u64 {
        self.repairs.load(Ordering::SeqCst)
    }

    /// Damage counts until a repair, even if a commit or a snapshot has replaced the page by chance.
    fn note_damage(&self, repairs: u64, text: &str, is_corrected: bool) {
        let mut facts = self.facts.lock();
        if repairs == self.repairs() && (facts.damage.is_empty() || (facts.damage_corrected && !is_corrected)) {
            text.clone_into(&mut facts.damage);
            facts.damage_corrected = is_corrected;
            drop(facts);
            let fields = [("error", text.into()), ("corrected-in-memory", is_corrected.into())];
            telemetry::logging::error("the database is damaged", &fields);
        }
    }
}

fn unix_secs() -> u64 {
    runtime::clock::unix_secs().unsigned_abs()
}

/// Call this immediately after each verdict. Until then, a member whose data differs could still send its database to a
/// healthy one. Callers hold the lock on the facts, so that an older verdict cannot overwrite a newer one.
fn publish_verdict(member: &MemberContext, facts: &IntegrityFacts) {
    member.gauges().set_data_unfit(!integrity::is_fit(facts));
    member.gauges().set_data_refuted(integrity::is_refuted(facts));
    member.gauges().set_data_overruled(facts.overruled);
    member
        .gauges()
        .set_differing_ids(facts.outvoted_ids.iter().copied().chain(facts.disputed.then_some(facts.id)).collect());
}
