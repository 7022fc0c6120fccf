//! Compares this member with the others at intervals, and repairs it if it is damaged.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use disk::RealDisk;
use integrity::Senders;
use integrity::repair::Obstacle;
use node::Event;
use node::verdict::Keeper;
use proto::quoratepb::{CompactionHash, IntegrityFacts};
use telemetry::logging::{self, Value};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use wal::layout;

use crate::directory::{identity, is_written};
use crate::fetch::{self, FetchError};
use crate::hashes::ReportedHashes;
use crate::survey::Survey;
use crate::{IntegrityDriver, RepairOrder, publish_verdict};

/// The time between two checks of the applier, and between rounds while something is wrong.
const TICK: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(10);
/// After its start, or after a snapshot has made it unverified, a member runs a round on every tick for this many
/// ticks.
const FAST_TICKS: u32 = 10;
/// Within this many ticks, an unverified member has found out whether it differs from the members that it can be
/// compared with.
const COMPARISON_TICKS: u32 = 6;
/// See `IntegrityFacts::recent_index`.
const RECENT_TICKS: usize = 60;
/// The pause after a failed transfer doubles up to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(10);

impl IntegrityDriver {
    /// Keeps the facts current. It runs apart from the rounds, which a transfer holds up. Never ends.
    pub(crate) async fn follow_applier(&self) {
        let mut indexes = VecDeque::new();
        let mut unverified_ticks = 0;
        let mut has_lacked_files = false;
        loop {
            let facts = self.current_facts().await;
            let lacks_files = !facts.lost_directory.is_empty() || self.directory.lacks_database();
            if std::mem::replace(&mut has_lacked_files, lacks_files) || lacks_files {
                let are_held = lacks_files || facts.repairing;
                self.member.call_applier(move |applier| applier.hold_snapshot_files(are_held)).await;
            }
            indexes.push_back(integrity::applied_index(&facts));
            indexes.drain(..indexes.len().saturating_sub(RECENT_TICKS));
            self.facts.lock().recent_index = indexes[0];
            publish_verdict(&self.member, &self.facts.lock());
            unverified_ticks = if facts.verified { 0 } else { COMPARISON_TICKS.min(unverified_ticks + 1) };
            let is_alone = self.member.view().members().len() == 1;
            let awaits_comparison = !is_alone && (1..COMPARISON_TICKS).contains(&unverified_ticks);
            self.member
                .gauges()
                .set_data_trusted(!awaits_comparison && !facts.disputed && !integrity::is_outvoted(&facts));
            self.donor.end_idle_transfer();
            sleep(TICK).await;
        }
    }
}

struct Rounds<'a> {
    driver: &'a IntegrityDriver,
    keeper: Keeper,
    has_failed_to_store: bool,
    /// The file of the database in the last round.
    database: Option<(u64, u64)>,
    hashes: ReportedHashes,
    began: Instant,
    fast_ticks_left: u32,
    was_fit: bool,
    retry_at: Instant,
    retry_pause: Duration,
}

/// Never ends.
pub(crate) async fn run(driver: &IntegrityDriver, mut orders: mpsc::Receiver<RepairOrder>) {
    let began = Instant::now();
    let mut rounds = Rounds {
        driver,
        keeper: Keeper::resume(&RealDisk, &driver.dir, &driver.facts()),
        has_failed_to_store: false,
        database: identity(&driver.dir.db()).ok(),
        hashes: ReportedHashes::default(),
        began,
        fast_ticks_left: FAST_TICKS,
        was_fit: true,
        retry_at: began,
        retry_pause: TICK,
    };
    let mut due_at = began;
    let mut was_verified = false;
    loop {
        let mut is_wanted = driver.gate.awaits_comparison();
        let order = tokio::select! {
            order = timeout(TICK, orders.recv()) => order.ok().flatten(),
            () = driver.gate.round_wanted.notified() => {
                is_wanted = true;
                None
            }
        };
        let own = driver.facts();
        if std::mem::replace(&mut was_verified, own.verified) && !own.verified {
            rounds.fast_ticks_left = FAST_TICKS;
        }
        let is_urgent = order.is_some() || is_wanted || !integrity::is_fit(&own) || !own.differing_ids.is_empty();
        if !is_urgent && rounds.fast_ticks_left == 0 && Instant::now() < due_at {
            continue;
        }
        due_at = Instant::now() + INTERVAL;
        rounds.fast_ticks_left = rounds.fast_ticks_left.saturating_sub(1);
        let survey = rounds.compare().await;
        if let Some(donor) = rounds.choose_donor(&survey, order) {
            rounds.repair(&survey, donor).await;
        }
    }
}

impl Rounds<'_> {
    async fn survey(&self) -> Survey {
        let member = &self.driver.member;
        let members = member.view().members().to_proto();
        self.driver.peers.survey(members).await
    }

    /// The facts of the members that answer no survey because they can't open their databases.
    fn unopened(&self, survey: &Survey) -> Vec<IntegrityFacts> {
        let mut unopened = self.driver.unopened.lock();
        unopened.retain(|id, heard_at| heard_at.elapsed() < 2 * INTERVAL && survey.url_of(*id).is_empty());
        unopened.keys().copied().map(integrity::facts_of_unopened).collect()
    }

    async fn compare(&mut self) -> Survey {
        let driver = self.driver;
        let began = Instant::now();
        self.forget_replaced_data();
        // The digests of both sides should be of the same moment.
        let (mut own, survey) = tokio::join!(driver.current_facts(), self.survey());
        self.note_needs_for_hashes(&survey).await;
        let own_hashes = self.own_hashes();
        let answers =
            self.hashes.update(&driver.peers, &survey, own_hashes.last().map_or(0, |hash| hash.revision)).await;
        answers.iter().for_each(|told| self.count_comparison(&own_hashes, told.as_ref()));
        if !answers.is_empty() {
            driver.tried_hashes_revision.store(self.hashes.asked_revision(), Ordering::Relaxed);
        }
        own.compaction_hashes = own_hashes.into_iter().chain(self.hashes.all()).collect();
        let all: Vec<IntegrityFacts> =
            survey.others.iter().chain([&own]).cloned().chain(self.unopened(&survey)).collect();
        let now = self.began.elapsed();
        let verdict = self.keeper.judge.update(own.id, &survey.members, &all, &survey.ids_without_facts, now);
        if verdict.verifies && !own.verified {
            self.set_verified(&own).await;
        }
        self.fast_ticks_left = self.fast_ticks_left.max(u32::from(verdict.has_suspicion));
        let earlier_differing_ids = own.differing_ids;
        let own = {
            let mut facts = driver.facts.lock();
            facts.compaction_hashes = own.compaction_hashes;
            verdict.store_in(&mut facts);
            publish_verdict(&driver.member, &facts);
            facts.clone()
        };
        self.store_verdict(&own).await;
        if own.differing_ids != earlier_differing_ids {
            log_differences(&own);
        }
        driver.gate.note_round(began, Senders::of(&survey.situation(&own), &self.keeper.judge, now));
        let is_fit = integrity::is_fit(&own);
        if !std::mem::replace(&mut self.was_fit, is_fit) || !is_fit {
            driver.member.notify(Event::Fitness { is_fit, successors: survey.situation(&own).successors() });
        }
        survey
    }

    /// Only the first failure is logged, since each round tries again.
    async fn store_verdict(&mut self, own: &IntegrityFacts) {
        let Some(update) = self.keeper.next_update(own) else { return };
        match spawn_blocking(move || update.run(&RealDisk)).await.unwrap_or_else(|panic| Err(panic.into())) {
            Ok(stored) => self.keeper.note_stored(stored),
            Err(_) if self.has_failed_to_store => {}
            Err(error) => {
                self.has_failed_to_store = true;
                let path = self.driver.dir.path(layout::VERDICT);
                let fields = [("path", path.display().to_string().into()), ("error", error.to_string().into())];
                logging::warn("failed to save the result of a comparison", &fields);
            }
        }
    }

    /// A verdict applies to one database. After a snapshot from an etcd member, no comparison would clear it soon.
    fn forget_replaced_data(&mut self) {
        let driver = self.driver;
        let database = identity(&driver.dir.db()).ok();
        // Another process may have replaced the file.
        let is_open = |file| is_written(file).unwrap_or(false);
        if database == self.database || driver.member.gauges().is_installing() || !database.is_some_and(is_open) {
            return;
        }
        self.database = database;
        let mut facts = driver.facts.lock();
        self.keeper.note_replacement(&mut facts);
        publish_verdict(&driver.member, &facts);
    }

    /// A member that is silent keeps its last answer. If it returns as etcd, its check skips the compactions without a hash.
    async fn note_needs_for_hashes(&self, survey: &Survey) {
        let told = survey.others.iter().map(|facts| (facts.id, !facts.needs_no_hashes));
        let needs = Vec::from_iter(told.chain(survey.ids_without_facts.iter().map(|id| (*id, true))));
        let call = self.driver.member.call_applier(move |applier| {
            needs.into_iter().for_each(|(id, needs_hashes)| applier.note_need_for_hashes(id, needs_hashes));
        });
        // If the applier is too busy now, the next round tells it again.
        let _late = timeout(crate::APPLIER_TIMEOUT, call).await;
    }

    fn count_comparison(&self, own: &[CompactionHash], told: Option<&CompactionHash>) {
        let metrics = self.driver.member.metrics();
        match told.and_then(|told| Some((integrity::is_hash_equal(own, told)?, told.revision))) {
            Some((true, revision)) => {
                self.driver.equal_hashes_revision.fetch_max(revision, Ordering::Relaxed);
                metrics.data_hashes_equal.inc();
            }
            Some((false, _)) => metrics.data_hashes_different.inc(),
            None => metrics.data_hashes_unavailable.inc(),
        }
    }

    fn own_hashes(&self) -> Vec<CompactionHash> {
        let member = &self.driver.member;
        let to_proto = |hash: &mvcc::HashKv| CompactionHash {
            member_id: member.member_id(),
            revision: hash.hash_revision,
            previous_revision: hash.compact_revision,
            hash: hash.hash,
        };
        member.view().kv().compaction_hashes().iter().map(to_proto).collect()
    }

    /// Does nothing if a snapshot has replaced the data that was compared, since the earlier digests go with it.
    async fn set_verified(&self, compared: &IntegrityFacts) {
        let digests = compared.digests.clone();
        let call = self.driver.member.call_applier(move |applier| {
            let is_same_data = applier.state().digests().iter().any(|digest| digests.contains(digest));
            is_same_data.then(|| applier.set_verified())
        });
        if let Ok(Some(Some(()))) = timeout(crate::APPLIER_TIMEOUT, call).await {
            logging::info("verified the data by comparing it with that of other members", &[]);
        }
    }

    fn choose_donor(&self, survey: &Survey, order: Option<RepairOrder>) -> Option<u64> {
        let mut own = self.driver.facts();
        if let Some(order) = order {
            let donor = survey.situation(&own).donor();
            // Nothing begins if the operator has given up.
            return order.send(donor.clone()).ok().and(donor.ok());
        }
        if own.damage.is_empty() || Instant::now() < self.retry_at {
            return None;
        }
        own.repairs_in_last_day = fetch::repairs_in_last_day(&self.driver.dir);
        let donor = survey.situation(&own).automatic_donor(self.driver.repairs_itself);
        self.note_obstacle(donor.as_ref().err().map(Obstacle::to_string), matches!(donor, Err(Obstacle::Waits(_))));
        donor.ok()
    }

    fn note_obstacle(&self, obstacle: Option<String>, waits_for_turn: bool) {
        let obstacle = obstacle.unwrap_or_default();
        let mut facts = self.driver.facts.lock();
        facts.wants_repair = waits_for_turn;
        if std::mem::replace(&mut facts.repair_obstacle, obstacle.clone()) != obstacle && !obstacle.is_empty() {
            drop(facts);
            let fields = [("reason", obstacle.into()), ("remedy", "`etcdctl doctor` says what to do.".into())];
            logging::warn("cannot repair the database now", &fields);
        }
    }

    async fn repair(&mut self, survey: &Survey, donor: u64) {
        let driver = self.driver;
        driver.facts.lock().repairing = true;
        let outcome = driver.repair_from(survey, donor).await;
        self.forget_replaced_data();
        driver.facts.lock().repairing = false;
        let Err(error) = outcome else {
            self.fast_ticks_left = FAST_TICKS;
            self.retry_pause = TICK;
            return self.note_obstacle(None, false);
        };
        self.note_obstacle(Some(format!("the transfer from the member {donor:x} has failed: {error}")), false);
        self.retry_at = Instant::now() + self.retry_pause;
        // A donor that is only busy has cost nothing.
        if !matches!(error, FetchError::Refused(_)) {
            self.retry_pause = RETRY_PAUSE_MAX.min(self.retry_pause * 2);
        }
    }
}

fn log_differences(own: &IntegrityFacts) {
    if own.differing_ids.is_empty() {
        return logging::info("the data no longer differs from that of another member", &[]);
    }
    let ids = |ids: &[u64]| Value::from(ids.iter().map(|id| format!("{id:x}")).collect::<Vec<_>>().join(","));
    let fields = [
        ("members", ids(&own.differing_ids)),
        ("difference", own.difference.as_str().into()),
        ("minority", ids(&own.outvoted_ids)),
        ("remedy", "`etcdctl doctor` says what to do.".into()),
    ];
    logging::error("the data differs from that of other members", &fields);
}
