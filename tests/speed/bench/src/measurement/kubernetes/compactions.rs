//! Compacts as Kubernetes does: in each period, up to the revision of one period before.

use super::connections::call;
use super::results::Compaction;
use super::run::{RETRY_PAUSE, Run};
use super::verdict::COMPACTION_SECS_MAX;
use crate::{BoxError, metrics};
use proto::etcdserverpb::CompactionRequest;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const FINISHED_COMPACTIONS: &str = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns after the last compaction of the run. One that takes longer than the period delays the next.
pub async fn compact_periodically(run: &Run) {
    let (mut revision, mut due) = (run.revision.get(), run.plan.compact_every);
    while due < run.plan.length {
        run.wait_until(due).await;
        while run.connections.connected_members().is_empty() && run.now() < run.plan.length {
            sleep(RETRY_PAUSE).await;
        }
        let (start, next_revision) = (run.now(), run.revision.get());
        if start >= run.plan.length {
            return;
        }
        let compaction = measure(run, revision).await;
        eprintln!("compaction at {:.0} s: {:.1} s", compaction.start_secs, compaction.secs());
        run.results.borrow_mut().compactions.push(compaction);
        revision = next_revision;
        // Counted from the actual start, so that watchers always have one period of history to resume in.
        due = if start > due + Duration::from_secs(1) { start } else { due } + run.plan.compact_every;
    }
}

async fn measure(run: &Run, revision: i64) -> Compaction {
    let (start, kills_before) = (run.now(), run.connections.kills());
    let time_limit = run.plan.length.saturating_sub(start) + Duration::from_secs_f64(COMPACTION_SECS_MAX);
    let outcome = timeout(time_limit, compact(run, revision)).await;
    let error = outcome.unwrap_or_else(|_| Err("it had not ended after the run".into())).err();
    Compaction {
        start_secs: start.as_secs_f64(),
        end_secs: run.now().as_secs_f64(),
        was_interrupted: error.is_some() && run.connections.kills() > kills_before,
        error: error.map(|why| why.to_string()),
    }
}

/// Returns when all connected members have removed the old revisions. The response tells that of the member that sends it, and
/// a metric tells it of the others.
async fn compact(run: &Run, revision: i64) -> Result<(), BoxError> {
    let (url, mut others) = (run.any_url()?, Vec::new());
    for member in run.connections.connected_members().into_iter().skip(1) {
        let url = run.members.http_url(member);
        others.push((metrics::read(&url, FINISHED_COMPACTIONS).await?, url));
    }
    call(&url, "KV/Compact", &CompactionRequest { revision, physical: true }).await?;
    for (before, url) in others {
        while metrics::read(&url, FINISHED_COMPACTIONS).await? <= before {
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}
