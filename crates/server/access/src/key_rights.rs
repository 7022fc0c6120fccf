//! Checks permissions on keys before a request is served.
//!
//! A read is checked against the view that it reads, so permissions and keys are of one revision. Writes are checked at
//! apply. Before a proposal they are checked only if members of older releases would not do so
//! ([`Credentials::write_txn`]), or before costly work.

use super::credentials::Credentials;
use admission::request::KvRequest;
use admission::write::Write;
use bytes::Bytes;
use member::handle::MemberHandle;
use proto::calls::Method;
use proto::errors::ClientError;
use proto::etcdserverpb::{RangeRequest, TxnRequest, WatchCreateRequest};
use state::StateView;
use state::auth::{Access, AuthStore};
use state::command::Caller;

type Check = Result<(), ClientError>;

/// The user that was permitted to watch. The default stands for any caller while authentication is off.
#[derive(Clone, Debug, Default)]
pub struct WatchingUser {
    name: String,
    /// The hash of the user's password at that time, if the caller has shown a token.
    password_hash: Option<Bytes>,
}

impl WatchingUser {
    /// Whether the caller was permitted to watch only because authentication was off.
    pub fn is_anonymous(&self) -> bool {
        self.name.is_empty()
    }

    /// Whether the caller logged in with a password that has been changed since.
    pub fn has_old_password(&self, auth: &AuthStore) -> bool {
        let hashes = self.password_hash.as_ref().zip(auth.user(&self.name));
        auth.is_enabled() && hashes.is_some_and(|(hash, user)| *hash != user.stored.password)
    }
}

/// The key from which a watch without a key starts. As the end of a range it means that there is no end.
const FIRST_KEY: &[u8] = b"\0";

impl Credentials {
    /// Checks the caller against the auth store of this view.
    async fn check_caller(
        &self,
        handle: &MemberHandle,
        view: &StateView,
        check: impl FnOnce(&AuthStore, &Caller) -> Check,
    ) -> Check {
        self.checked_caller(handle, view, check).await.map(drop)
    }

    /// Like [`Credentials::check_caller`], but returns the caller, which is empty if authentication is off.
    async fn checked_caller(
        &self,
        handle: &MemberHandle,
        view: &StateView,
        check: impl FnOnce(&AuthStore, &Caller) -> Check,
    ) -> Result<Caller, ClientError> {
        let auth = view.auth();
        if !auth.is_enabled() {
            return Ok(Caller::default());
        }
        let guard = handle.guard();
        if guard.revision() != auth.revision() || !guard.is_enabled() {
            // The effects of the newest entry on tokens may still be in progress.
            guard.settled(view.applied_entry().index).await;
        }
        let caller = self.caller(handle).await?;
        check(auth, &caller).map(|()| caller)
    }

    /// Permission to read a range of keys in this view.
    pub async fn range(&self, handle: &MemberHandle, view: &StateView, key: &[u8], range_end: &[u8]) -> Check {
        self.check_caller(handle, view, |auth, caller| auth.check_range(caller, Access::Read, key, range_end)).await
    }

    /// Permission for the reads of a transaction in this view.
    pub async fn read_txn(&self, handle: &MemberHandle, view: &StateView, txn: &TxnRequest) -> Check {
        let leases = view.leases();
        self.check_caller(handle, view, |auth, caller| auth.check_txn(caller, txn, leases)).await
    }

    /// Permission for the keys of a request, by this member's state.
    pub async fn key_request(&self, handle: &MemberHandle, request: KvRequest<'_>) -> Check {
        let (view, (key, range_end)) = (handle.view(), request.keys());
        self.check_caller(handle, &view, |auth, caller| match request {
            KvRequest::Range(_) => auth.check_range(caller, Access::Read, key, range_end),
            KvRequest::Put(_) | KvRequest::Delete(_) => auth.check_range(caller, Access::Write, key, range_end),
            KvRequest::Txn(txn) => auth.check_txn(caller, txn, view.leases()),
        })
        .await
    }

    /// Permission to watch keys, by this member's state. A range that ends at `\0` has no end, even
    /// if its key is greater.
    pub async fn watch(&self, handle: &MemberHandle, create: &WatchCreateRequest) -> Result<WatchingUser, ClientError> {
        let key = if create.key.is_empty() { FIRST_KEY } else { &create.key };
        let check = |auth: &AuthStore, caller: &Caller| auth.check_range(caller, Access::Read, key, &create.range_end);
        let view = handle.view();
        let name = self.checked_caller(handle, &view, check).await?.username;
        let user = view.auth().user(&name).filter(|_| self.has_token());
        Ok(WatchingUser { password_hash: user.map(|user| user.stored.password.clone()), name })
    }

    /// Permission to continue a watch after users or permissions have changed. The token may have expired in the
    /// meantime, so only its user is checked.
    pub async fn watch_on(&self, handle: &MemberHandle, watcher: &WatchingUser, key: &[u8], range_end: &[u8]) -> Check {
        let view = handle.view();
        if watcher.is_anonymous() {
            return self.range(handle, &view, key, range_end).await;
        }
        let auth = view.auth();
        if self.has_token() && auth.is_enabled() && auth.user(&watcher.name).is_none() {
            return Err(ClientError::InvalidAuthToken);
        }
        let caller = Caller { username: watcher.name.clone(), auth_revision: auth.revision() };
        auth.check_range(&caller, Access::Read, key, range_end)
    }

    /// Permission to renew a lease (write) or to list its keys (read): access to all keys attached to it.
    pub async fn lease(&self, handle: &MemberHandle, access: Access, id: i64) -> Check {
        let view = handle.view();
        let leases = view.leases();
        self.check_caller(handle, &view, |auth, caller| {
            auth.check_credentials(caller)?;
            if auth.check_admin(caller).is_ok() {
                return Ok(());
            }
            auth.check_lease_keys(caller, access, id, leases)
        })
        .await
    }

    /// Permission to read these keys, by this member's state.
    pub async fn keys(&self, handle: &MemberHandle, keys: impl Iterator<Item = &[u8]>) -> Check {
        let mut keys = keys;
        self.check_caller(handle, &handle.view(), |auth, caller| {
            keys.try_for_each(|key| auth.check_range(caller, Access::Read, key, b""))
        })
        .await
    }

    /// Permission to list all leases: read access to every key that is attached to one.
    pub async fn all_leases(&self, handle: &MemberHandle) -> Check {
        let view = handle.view();
        let leases = view.leases();
        self.check_caller(handle, &view, |auth, caller| {
            auth.check_credentials(caller)?;
            if auth.check_admin(caller).is_ok() {
                return Ok(());
            }
            leases.iter().try_for_each(|lease| auth.check_lease_keys(caller, Access::Read, lease.id, leases))
        })
        .await
    }

    /// Permission for a transaction, checked before it is proposed while the cluster may have members of early patch
    /// releases of 3.4 to 3.6, which do not check all of it at apply (docs/compatibility/log-entries.md).
    pub async fn write_txn(&self, handle: &MemberHandle, txn: &TxnRequest) -> Check {
        if !handle.guard().is_enabled() {
            return Ok(());
        }
        self.check_linearizable(handle, |view, auth, caller| {
            auth.check_txn_before_proposal(caller, txn, view.leases(), view.versions().cluster)
        })
        .await
    }

    /// The check that a write must pass at apply, ahead of its proposal.
    pub async fn write(&self, handle: &MemberHandle, write: Write<'_>) -> Check {
        if !handle.guard().is_enabled() {
            return Ok(());
        }
        self.check_linearizable(handle, |view, auth, caller| match write {
            Write::Put(put) => auth.check_put(caller, put, view.leases()),
            Write::Txn(txn) => auth.check_txn(caller, txn, view.leases()),
        })
        .await
    }

    /// Permission to wait in a queue of keys: the caller must be able to read the keys ahead of its own.
    pub async fn queue(&self, handle: &MemberHandle, keys: &RangeRequest) -> Check {
        if !handle.guard().is_enabled() {
            return Ok(());
        }
        self.check_linearizable(handle, |_, auth, caller| {
            auth.check_range(caller, Access::Read, &keys.key, &keys.range_end)
        })
        .await
    }

    /// Permission to manage users, checked before a password is hashed.
    pub async fn manage_users(&self, handle: &MemberHandle) -> Check {
        self.check_linearizable(handle, |_, auth, caller| auth.check_admin(caller)).await
    }

    /// Accepts based on this member's state, but refuses only after a linearizable read, because another member may
    /// just have granted the permission.
    async fn check_linearizable(
        &self,
        handle: &MemberHandle,
        check: impl Fn(&StateView, &AuthStore, &Caller) -> Check,
    ) -> Check {
        let view = handle.view();
        if self.check_caller(handle, &view, |auth, caller| check(&view, auth, caller)).await.is_ok() {
            return Ok(());
        }
        handle.read_index().await?;
        let view = handle.view();
        self.check_caller(handle, &view, |auth, caller| check(&view, auth, caller)).await
    }

    /// Permission for a promotion that another member forwards, as for the call itself.
    pub async fn promote(&self, handle: &MemberHandle) -> Check {
        self.require(handle, Method::MemberPromote.privilege()).await.map(|_| ())
    }
}
