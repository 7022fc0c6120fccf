//! Permission checks. Used at apply, and by the services before they propose.

use proto::errors::ClientError;
use proto::etcdserverpb::{self as pb, request_op::Request};

use super::{Access, AuthStore, ROOT};
use crate::command::{AuthCommand, Caller};
use crate::lease::Leases;
use crate::versions::Version;

type CheckResult = Result<(), ClientError>;

impl AuthStore {
    /// The permission check of a transaction before it is proposed. Early patch releases of 3.4 to 3.6 check less at
    /// apply (docs/compatibility/log-entries.md). A transaction that they would execute but other members refuse must
    /// not get into the log.
    pub fn check_txn_before_proposal(
        &self,
        caller: &Caller,
        txn: &pb::TxnRequest,
        leases: &Leases,
        cluster: Option<Version>,
    ) -> CheckResult {
        match cluster {
            Some(version) if version < Version::V3_7 => self.check_txn(caller, txn, leases),
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the caller has the root role. Everyone passes if authentication is disabled.
    pub fn check_admin(&self, caller: &Caller) -> CheckResult {
        if !self.enabled {
            return Ok(());
        }
        if caller.username.is_empty() {
            return Err(ClientError::UserEmpty);
        }
        let user = self.user(&caller.username).ok_or(ClientError::UserNotFound)?;
        if user.has_role(ROOT) { Ok(()) } else { Err(ClientError::PermissionDenied) }
    }

    /// Whether the caller is authenticated.
    pub fn check_credentials(&self, caller: &Caller) -> CheckResult {
        if self.enabled && caller.username.is_empty() {
            return Err(ClientError::UserEmpty);
        }
        Ok(())
    }

    /// Whether the caller may read or write a key range.
    pub fn check_range(&self, caller: &Caller, access: Access, key: &[u8], range_end: &[u8]) -> CheckResult {
        if !self.enabled {
            return Ok(());
        }
        if caller.auth_revision == 0 {
            return Err(ClientError::UserEmpty);
        }
        if caller.auth_revision < self.revision {
            return Err(ClientError::AuthOldRevision);
        }
        let user = self.user(&caller.username).ok_or(ClientError::PermissionDenied)?;
        if user.has_role(ROOT) || self.permissions(user).allow(access, key, range_end) {
            Ok(())
        } else {
            Err(ClientError::PermissionDenied)
        }
    }

    /// A put needs write access to its key and to all keys of its lease, and read access for the previous value.
    pub fn check_put(&self, caller: &Caller, put: &pb::PutRequest, leases: &Leases) -> CheckResult {
        self.check_range(caller, Access::Write, &put.key, b"")?;
        self.check_lease_keys(caller, Access::Write, put.lease, leases)?;
        if put.prev_kv {
            self.check_range(caller, Access::Read, &put.key, b"")?;
        }
        Ok(())
    }

    /// A delete needs write access to its range, and read access for the previous values.
    pub fn check_delete_range(&self, caller: &Caller, delete: &pb::DeleteRangeRequest) -> CheckResult {
        self.check_range(caller, Access::Write, &delete.key, &delete.range_end)?;
        if delete.prev_kv {
            self.check_range(caller, Access::Read, &delete.key, &delete.range_end)?;
        }
        Ok(())
    }

    /// Checks the compares and both branches, including nested transactions.
    pub fn check_txn(&self, caller: &Caller, txn: &pb::TxnRequest, leases: &Leases) -> CheckResult {
        if !self.enabled {
            return Ok(());
        }
        for compare in &txn.compare {
            self.check_range(caller, Access::Read, &compare.key, &compare.range_end)?;
        }
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match &op.request {
            Some(Request::RequestRange(range)) => self.check_range(caller, Access::Read, &range.key, &range.range_end),
            Some(Request::RequestPut(put)) => self.check_put(caller, put, leases),
            Some(Request::RequestDeleteRange(delete)) => self.check_delete_range(caller, delete),
            Some(Request::RequestTxn(txn)) => self.check_txn(caller, txn, leases),
            None => Ok(()),
        })
    }

    /// Access to all keys of a lease: write access to revoke or attach to it, read access to list its keys. An unknown
    /// lease has no keys.
    ///
    /// An administrator passes even with an outdated auth revision: the leader proposes the revocation of expired
    /// leases as root, and users may change before that is applied.
    pub fn check_lease_keys(&self, caller: &Caller, access: Access, lease: i64, leases: &Leases) -> CheckResult {
        if self.check_admin(caller).is_ok() {
            return Ok(());
        }
        let Some(lease) = leases.get(lease) else {
            return Ok(());
        };
        lease.keys.iter().try_for_each(|key| self.check_range(caller, access, key, b""))
    }

    /// UserGet: for administrators and the user itself.
    pub fn check_user_get(&self, caller: &Caller, name: &str) -> CheckResult {
        match self.check_admin(caller) {
            Err(_) if caller.username == name => Ok(()),
            result => result,
        }
    }

    /// RoleGet: for administrators and users with the role.
    pub fn check_role_get(&self, caller: &Caller, role: &str) -> CheckResult {
        let holds = |name: &str| self.user(name).is_some_and(|user| user.has_role(role));
        match self.check_admin(caller) {
            Err(_) if holds(&caller.username) => Ok(()),
            result => result,
        }
    }

    /// The permission that an auth request needs at apply.
    pub(crate) fn check_command(&self, caller: &Caller, command: &AuthCommand, status_is_free: bool) -> CheckResult {
        match command {
            AuthCommand::Authenticate(_) => Ok(()),
            AuthCommand::Status if status_is_free => Ok(()),
            AuthCommand::UserGet(get) => self.check_user_get(caller, &get.name),
            AuthCommand::RoleGet(get) => self.check_role_get(caller, &get.role),
            AuthCommand::Status
            | AuthCommand::Enable
            | AuthCommand::Disable
            | AuthCommand::UserAdd(_)
            | AuthCommand::UserDelete(_)
            | AuthCommand::UserChangePassword(_)
            | AuthCommand::UserGrantRole(_)
            | AuthCommand::UserRevokeRole(_)
            | AuthCommand::UserList
            | AuthCommand::RoleList
            | AuthCommand::RoleAdd(_)
            | AuthCommand::RoleDelete(_)
            | AuthCommand::RoleGrantPermission(_)
            | AuthCommand::RoleRevokePermission(_) => self.check_admin(caller),
        }
    }
}
