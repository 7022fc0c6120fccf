//! Accounts for the use of space: reports and metrics by prefix.
//!
//! Keys, bytes and writes come from the key index of a published view, so nothing here runs in the applier, and a write
//! does no work here.

mod metrics;
mod report;
mod window;

use config::PrefixMetricsConfig;
use member::context::MemberContext;
use member::failure::Failure;
use member::handle::on_reader_thread;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Semaphore;

pub use report::{Report, ReportRequest};

/// The state of accounting that all client threads share.
pub struct Accounting {
    member: Arc<MemberContext>,
    window: window::WriteWindow,
    /// Reports are made one at a time, so that they take at most one core.
    report_turn: Arc<Semaphore>,
    metrics: metrics::MetricsCache,
}

impl Accounting {
    pub fn new(member: &Arc<MemberContext>, metrics: PrefixMetricsConfig) -> Arc<Accounting> {
        Arc::new(Accounting {
            member: member.clone(),
            window: window::WriteWindow::default(),
            report_turn: Arc::new(Semaphore::new(1)),
            metrics: metrics::MetricsCache::new(metrics),
        })
    }

    /// Notes the revision at intervals, which gives the window in which writes are counted. Never ends.
    pub async fn sample_revisions(self: Arc<Self>) {
        loop {
            self.window.add(Instant::now(), self.member.view().revision());
            tokio::time::sleep(window::SAMPLE_INTERVAL).await;
        }
    }

    /// Waits for its turn, then reports on the newest view, on a reader thread.
    pub async fn report(self: Arc<Self>, request: ReportRequest) -> Result<Report, Failure> {
        let turn = self.report_turn.clone().acquire_owned().await;
        on_reader_thread(move || {
            let _turn = turn;
            report::make(&self, &request, &self.member.rules().current().quotas)
        })
        .await
    }
}
