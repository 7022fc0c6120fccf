//! Repairs a running member. It serves and votes meanwhile, and its applier pauses only for the last entries.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use node::Applier;
use node::repair::{CatchUp, StagedDb};
use telemetry::logging;
use tokio::time::sleep;
use wal::aside::Reason;

use crate::fetch::{self, FetchError, blocking};
use crate::survey::Survey;
use crate::{IntegrityDriver, lock};

/// How long the member may take to commit the entries that the donor had.
const LOG_PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(10);
/// The applier pauses once the new database lacks fewer entries than this, or has not come closer.
const PAUSED_ENTRIES_MAX: u64 = 500;

impl IntegrityDriver {
    /// Changes nothing if it fails.
    pub(crate) async fn repair_from(&self, survey: &Survey, donor: u64) -> Result<(), FetchError> {
        let outcome = self.fetch_and_install(survey, donor).await;
        let has_failed = outcome.is_err();
        let resume = move |applier: &mut Applier| {
            applier.hold_snapshot_files(false);
            if has_failed {
                applier.abandon_repair();
            }
        };
        self.member.call_applier(resume).await;
        outcome
    }

    async fn fetch_and_install(&self, survey: &Survey, donor: u64) -> Result<(), FetchError> {
        let reason = fetch::reason_to_keep(&self.dir, integrity::may_differ(&self.facts()))?;
        // The log must keep the entries that are applied during the transfer.
        let index_min = self.call(|applier| applier.hold_snapshot_files(true)).await?;
        let staged = fetch::fetch(&self.peers, survey, donor, &self.dir, index_min).await?;
        self.await_log(staged.index()).await?;
        let staged = self.catch_up(staged).await?;
        // The open files may be all that is left.
        if self.directory.is_log_gone() {
            return Err(FetchError::LostDirectory);
        }
        let index = staged.index();
        log_replaced(index, self.install(staged, reason).await?);
        self.directory.note_new_database();
        let mut facts = lock(&self.facts);
        self.repairs.fetch_add(1, Ordering::SeqCst);
        facts.damage.clear();
        facts.damage_corrected = false;
        facts.stalled = false;
        facts.verified = true;
        facts.repairs_in_last_day = fetch::repairs_in_last_day(&self.dir);
        Ok(())
    }

    /// Unless the applier is stalled, it applies these entries itself, so that their clients get responses.
    async fn await_log(&self, index: u64) -> Result<(), FetchError> {
        let began = Instant::now();
        loop {
            let status = self.member.published.status.get();
            if status.committed >= index && (status.applied >= index || lock(&self.facts).stalled) {
                return Ok(());
            }
            if began.elapsed() > LOG_PATIENCE {
                return Err(FetchError::LogBehind(index));
            }
            sleep(POLL).await;
        }
    }

    /// Leaves the applier paused.
    async fn catch_up(&self, staged: StagedDb) -> Result<StagedDb, FetchError> {
        let options = self.call(|applier| applier.state_options()).await?;
        let mut catch_up = blocking(move || Ok(staged.catch_up(options)?)).await?;
        let advance =
            |mut catch_up: CatchUp, target| blocking(move || Ok(catch_up.advance(target).map(|()| catch_up)?));
        let mut last_lag = u64::MAX;
        loop {
            let target = self.member.published.reader.view().applied_entry();
            let lag = target.index.saturating_sub(catch_up.index());
            if lag <= PAUSED_ENTRIES_MAX || lag >= std::mem::replace(&mut last_lag, lag) {
                break;
            }
            catch_up = advance(catch_up, target).await?;
        }
        let catch_up = advance(catch_up, self.call(Applier::pause_for_repair).await?).await?;
        blocking(move || Ok(catch_up.finish()?)).await
    }

    async fn install(&self, staged: StagedDb, reason: Reason) -> Result<Option<PathBuf>, FetchError> {
        self.call(move |applier| applier.repair_with(staged, reason)).await?;
        loop {
            match self.call(Applier::take_repair_result).await? {
                Some(result) => return Ok(result?),
                None => sleep(POLL).await,
            }
        }
    }

    async fn call<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Applier) -> T + Send + 'static,
    ) -> Result<T, FetchError> {
        self.member.call_applier(function).await.ok_or(FetchError::Stopped)
    }
}

pub(crate) fn log_replaced(index: u64, kept: Option<PathBuf>) {
    let kept = kept.map_or("not kept".to_owned(), |path| path.display().to_string());
    let fields = [("snapshot-index", index.into()), ("old-database", kept.into())];
    logging::warn("replaced the database with that of another member", &fields);
}
