//! Whether reads and writes work at this member. A member applies only what its own disk has synced, so a write also probes
//! that disk.

use crate::Doctor;
use diagnosis::attempts::{Attempts, RETRY_PAUSE};
use member::failure::Failure;
use member::handle::MemberHandle;
use peer::WriteProof;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, InternalRaftRequest};
use proto::quoratepb::Attempt;
use state::command::Caller;
use std::time::{Duration, Instant};
use telemetry::metrics::Op;

/// The greatest age at which a write probe still counts as recent.
const WRITE_AGE_MAX: Duration = Duration::from_secs(2);

impl Doctor {
    /// The write and the read. Without a leader, neither is tried.
    pub(crate) async fn probe(&self, proof: WriteProof) -> Option<(Attempt, Attempt)> {
        let (_, handle) = self.running.get().filter(|_| self.member.status().has_leader())?;
        let timeout = 2 * self.timeout();
        let write = async {
            let age_max = match proof {
                WriteProof::Fresh => Duration::ZERO,
                WriteProof::Read => return Attempt::default(),
                _ if self.timeline().proves_writes(self.started_at.elapsed()) => {
                    return Attempt::default();
                }
                WriteProof::Recent | WriteProof::RecentWithNewLinks => WRITE_AGE_MAX,
            };
            self.write.get(age_max, attempt(timeout, || list_alarms(handle))).await
        };
        let read = attempt(timeout, || async { Ok(handle.catch_up().await?) });
        Some(tokio::join!(write, read))
    }

    pub(crate) async fn can_write_now(&self) -> bool {
        self.probe(WriteProof::Fresh).await.is_some_and(|(write, _)| !write.has_failed())
    }
}

/// The smallest entry that changes nothing, and that members of etcd understand.
async fn list_alarms(handle: &MemberHandle) -> Result<(), Failure> {
    let request = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
    let fill = |entry: &mut InternalRaftRequest| entry.alarm = Some(request);
    handle.propose_as(Op::Alarm, Caller::default(), fill).await.map(drop)
}

async fn attempt<F: Future<Output = Result<(), Failure>>>(timeout: Duration, request: impl Fn() -> F) -> Attempt {
    let mut attempts = Attempts::default();
    let repeat = async {
        loop {
            let began = Instant::now();
            if !attempts.note(request().await.map(|()| began.elapsed()).map_err(|failure| failure.to_string())) {
                return;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    let _late = tokio::time::timeout(timeout, repeat).await;
    attempts.finish(timeout)
}
