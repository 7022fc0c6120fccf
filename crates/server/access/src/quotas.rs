//! Checks a write against the quotas on its prefixes before it is proposed. The check must never run at apply, because
//! members that run etcd don't know these quotas and would get a different state.

use super::Credentials;
use admission::reservations::Reservation;
use admission::rules::PrefixQuota;
use admission::shortages::Cause;
use admission::write::Write;
use bytes::Bytes;
use member::failure::Failure;
use member::handle::MemberHandle;
use std::collections::BTreeMap;
use std::time::Instant;

/// The space that a write holds until its outcome is known.
#[must_use]
pub struct ReservedSpace(Option<Box<Reservation>>);

impl ReservedSpace {
    /// Settles the reservation with the outcome of the proposal. After a timeout or a leader change, the entry may
    /// still be applied.
    pub fn settle<T>(self, outcome: Result<T, Failure>) -> Result<T, Failure> {
        if let Some(reservation) = self.0
            && !outcome.as_ref().is_err_and(Failure::is_undecided)
        {
            reservation.release();
        }
        outcome
    }
}

impl Credentials {
    /// Reserves the space that a write needs, or refuses it.
    pub async fn reserve_space(&self, handle: &MemberHandle, write: Write<'_>) -> Result<ReservedSpace, Failure> {
        if !handle.rules().has_quotas() {
            return Ok(ReservedSpace(None));
        }
        Box::pin(self.reserve_within_quotas(handle, write)).await
    }

    async fn reserve_within_quotas(&self, handle: &MemberHandle, write: Write<'_>) -> Result<ReservedSpace, Failure> {
        let quotas = quotas_of(handle, write);
        if quotas.is_empty() {
            return Ok(ReservedSpace(None));
        }
        // A caller without permission must neither learn how full a prefix is, nor reserve its space.
        self.write(handle, write).await?;
        let reserve = |quotas| {
            let reservations = handle.reservations();
            let reservation = reservations.reserve(write, &quotas, || handle.view().kv().clone(), Instant::now());
            reservation.map(|reservation| ReservedSpace(Some(Box::new(reservation))))
        };
        if let Ok(reserved) = reserve(quotas) {
            return Ok(reserved);
        }
        // The client may just have deleted keys or raised the quota through another member.
        handle.read_index().await?;
        let exceeded = match reserve(quotas_of(handle, write)) {
            Ok(reserved) => return Ok(reserved),
            Err(exceeded) => exceeded,
        };
        handle.metrics().prefix_quota_refusals.inc();
        handle.overload().shortages.note(Cause::Quota, exceeded.prefix());
        let (key, range_end) = mvcc::prefix::range(exceeded.prefix());
        let may_read = self.range(handle, &handle.view(), key, &range_end).await.is_ok();
        let text = if may_read { exceeded.to_string() } else { exceeded.without_figures() };
        Err(Failure::Refused(tonic::Code::ResourceExhausted, text))
    }
}

/// The quotas on all prefixes of the keys that a write may put.
fn quotas_of(handle: &MemberHandle, write: Write<'_>) -> BTreeMap<Bytes, PrefixQuota> {
    let rules = handle.rules().current();
    let covering = write.puts().into_iter().flat_map(|(key, _)| rules.quotas.covering(key));
    covering.map(|(prefix, quota)| (prefix.clone(), *quota)).collect()
}
