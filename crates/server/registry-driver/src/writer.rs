//! Proposes what checks and exports want to write, one batch at a time. Every write compares revisions, so one whose
//! outcome is unknown can simply be made again.

use futures_util::future::join_all;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::etcdserverpb::{AlarmType, InternalRaftRequest};
use registry::checker::Verdict;
use registry::{InstanceId, Status, Write};
use state::command::Caller;
use state::{ApplyResponse, StateView};
use std::time::Duration;
use telemetry::logging;
use telemetry::metrics::Op;
use tokio::task::JoinHandle;

/// For the checks, and for each export.
pub const BATCH_MAX: usize = 128;
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(500);

/// With the verdict of a check, for the log.
pub type Item = (Write, Option<(InstanceId, Verdict)>);

pub struct Writer {
    handle: MemberHandle,
    batch: Option<JoinHandle<()>>,
}

impl Writer {
    pub fn new(handle: MemberHandle) -> Writer {
        Writer { handle, batch: None }
    }

    /// During the alarm NOSPACE, only deletions may follow.
    pub fn is_ready(&self, view: &StateView) -> bool {
        let handle = &self.handle;
        self.batch.as_ref().is_none_or(JoinHandle::is_finished)
            && handle.leader_id() != 0
            && !view.members().is_learner(handle.member_id())
            && view.alarms().all().iter().all(|alarm| alarm.alarm() == AlarmType::Nospace)
    }

    pub fn start(&mut self, batch: Vec<Item>) {
        if batch.is_empty() {
            return;
        }
        let (handle, mut leader) = (self.handle.clone(), self.handle.leader_changes());
        let first_leader = *leader.borrow();
        self.batch = Some(tokio::spawn(async move {
            tokio::select! {
                () = write_all(&handle, batch) => {}
                // The proposals may be lost, and their timeout is long.
                () = async { drop(leader.wait_for(|leader| *leader != first_leader).await) } => {}
            }
        }));
    }
}

async fn write_all(handle: &MemberHandle, batch: Vec<Item>) {
    let outcomes = join_all(batch.into_iter().map(|item| write(handle, item))).await;
    if let Some(error) = outcomes.into_iter().find_map(Result::err) {
        logging::warn("failed to write the state of a service; trying again", &[("error", error.to_string().into())]);
        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
    }
}

async fn write(handle: &MemberHandle, (write, verdict): Item) -> Result<(), Failure> {
    let txn = write.into_txn();
    handle.check_quota(state::quota::txn_cost(&txn)).await?;
    let auth = handle.view().auth().clone();
    let root = || Caller { username: "root".into(), auth_revision: auth.revision() };
    let caller = if auth.is_enabled() { root() } else { Caller::default() };
    let (outcome, _) =
        handle.propose_as(Op::Txn, caller, |entry: &mut InternalRaftRequest| entry.txn = Some(txn)).await?;
    if let (ApplyResponse::Txn(response), Some((id, verdict))) = (outcome.outline(), verdict)
        && response.succeeded
    {
        let instance = ("instance", id.path().into());
        match verdict {
            Verdict::Change(change) => {
                let status = ("status", Status::of_result(change.passing).name().into());
                logging::info(
                    "the health of an instance has changed",
                    &[instance, status, ("output", change.output.into())],
                );
            }
            Verdict::Deregister => logging::info("deregistered an instance after a long failure", &[instance]),
        }
    }
    Ok(())
}
