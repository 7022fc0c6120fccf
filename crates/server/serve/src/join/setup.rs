//! The jobs that store the values of flags in the replicated state. Each job can be repeated, and interrupted at any
//! point.

use super::WaitLog;
use autopilot_driver::AutopilotDriver;
use datadir::joining::procedure::PAUSE;
use grpc::auth::AuthService;
use member::handle::MemberHandle;
use proto::etcdserverpb::*;
use state::command::Caller;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use telemetry::logging;
use telemetry::metrics::Op;
use tonic::Request;

const ROOT: &str = "root";
/// After this many turns, a follower does the job. Its leader then evidently lacks the flag, or runs etcd or an earlier
/// release.
const FOLLOWER_WAIT_TURNS: u32 = 4;

/// Stores `--cluster-size` and the token unless the cluster has them, and undoes what a copy or a deletion has done to the
/// keys of the settings. Never ends.
pub async fn store_settings(handle: MemberHandle, autopilot: Arc<AutopilotDriver>) {
    let mut due_turns = 0;
    loop {
        tokio::time::sleep(PAUSE).await;
        due_turns = if autopilot.settings_repair().is_some() { due_turns + 1 } else { 0 };
        let is_leader = handle.status().get().leader == handle.member_id();
        let stands_in = due_turns > FOLLOWER_WAIT_TURNS && autopilot.has_settings_record();
        if (is_leader && due_turns > 0) || stands_in {
            repair_settings(&handle, &autopilot).await;
        }
    }
}

/// Several members may do this at once: the transaction fails if the keys have changed.
async fn repair_settings(handle: &MemberHandle, autopilot: &AutopilotDriver) {
    // This member may not have applied the newest settings yet, and no comparison sees their deletion.
    let Some(txn) = handle.read_index().await.ok().and_then(|()| autopilot.settings_repair()) else { return };
    let users = handle.view().auth().clone();
    let root = Caller { username: ROOT.into(), auth_revision: users.revision() };
    let caller = if users.is_enabled() { root } else { Caller::default() };
    let writes = txn.success.clone();
    match handle.propose_as(Op::Txn, caller, |entry: &mut InternalRaftRequest| entry.txn = Some(txn)).await {
        Ok(_) => writes.iter().for_each(log_write),
        Err(error) => logging::warn("failed to store a setting of the cluster", &[("error", error.to_string().into())]),
    }
}

fn log_write(op: &RequestOp) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned().into();
    match &op.request {
        Some(request_op::Request::RequestPut(PutRequest { key, value, .. })) => {
            logging::info("proposed a setting that the cluster lacked", &[("key", text(key)), ("value", text(value))]);
        }
        Some(request_op::Request::RequestDeleteRange(DeleteRangeRequest { key, .. })) => {
            logging::info("proposed to delete a setting that is not this cluster's own", &[("key", text(key))]);
        }
        _ => {}
    }
}

/// `--enable-auth`. Never ends.
///
/// A follower does this in place of a leader without the flag. Otherwise a rolling restart that adds the flag would
/// wait forever for its first member, which is not ready until authentication is on.
pub async fn enable_auth(handle: MemberHandle, password_file: PathBuf) {
    let mut log = WaitLog::default();
    let mut due_turns = 0;
    loop {
        tokio::time::sleep(PAUSE).await;
        let status = handle.status();
        let is_due = status.has_leader() && !status.is_learner() && !handle.view().auth().is_enabled();
        due_turns = if is_due { due_turns + 1 } else { 0 };
        if status.is_learner() && handle.awaits_auth() {
            log.note("requests of clients wait until authentication is on", "a learner can't switch it on");
        }
        let is_leader = status.get().leader == handle.member_id();
        let is_its_turn = (is_leader && is_due) || due_turns > FOLLOWER_WAIT_TURNS;
        // A member that is behind must not act on an old state.
        if !is_its_turn || handle.read_index().await.is_err() || handle.view().auth().is_enabled() {
            continue;
        }
        match switch_on(&handle, &password_file).await {
            Ok(()) => logging::info("switched authentication on, because of --enable-auth", &[]),
            Err(error) => log.note("failed to switch authentication on", error.message()),
        }
        // Members that try at once undo each other's steps, so a follower waits again.
        due_turns = 0;
    }
}

/// The calls have no caller, so they fail if another member has switched authentication on meanwhile. The last one fails
/// unless root is complete.
async fn switch_on(handle: &MemberHandle, password_file: &Path) -> Result<(), tonic::Status> {
    let service = AuthService { handle: handle.clone() };
    let users = handle.view().auth().clone();
    let name = ROOT.to_owned();
    let password = super::read_password(password_file).map_err(|error| tonic::Status::unknown(error.to_string()))?;
    if users.user(ROOT).is_some() {
        // It may be a user that can't have a password.
        service.user_delete(Request::new(AuthUserDeleteRequest { name: name.clone() })).await?;
    }
    service.user_add(Request::new(AuthUserAddRequest { name, password, ..Default::default() })).await?;
    service.user_grant_role(Request::new(AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() })).await?;
    service.auth_enable(Request::new(AuthEnableRequest {})).await.map(drop)
}
