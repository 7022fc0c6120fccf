//! Runs the archive's writer on the members, against a store with faults. Some members have no archive, like those of
//! etcd.

mod check;
mod store;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use archive::retention::Policy;
use archive::{Key, Marks, Notice, Time, Writer, WriterOptions};
use mvcc::SnapshotSource;
use node::Role;
use node::loops::ApplierMessage;
use rng::Rng;

use self::store::FaultyStore;
use crate::member::{Host, Running};
use crate::simulation::{SimEvent, Simulation};

/// After this long without faults, the members must know what the store has.
pub const LEFT_ALONE: Duration = Duration::from_mins(2);
const TICK: Duration = Duration::from_millis(100);
/// Few enough that a snapshot takes some ticks, in which its writer can be deposed.
const STEPS_PER_TICK: usize = 2;
/// After the faults, the store is faster than the clients even with the smallest objects. Otherwise it could not catch up.
const CALM_STEPS_PER_TICK: usize = 20;

/// The archive of a run.
pub struct Archiving {
    store: Arc<FaultyStore>,
    rng: Rng,
    key: Option<Key>,
    policy: Policy,
    object_bytes: usize,
    fault_permille: u64,
    /// Whether only every other member archives.
    is_mixed: bool,
    /// Whether the store loses, hides and misplaces objects.
    pub is_tampered: bool,
    away_until: Duration,
    /// The cluster's revision at each tick.
    revisions: Vec<(Duration, i64)>,
    /// How often each kind of event has occurred.
    pub counts: BTreeMap<&'static str, u64>,
}

/// The archiver of a running member.
pub struct Archiver {
    writer: Writer,
    marks: Marks,
    next_step: Duration,
    pub snapshot: Option<SnapshotSource>,
    requested_at: Option<Duration>,
}

/// The member as the writer sees it during one step.
struct View<'a> {
    status: node::Status,
    snapshot: Option<SnapshotSource>,
    lacks_snapshot: bool,
    has_had_others: bool,
    rng: &'a mut Rng,
}

impl archive::Member for View<'_> {
    fn term(&self) -> u64 {
        self.status.term
    }

    fn is_leader(&self) -> bool {
        self.status.role == Role::Leader
    }

    fn has_had_others(&self) -> bool {
        self.has_had_others
    }

    /// Runs with an archive have no member whose data differs.
    fn condition_of(&self, _: u64) -> archive::MemberCondition {
        archive::MemberCondition::Sound
    }

    fn snapshot(&mut self) -> Option<SnapshotSource> {
        self.lacks_snapshot = self.snapshot.is_none();
        self.snapshot.take()
    }

    fn random(&mut self) -> [u8; 32] {
        std::array::from_fn(|_| self.rng.next_u64() as u8)
    }
}

impl Archiving {
    /// Has its own random numbers.
    pub fn new(seed: u64, is_tampered: bool) -> Archiving {
        let mut rng = Rng::scrambled(seed.rotate_left(32) ^ 0xa5c1);
        let mut seconds = |from, to| Duration::from_secs(rng.between(from, to));
        let policy = Policy { snapshot_interval: seconds(4, 40), retention: seconds(5, 60) };
        Archiving {
            store: Arc::new(FaultyStore::new(rng.fork())),
            key: rng.permille(500).then(|| Key::new([seed as u8; 32])),
            policy,
            object_bytes: rng.between(1 << 10, 32 << 10) as usize,
            fault_permille: [0, 20, 100][rng.below_usize(3)],
            is_mixed: rng.permille(300),
            is_tampered,
            away_until: Duration::ZERO,
            revisions: Vec::new(),
            counts: EVENTS
                .iter()
                .chain(TAMPERING_EVENTS.iter().filter(|_| is_tampered))
                .map(|event| (*event, 0))
                .collect(),
            rng,
        }
    }

    fn count(&mut self, event: &'static str, times: u64) {
        *self.counts.get_mut(event).unwrap_or_else(|| panic!("{event:?} must not happen in this run")) += times;
    }

    fn runs_on(&self, member: usize) -> bool {
        !self.is_mixed || member.is_multiple_of(2)
    }
}

const EVENTS: [&str; 9] =
    ["leader wrote", "follower wrote", "conflict", "late write", "outage", "gap", "snapshot", "expiry", "restore"];
const TAMPERING_EVENTS: [&str; 5] = ["lost", "hidden", "misplaced", "unmounted", "loss found"];

fn local_time(host: &Host, now: Duration) -> archive::Now {
    let local = host.member_time(now);
    archive::Now { monotonic: local.monotonic, wall: Time(local.unix_millis * 1000) }
}

impl Simulation {
    /// Tells the member's archiver of a newly published state. Starts the archiver if there is none yet.
    pub fn note_applied(&mut self, member: usize) {
        let Some(archiving) = self.archiving.as_ref().filter(|archiving| archiving.runs_on(member)) else { return };
        let host = &mut self.hosts[member];
        let now = local_time(host, self.schedule.now());
        let Some(Running { booted, archiver, .. }) = &mut host.running else { return };
        let archiver = archiver.get_or_insert_with(|| {
            let options = WriterOptions {
                store: archiving.store.clone(),
                key: archiving.key.clone(),
                disk: Arc::new(host.disk.clone()),
                wal_dir: "/data/member/wal".into(),
                cluster_id: booted.cluster_id,
                member_id: booted.member_id,
                policy: archiving.policy,
                object_bytes: archiving.object_bytes,
                lease_checkpoint_persist: self.options.persist_checkpoints,
            };
            let marks = Marks::default();
            let writer = Writer::new(options, marks.clone(), archive::EarlierTimes::default(), now);
            Archiver { writer, marks, next_step: Duration::ZERO, snapshot: None, requested_at: None }
        });
        archiver.marks.note(&booted.reader.view(), now);
    }

    pub fn archive_tick(&mut self) {
        let (now, has_faults) = (self.schedule.now(), !self.faults_over);
        let Some(archiving) = &mut self.archiving else { return };
        archiving.revisions.push((now, self.consensus.model.revision));
        if has_faults && now >= archiving.away_until && archiving.rng.permille(5) {
            archiving.away_until = now + Duration::from_millis(archiving.rng.between(500, 12_000));
            archiving.count("outage", 1);
        }
        let mut store = archiving.store.contents();
        store.is_away = has_faults && now < archiving.away_until;
        store.fault_permille = if has_faults { archiving.fault_permille } else { 0 };
        if !has_faults {
            store.leave_alone();
        }
        let harm = (has_faults && archiving.is_tampered && archiving.rng.permille(20)).then(|| store.tamper());
        drop(store);
        harm.flatten().into_iter().for_each(|harm| archiving.count(harm, 1));
        let checks_now = has_faults && !archiving.is_tampered && archiving.rng.permille(4);
        let steps = if has_faults { STEPS_PER_TICK } else { CALM_STEPS_PER_TICK };
        for member in (0..self.hosts.len()).flat_map(|member| std::iter::repeat_n(member, steps)) {
            self.step_archiver(member);
        }
        if checks_now {
            self.check_archive();
        }
        self.schedule.after(TICK, SimEvent::ArchiveTick);
    }

    fn step_archiver(&mut self, member: usize) {
        let (now, host) = (self.schedule.now(), &mut self.hosts[member]);
        let (local, is_paused) = (local_time(host, now), host.is_paused(now));
        let (Some(archiving), Some(running)) = (&mut self.archiving, &mut host.running) else { return };
        let Some(archiver) = running.archiver.as_mut().filter(|it| it.next_step <= now && !is_paused) else { return };
        let (status, snapshot) = (running.booted.node.status(), archiver.snapshot.take());
        archiver.requested_at.take_if(|at| snapshot.is_some() || now > *at + Duration::from_secs(5));
        let has_had_others = running.booted.reader.view().members().has_had_several();
        let mut view = View { status, snapshot, lacks_snapshot: false, has_had_others, rng: &mut archiving.rng };
        archiver.next_step = now + archiver.writer.step(&mut view, local);
        let must_request = view.lacks_snapshot && archiver.requested_at.is_none();
        drop(view);
        for notice in archiver.writer.take_notices() {
            let event = match notice {
                Notice::Writing if status.role == Role::Leader => "leader wrote",
                Notice::Writing => "follower wrote",
                Notice::Gap(_) => "gap",
                Notice::Lost(_) => "loss found",
                Notice::SnapshotArchived(_) => "snapshot",
                Notice::Expired { .. } => "expiry",
                Notice::StandingBy | Notice::ExpiryFailed(_) | Notice::Failing(_) | Notice::Recovered => continue,
            };
            archiving.count(event, 1);
        }
        if must_request {
            archiver.requested_at = Some(now);
            running.queues.tell_applier(ApplierMessage::Snapshot(0));
            self.start_applier(member);
        }
    }
}
