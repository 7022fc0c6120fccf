//! Looks for faults of the archive that the writer can't see in its own log and store: the member gets no entries from
//! the cluster, or another member writes to a different store under the same URL.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use archive::Run;
use futures_util::future::join_all;
use peer::{PeerClient, ReportRequest};
use proto::etcdserverpb::Member;
use proto::quoratepb::MemberReport;
use telemetry::logging::lines::archive as lines;

use super::SharedArchiveState;
use member::handle::MemberHandle;

/// Short enough to reuse the connections to the other members.
const INTERVAL: Duration = Duration::from_secs(4);
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Ends when the member stops.
pub async fn run(archive: Arc<SharedArchiveState>, handle: MemberHandle) {
    tokio::select! {
        () = keep_confirming(&archive, &handle) => {}
        () = look_for_second_archives(&archive, &handle) => {}
        () = handle.stopped() => {}
    }
}

/// Adds what other members need for the same check.
pub fn add_to_report(archive: &SharedArchiveState, report: &mut MemberReport) {
    if let Some(run) = archive.status().run {
        report.archive_url.clone_from(&archive.url);
        report.archived_after_index = run.after_index;
        report.archived_last_index = run.last_index;
    }
}

async fn keep_confirming(archive: &SharedArchiveState, handle: &MemberHandle) {
    loop {
        if archive.confirm_current(handle).await {
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

async fn look_for_second_archives(archive: &SharedArchiveState, handle: &MemberHandle) {
    let peers = handle.peer_client();
    // The members with another store. One that doesn't answer stays here, because its silence has fixed nothing.
    let mut separate = BTreeSet::new();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let own_run = archive.status().run;
        let mut others = handle.view().members().to_proto();
        others.retain(|member| own_run.is_some() && member.id != handle.member_id());
        separate.retain(|id| others.iter().any(|member| member.id == *id));
        for report in join_all(others.iter().map(|member| report_of(peers, member))).await.into_iter().flatten() {
            let run = Run { after_index: report.archived_after_index, last_index: report.archived_last_index };
            // Members with different URLs are meant to have different archives.
            if report.archive_url == archive.url && own_run.is_some_and(|own| own.overlaps(run)) {
                separate.insert(report.id);
            } else {
                separate.remove(&report.id);
            }
        }
        let is_unshared = !separate.is_empty();
        let was_unshared = archive.replace_unshared(is_unshared);
        if is_unshared && !was_unshared {
            lines::not_shared(&archive.url);
        }
    }
}

/// `None` if the member doesn't answer, or runs etcd.
async fn report_of(peers: &PeerClient, member: &Member) -> Option<MemberReport> {
    let (_, report) = peers.report_of(member, ReportRequest::Plain, REPORT_TIMEOUT).await.ok()?;
    report
}
