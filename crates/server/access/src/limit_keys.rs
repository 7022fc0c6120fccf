//! Guards the keys under `/quorate/limits/` and the cluster's settings: their values must be valid, and with authentication
//! on only root may change them. This is checked before the proposal, since members of etcd would apply the entry anyway.

use super::Credentials;
use admission::prefix_map::overlaps;
use admission::request::KvRequest;
use admission::rules::{self, PREFIX, PREFIX_END};
use autopilot::stored;
use member::failure::Failure;
use member::handle::MemberHandle;
use mvcc::Image;
use proto::etcdserverpb::{PutRequest, TxnRequest};
use tonic::Code;

/// The applier copies the table of limits for each change.
const LIMIT_KEYS_MAX: i64 = 10_000;
/// Far more than all settings together.
const SETTINGS_BYTES_MAX: u64 = 16 << 10;

/// Whether the transaction comes from `etcdctl autopilot`. Even a full database accepts those.
pub fn changes_only_settings(handle: &MemberHandle, txn: &TxnRequest) -> bool {
    stored::is_rewrite(txn, handle.cluster_id()) && state::quota::txn_cost(txn) <= SETTINGS_BYTES_MAX
}

/// Why a limit or a setting can't be put.
#[derive(Debug, thiserror::Error)]
enum PutError {
    #[error("a setting can't have a lease")]
    SettingWithLease,
    #[error("a limit can't have a lease")]
    LimitWithLease,
    #[error("there are {LIMIT_KEYS_MAX} limits already")]
    TooManyLimits,
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Limit(admission::error::LimitError),
}

impl Credentials {
    /// Fails if a write must not be proposed because of its effect on limits or on the cluster's settings.
    pub async fn change_limits(&self, handle: &MemberHandle, request: KvRequest<'_>) -> Result<(), Failure> {
        let mut may_change = false;
        request.for_each(&mut |op| may_change |= writes_limits(op));
        if may_change { Box::pin(self.check_limit_keys(handle, request)).await } else { Ok(()) }
    }

    /// Fails if a lease must not be revoked because a limit is attached to it.
    pub async fn revoke_limits(&self, handle: &MemberHandle, lease: i64) -> Result<(), Failure> {
        if handle.guard().is_enabled() && handle.rules().current().uses_lease(lease) {
            Box::pin(self.manage_users(handle)).await?;
        }
        Ok(())
    }

    async fn check_limit_keys(&self, handle: &MemberHandle, request: KvRequest<'_>) -> Result<(), Failure> {
        let mut ops = Vec::new();
        request.for_each(&mut |op| ops.extend(writes_limits(op).then_some(op)));
        if let Err(refusal) = self.manage_users(handle).await {
            // The refusal was based on a linearizable view, so this view has all limits that were set before.
            let view = handle.view();
            return if ops.iter().any(|op| needs_root(view.kv(), *op)) { Err(refusal.into()) } else { Ok(()) };
        }
        let view = handle.view();
        for op in ops {
            let KvRequest::Put(put) = op else { continue };
            let (what, checked) = match rules::is_limit_key(&put.key) {
                true => ("limit", check_put(view.kv(), put)),
                false => ("setting", check_setting(put)),
            };
            checked.map_err(|why| {
                let key = gotext::quote_bytes(&put.key[..put.key.len().min(200)]);
                Failure::Refused(Code::InvalidArgument, format!("etcdserver: invalid {what} {key}: {why}"))
            })?;
        }
        Ok(())
    }
}

fn writes_limits(op: KvRequest<'_>) -> bool {
    match op {
        KvRequest::Put(put) => rules::is_limit_key(&put.key) || stored::is_setting(&put.key),
        KvRequest::Delete(delete) => {
            [PREFIX, stored::PREFIX].iter().any(|prefix| overlaps(prefix, &delete.key, &delete.range_end))
        }
        KvRequest::Range(_) | KvRequest::Txn(_) => false,
    }
}

/// A wider range may be deleted by anyone with the permission, as in etcd, as long as it holds no guarded key.
fn needs_root(keys: &Image, op: KvRequest<'_>) -> bool {
    let (key, range_end) = op.keys();
    if rules::has_only_limit_keys(key, range_end) || (range_end.is_empty() && stored::is_setting(key)) {
        return true;
    }
    let is_before_end = |other: &[u8]| range_end == [0] || other < range_end;
    let is_in_range = |other: &[u8]| key <= other && is_before_end(other);
    let limits_end = if is_before_end(PREFIX_END) { PREFIX_END } else { range_end };
    (overlaps(PREFIX, key, range_end) && keys.count(key.max(PREFIX), limits_end) > 0)
        || stored::KEYS.into_iter().any(|name| is_in_range(name) && keys.key_meta(name).is_some())
        || keys.keys(stored::RECORDS, stored::RECORDS_END).any(|(name, _)| is_in_range(name))
}

fn check_setting(put: &PutRequest) -> Result<(), PutError> {
    if put.lease != 0 {
        return Err(PutError::SettingWithLease);
    }
    if put.ignore_value { Ok(()) } else { stored::validate(&put.key, &put.value).map_err(PutError::Invalid) }
}

fn check_put(keys: &Image, put: &PutRequest) -> Result<(), PutError> {
    if put.lease != 0 {
        return Err(PutError::LimitWithLease);
    }
    if keys.key_meta(&put.key).is_none() && keys.count(PREFIX, PREFIX_END) >= LIMIT_KEYS_MAX {
        return Err(PutError::TooManyLimits);
    }
    if put.ignore_value { Ok(()) } else { rules::validate(&put.key, &put.value).map_err(PutError::Limit) }
}
