//! The leader's jobs that bring flags into the replicated state. Each can be repeated, and interrupted anywhere.

use autopilot::stored::{self, Stored};
use grpc::auth::AuthService;
use member::handle::MemberHandle;
use member::leader_jobs::LeaderJob;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::*;
use state::command::Caller;
use std::path::PathBuf;
use std::time::Duration;
use telemetry::logging;
use telemetry::metrics::Op;
use tonic::Request;

const ROOT: &str = "root";

/// Stores `--cluster-size` and the token, unless the cluster has them.
pub struct StoreSettings {
    pub size: usize,
    pub token: String,
}

impl LeaderJob for StoreSettings {
    fn interval(&self) -> Duration {
        super::PAUSE
    }

    async fn step(&mut self, handle: &MemberHandle) {
        // The view first, so that the comparison sees any later change.
        let (view, Ok(known)) = (handle.view(), upkeep::stored_in(&handle.shared)) else { return };
        let pairs = match known {
            _ if !view.alarms().all().is_empty() => return,
            Stored { token: None, .. } => {
                vec![
                    (stored::TOKEN, self.token.clone()),
                    (stored::ID, format!("{:x}", handle.shared.identity.cluster_id)),
                ]
            }
            // The flag of one member must not shrink a cluster that it has joined.
            Stored { size: None, .. } => {
                vec![(stored::SIZE, self.size.max(view.members().voters().count()).to_string())]
            }
            Stored { .. } => return,
        };
        let root = Caller { username: ROOT.into(), auth_revision: view.auth().revision() };
        let caller = if view.auth().is_enabled() { root } else { Caller::default() };
        let (key, value) = pairs[0].clone();
        let is_unchanged = Compare {
            key: key.into(),
            result: CompareResult::Less as i32,
            target: CompareTarget::Mod as i32,
            target_union: Some(TargetUnion::ModRevision(view.revision() + 1)),
            ..Compare::default()
        };
        drop(view);
        let put = |(key, value): (&'static [u8], String)| {
            let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
            RequestOp { request: Some(request_op::Request::RequestPut(put)) }
        };
        let txn = TxnRequest {
            compare: vec![is_unchanged],
            success: pairs.into_iter().map(put).collect(),
            failure: Vec::new(),
        };
        let key = ("key", String::from_utf8_lossy(key).into_owned().into());
        match handle.propose_as(Op::Txn, caller, |entry: &mut InternalRaftRequest| entry.txn = Some(txn)).await {
            Ok(_) => logging::info("proposed a setting that the cluster lacked", &[key, ("value", value.into())]),
            Err(error) => {
                logging::warn("failed to store a setting of the cluster", &[key, ("error", error.to_string().into())])
            }
        }
    }
}

/// `--enable-auth`
pub struct EnableAuth {
    pub password_file: PathBuf,
}

impl LeaderJob for EnableAuth {
    fn interval(&self) -> Duration {
        super::PAUSE
    }

    async fn step(&mut self, handle: &MemberHandle) {
        if handle.view().auth().is_enabled() {
            return;
        }
        match self.enable(handle).await {
            Ok(()) => logging::info("switched authentication on, because of --enable-auth", &[]),
            Err(error) => logging::warn("failed to switch authentication on", &[("error", error.message().into())]),
        }
    }
}

impl EnableAuth {
    /// The calls have no caller, so they fail if another leader has switched authentication on meanwhile.
    async fn enable(&self, handle: &MemberHandle) -> Result<(), tonic::Status> {
        let (service, users) = (AuthService { handle: handle.clone() }, handle.view().auth().clone());
        let (name, password) =
            (ROOT.to_owned(), super::read_password(&self.password_file).map_err(tonic::Status::unknown)?);
        if users.user(ROOT).is_some() {
            // It may be a user that can't have a password.
            service.user_delete(Request::new(AuthUserDeleteRequest { name: name.clone() })).await?;
        }
        service.user_add(Request::new(AuthUserAddRequest { name, password, ..Default::default() })).await?;
        service
            .user_grant_role(Request::new(AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() }))
            .await?;
        service.auth_enable(Request::new(AuthEnableRequest {})).await.map(drop)
    }
}
