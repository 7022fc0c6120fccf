//! Repairs a running member: runs each of the steps of `node::repair_steps` on its thread, and waits between them.

use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use disk::RealDisk;
use node::Applier;
use node::repair_steps::{self, AwaitLog, Step};
use telemetry::logging;
use tokio::time::sleep;

use crate::IntegrityDriver;
use crate::fetch::{self, FetchError, blocking};
use crate::survey::Survey;

/// How long the member may take to commit the entries that the donor had.
const LOG_WAIT_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(10);
/// See [`repair_steps::begin`].
const PAUSED_ENTRIES_MAX: u64 = 500;

impl IntegrityDriver {
    /// Changes nothing if it fails.
    pub(crate) async fn repair_from(&self, survey: &Survey, donor: u64) -> Result<(), FetchError> {
        let outcome = self.fetch_and_install(survey, donor).await;
        let has_failed = outcome.is_err();
        self.member.call_applier(move |applier| repair_steps::end(applier, has_failed)).await;
        outcome
    }

    async fn fetch_and_install(&self, survey: &Survey, donor: u64) -> Result<(), FetchError> {
        let mut step = repair_steps::begin(&RealDisk, &self.dir, &self.facts(), PAUSED_ENTRIES_MAX)?;
        loop {
            step = match step {
                Step::OnApplier(step) => self.call(move |applier| step.run(applier)).await?,
                Step::Fetch(step) => {
                    let staged = fetch::fetch(&self.peers, survey, donor, &self.dir, step.index_min()).await?;
                    step.finish(staged)
                }
                Step::AwaitLog(step) => self.await_log(step).await?,
                Step::OnDisk(step) => {
                    let applied = self.member.view().applied_entry();
                    blocking(move || Ok(step.run(applied)?)).await?
                }
                // The open files may be all that is left.
                Step::Install(_) if self.directory.is_log_gone() => return Err(FetchError::LostDirectory),
                Step::Install(step) => self.call(move |applier| step.run(applier)).await?,
                Step::AwaitResult(step) => {
                    let next = self.call(move |applier| step.poll(applier)).await??;
                    if matches!(next, Step::AwaitResult(_)) {
                        sleep(POLL).await;
                    }
                    next
                }
                Step::Done { index, kept } => {
                    log_replaced(index, kept);
                    self.note_repaired();
                    return Ok(());
                }
            };
        }
    }

    fn note_repaired(&self) {
        self.directory.note_new_database();
        let mut facts = self.facts.lock();
        self.repairs.fetch_add(1, Ordering::SeqCst);
        facts.damage.clear();
        facts.damage_corrected = false;
        facts.stalled = false;
        facts.verified = true;
        facts.repairs_in_last_day = fetch::repairs_in_last_day(&self.dir);
    }

    async fn await_log(&self, mut step: AwaitLog) -> Result<Step, FetchError> {
        let began = Instant::now();
        loop {
            let status = self.member.status().get();
            let is_stalled = self.facts.lock().stalled;
            step = match step.poll(&status, is_stalled) {
                Step::AwaitLog(step) => step,
                next => return Ok(next),
            };
            if began.elapsed() > LOG_WAIT_MAX {
                return Err(FetchError::LogBehind(step.staged().index()));
            }
            sleep(POLL).await;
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
