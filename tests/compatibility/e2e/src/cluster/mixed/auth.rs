//! Tests during the replacements if authentication is on: users with tokens, leases that expire or stay, and updates of
//! learners.

use super::{MixedCluster, until};
use crate::BoxError;
use crate::cluster::RECOVERY;
use crate::cluster::client::MemberClient;
use crate::cluster::load::Shared;
use crate::cluster::session::Session;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
    PutRequest,
};
use std::time::{Duration, Instant};

const ROOT: &str = "root";
const ENDING_SECS: i64 = 2;
const LASTING_SECS: i64 = 10_000;
const LASTING: &str = "lease/lasts";

/// The sessions of all clients, if they must log in.
#[derive(Default)]
pub(super) struct Sessions(Option<Vec<Session>>);

impl Sessions {
    pub(super) fn new(auth_enabled: bool) -> Sessions {
        Sessions(auth_enabled.then(Vec::new))
    }

    pub(super) fn are_needed(&self) -> bool {
        self.0.is_some()
    }

    /// The session of a new client: root, or without credentials if authentication is off.
    pub(super) fn client(&mut self) -> Session {
        let Some(sessions) = &mut self.0 else { return Session::default() };
        let session = Session::new(ROOT, ROOT);
        sessions.push(session.clone());
        session
    }

    /// Checks that no token was refused right after it was issued.
    pub(super) fn judge(&self, shared: &Shared) {
        let sessions: Vec<_> = self.0.iter().flatten().map(Session::summary).collect();
        if !sessions.is_empty() {
            println!("    logins of each client: {:?}", sessions.iter().map(|(logins, _)| logins).collect::<Vec<_>>());
        }
        sessions.into_iter().flat_map(|(_, refused)| refused).for_each(|text| shared.history().violation(text));
    }
}

/// Enables authentication, with the user root.
pub(super) async fn enable(member: &MemberClient) -> Result<(), BoxError> {
    let mut auth = AuthClient::new(member.channel());
    auth.role_add(AuthRoleAddRequest { name: ROOT.into() }).await?;
    let user = AuthUserAddRequest { name: ROOT.into(), password: ROOT.into(), ..AuthUserAddRequest::default() };
    auth.user_add(user).await?;
    auth.user_grant_role(AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() }).await?;
    auth.auth_enable(AuthEnableRequest {}).await?;
    Ok(())
}

/// Checks that a user can log in.
pub(super) async fn logs_in(member: &MemberClient, name: &str, password: &str) -> Result<(), BoxError> {
    let request = AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
    AuthClient::new(member.channel()).authenticate(request).await?;
    Ok(())
}

impl MixedCluster {
    /// Writes a key with its own lease.
    async fn put_leased(&self, key: &str, ttl: i64) -> Result<(), BoxError> {
        let lease = until(|| self.any_member().grant(ttl)).await?.id;
        let put = PutRequest { key: key.to_owned().into(), lease, ..PutRequest::default() };
        until(|| self.any_member().put_with(put.clone())).await?;
        Ok(())
    }

    /// Writes a key whose lease will expire while members are replaced. Returns the key.
    pub(super) async fn begin_lease(&self, index: usize) -> Result<String, BoxError> {
        if until(|| self.any_member().get(LASTING, false)).await?.kvs.is_empty() {
            self.put_leased(LASTING, LASTING_SECS).await?;
        }
        let key = format!("lease/ends/{index}");
        self.put_leased(&key, ENDING_SECS).await?;
        Ok(key)
    }

    /// Waits until the key is deleted with its lease. The key with the long lease must still exist.
    pub(super) async fn end_lease(&self, key: &str) -> Result<(), BoxError> {
        let deadline = Instant::now() + RECOVERY;
        while !until(|| self.any_member().get(key, false)).await?.kvs.is_empty() {
            if Instant::now() > deadline {
                return Err(format!("the lease of {key} does not expire").into());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        match until(|| self.any_member().get(LASTING, false)).await?.kvs.len() {
            1 => Ok(()),
            _ => Err(format!("{LASTING} was deleted before its lease expired").into()),
        }
    }
}

/// Updates the peer URL of a learner through another member. It must stay a learner.
pub(super) async fn update_learner(member: &MemberClient, id: u64, url: &str) -> Result<(), BoxError> {
    let urls = [url.to_owned()];
    let known = until(|| member.member_update(id, &urls)).await?.members;
    match known.iter().find(|member| member.id == id) {
        Some(member) if member.is_learner => Ok(()),
        other => Err(format!("a learner is {other:?} after an update").into()),
    }
}
