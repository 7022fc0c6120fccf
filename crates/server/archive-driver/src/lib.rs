//! The thread that keeps the continuous archive (`docs/backup.md`). It reads the log's files and never holds up the
//! applier, which only records when it applied each entry.

mod checker;
pub mod cluster_watch;
mod key_watch;
mod shared_state;
mod times_saver;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender, SyncSender};
use std::time::{Duration, Instant, SystemTime};

use archive::store::Store;
use archive::{Key, Marks, MemberCondition, Now, TimesFile, Writer, WriterOptions};
use mvcc::SnapshotSource;
use node::{Role, Ticket};
use state::StateView;

use self::checker::Checker;
use self::key_watch::KeyWatch;
pub use self::shared_state::{ArchiveReport, SharedArchiveState};
use self::times_saver::TimesSaver;
use auth::random::Random;
use config::{ArchiveConfig, Config};
use member::archive_feed::ArchiveFeed;
use member::context::MemberContext;
use member::startup::options;
use runtime::clock::Clock;
use runtime::spawn;
use telemetry::logging::lines::archive as lines;

/// Bounds the archiver's memory, and the time for which a part of a snapshot delays the next piece.
const OBJECT_BYTES: usize = 4 << 20;
/// How long a start waits for the store to confirm the key.
const KEY_CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// After a check of the chain that a caller has requested, the next one waits for this many times its duration.
const PROOF_PAUSE_FACTOR: u32 = 10;
/// How long a stop waits for the last piece.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the writer waits for the applier's snapshot at a time, and in all before it asks again.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(1);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_mins(1);

/// Why the configured archive can't be used.
#[derive(Debug, thiserror::Error)]
pub enum DestinationError {
    #[error("{0}")]
    LoadKey(String),
    #[error("--archive-to: {0}")]
    Open(#[from] archivestore::OpenError),
    #[error("--archive-to {}: {source}", archivestore::display_url(.url))]
    WrongKey { url: String, source: archive::Error },
    #[error(transparent)]
    Thread(#[from] io::Error),
}

/// The configured archive.
#[derive(Clone)]
pub struct Destination {
    config: ArchiveConfig,
    store: Arc<dyn Store>,
    key: Option<Key>,
}

impl Destination {
    /// Fails if the settings are wrong or the archive needs another key. An unreachable store does not keep a member
    /// from starting.
    pub fn open(config: &ArchiveConfig) -> Result<Destination, DestinationError> {
        let key =
            config.key.as_ref().map(archivestore::KeySource::load).transpose().map_err(DestinationError::LoadKey)?;
        let store = archivestore::open(&config.url)?;
        let (sender, checked) = mpsc::channel();
        let asked = store.clone();
        let given = key.clone();
        // The receiver is gone after the timeout.
        spawn("archiver", move || drop(sender.send(archive::check_key(asked, given))))?;
        match checked.recv_timeout(KEY_CHECK_TIMEOUT) {
            Ok(Err(source)) if source.is_about_key() => {
                Err(DestinationError::WrongKey { url: config.url.clone(), source })
            }
            _ => Ok(Destination { config: config.clone(), store, key }),
        }
    }

    /// Whether a cluster has written to it. Blocks on the store.
    pub fn has_data(&self) -> Result<bool, archive::Error> {
        archive::has_data(self.store.as_ref())
    }
}

/// The applier's end of the archiver.
struct Feed {
    marks: Marks,
    clock: Clock,
    ticket: Ticket,
    snapshots: SyncSender<SnapshotSource>,
}

impl ArchiveFeed for Feed {
    fn note(&self, view: &StateView) {
        self.marks.note(view, now(self.clock));
    }

    fn ticket(&self) -> Ticket {
        self.ticket
    }

    fn deliver(&self, snapshot: SnapshotSource) {
        // If the archiver has one already or has ended, it needs none.
        let _unwanted = self.snapshots.try_send(snapshot);
    }
}

/// An archiver that waits for its member to start.
pub struct PreparedArchiver {
    destination: Destination,
    shared_state: Arc<SharedArchiveState>,
    ticket: Ticket,
    snapshots: Receiver<SnapshotSource>,
}

/// The running threads.
pub struct Archiver {
    shared_state: Arc<SharedArchiveState>,
    stop: Sender<()>,
    ended: Receiver<()>,
    times_saver: TimesSaver,
    _key_watch: Option<KeyWatch>,
}

/// The feed goes to the member's start. No other request of the member may have this `ticket`.
pub fn prepare(destination: Destination, ticket: Ticket, clock: Clock) -> (PreparedArchiver, Box<dyn ArchiveFeed>) {
    let (sender, snapshots) = mpsc::sync_channel(1);
    let shared_state = Arc::new(SharedArchiveState::new(&destination, clock));
    let feed = Feed { marks: shared_state.marks.clone(), clock, ticket, snapshots: sender };
    (PreparedArchiver { destination, shared_state, ticket, snapshots }, Box::new(feed))
}

impl PreparedArchiver {
    pub fn start(self, config: &Config, shared: Arc<MemberContext>) -> io::Result<Archiver> {
        let PreparedArchiver { destination, shared_state, ticket, snapshots } = self;
        let node = options::node_config(config).map_err(io::Error::other)?;
        let options = WriterOptions {
            store: destination.store.clone(),
            key: destination.key.clone(),
            disk: Arc::new(disk::RealDisk),
            wal_dir: config.wal_path(),
            cluster_id: shared.cluster_id(),
            member_id: shared.member_id(),
            policy: destination.config.policy,
            object_bytes: OBJECT_BYTES,
            lease_checkpoint_persist: node.lease_checkpoint_persist,
        };
        lines::enabled(&shared_state.url, destination.key.as_ref().map(Key::name), config.enable_v2);
        let times_path = wal::MemberDir::new(&config.data_dir, None).path(wal::layout::ARCHIVE_TIMES);
        let (times, earlier) = TimesFile::open(
            options.disk.clone(),
            times_path,
            shared_state.marks.clone(),
            shared.status().get().last_index,
        );
        let times_saver = TimesSaver::start(times, shared_state.clone())?;
        let kept = wal::MemberDir::new(&config.data_dir, None).kept(options.disk.as_ref());
        let mut writer = Writer::new(options, shared_state.marks.clone(), earlier, now(shared_state.clock));
        if let Some(repair) = kept.iter().rfind(|kept| kept.reason == wal::aside::Reason::Differed) {
            writer.note_repair(archive::Time(repair.unix_secs.saturating_add(1).saturating_mul(1_000_000)));
        }
        let key_watch = KeyWatch::start(&destination, shared_state.clone())?;
        let checker = Checker::new(destination, &config.data_dir);
        let member = Host { shared, random: Random::new()?, ticket, snapshots, requested: None, was_asked: false };
        let (stop, stopped) = mpsc::channel();
        let (ending, ended) = mpsc::channel();
        let state = shared_state.clone();
        spawn("archiver", move || {
            run(writer, member, checker, &state, &stopped);
            drop::<Sender<()>>(ending);
        })?;
        Ok(Archiver { shared_state, stop, ended, times_saver, _key_watch: key_watch })
    }
}

impl Archiver {
    pub fn state(&self) -> Arc<SharedArchiveState> {
        self.shared_state.clone()
    }

    /// Archives what is left. Call it after the last entry was applied.
    pub fn stop(self) {
        drop(self.stop);
        self.times_saver.stop();
        if self.ended.recv_timeout(FLUSH_TIMEOUT) == Err(RecvTimeoutError::Timeout) {
            lines::not_flushed("the store does not answer");
        }
    }
}

fn run(
    mut writer: Writer,
    mut member: Host,
    mut checker: Checker,
    shared_state: &SharedArchiveState,
    stop: &Receiver<()>,
) {
    let mut may_prove_at = Instant::now();
    loop {
        let began = Instant::now();
        let proves = began >= may_prove_at && shared_state.is_proof_wanted.swap(false, Relaxed);
        if proves {
            writer.request_proof();
        }
        shared_state.set_stepping(true);
        let pause = writer.step(&mut member, now(shared_state.clock));
        shared_state.set_stepping(false);
        if proves {
            may_prove_at = began + began.elapsed() * PROOF_PAUSE_FACTOR;
        }
        member.drop_unwanted_snapshot();
        checker.poll(&mut writer, shared_state, now(shared_state.clock));
        writer.take_notices().iter().for_each(|notice| lines::notice(notice, &shared_state.url));
        shared_state.set_status(writer.status());
        if stop.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            break;
        }
    }
    if let Err(error) = writer.flush(&mut member, now(shared_state.clock)) {
        lines::not_flushed(&error.to_string());
    }
}

fn now(clock: Clock) -> Now {
    Now { monotonic: clock.elapsed(), wall: SystemTime::now().into() }
}

/// The member as the writer sees it.
struct Host {
    shared: Arc<MemberContext>,
    random: Random,
    ticket: Ticket,
    snapshots: Receiver<SnapshotSource>,
    /// When the applier was asked for the snapshot that has not arrived yet.
    requested: Option<Instant>,
    /// Whether the writer has asked for a snapshot in this step.
    was_asked: bool,
}

impl Host {
    /// A snapshot keeps the database from reusing pages.
    fn drop_unwanted_snapshot(&mut self) {
        if !std::mem::take(&mut self.was_asked) && self.snapshots.try_recv().is_ok() {
            self.requested = None;
        }
    }
}

impl archive::Member for Host {
    fn term(&self) -> u64 {
        self.shared.status().get().term
    }

    fn is_leader(&self) -> bool {
        self.shared.status().get().role == Role::Leader
    }

    fn has_had_others(&self) -> bool {
        self.shared.view().members().has_had_several()
    }

    fn condition_of(&self, member_id: u64) -> MemberCondition {
        if self.shared.view().members().is_removed(member_id) {
            MemberCondition::Removed
        } else if self.shared.gauges().differs(member_id) {
            MemberCondition::Differs
        } else {
            MemberCondition::Sound
        }
    }

    fn snapshot(&mut self) -> Option<SnapshotSource> {
        // Every later restore would begin with this member's data.
        if !self.shared.gauges().is_data_trusted() {
            return None;
        }
        self.was_asked = true;
        if self.requested.is_none_or(|at| at.elapsed() > SNAPSHOT_TIMEOUT) {
            self.shared.request_snapshot(self.ticket).ok()?;
            self.requested = Some(Instant::now());
        }
        self.snapshots.recv_timeout(SNAPSHOT_WAIT).ok().inspect(|_| self.requested = None)
    }

    fn random(&mut self) -> [u8; 32] {
        self.random.bytes()
    }
}
