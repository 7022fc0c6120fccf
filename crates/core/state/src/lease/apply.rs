//! Applies lease grants, revocations and checkpoints.

use proto::errors::ClientError;
use proto::etcdserverpb as pb;

use super::{Lease, TTL_SECS_MAX};
use crate::applied::{ApplyResponse, Effect};
use crate::apply::{ApplyContext, persist};
use crate::versions::Version;

type LeaseResult = std::result::Result<ApplyResponse, ClientError>;

impl ApplyContext<'_, '_> {
    pub(crate) fn lease_grant(&mut self, r: pb::LeaseGrantRequest) -> LeaseResult {
        if r.id == 0 {
            return Err(ClientError::LeaseNotFound);
        }
        if r.ttl > TTL_SECS_MAX {
            return Err(ClientError::LeaseTTLTooLarge);
        }
        if self.tables.leases.leases().get(r.id).is_some() {
            return Err(ClientError::LeaseExist);
        }
        let ttl_secs = super::granted_ttl(r.ttl);
        let lease = Lease { id: r.id, ttl_secs, ..Lease::default() };
        persist::write_lease(self.txn, &lease);
        self.tables.leases.insert(lease);
        self.effects.push(Effect::LeaseGranted { id: r.id, ttl_secs });
        let header = Some(self.header());
        Ok(ApplyResponse::LeaseGrant(pb::LeaseGrantResponse { header, id: r.id, ttl: ttl_secs, ..Default::default() }))
    }

    /// Deletes the lease and its keys, in key order and in one revision.
    pub(crate) fn lease_revoke(&mut self, r: pb::LeaseRevokeRequest) -> LeaseResult {
        let Some(lease) = self.tables.leases.remove(r.id) else {
            return Err(ClientError::LeaseNotFound);
        };
        for key in &lease.keys {
            self.delete_keys(key, b"");
        }
        persist::erase_lease(self.txn, r.id);
        self.effects.push(Effect::LeaseRevoked { id: r.id });
        Ok(ApplyResponse::LeaseRevoke(pb::LeaseRevokeResponse { header: Some(self.header()) }))
    }

    /// Ignores unknown leases. The remaining TTL is stored only from cluster version 3.6 on, or with the corresponding
    /// flag. A reset is always stored: an earlier start may have had the flag, and its value would end the lease early.
    pub(crate) fn lease_checkpoint(&mut self, r: pb::LeaseCheckpointRequest) -> ApplyResponse {
        let persist =
            self.config.lease_checkpoint_persist || self.tables.versions.cluster.is_some_and(|v| v >= Version::V3_6);
        for pb::LeaseCheckpoint { id, remaining_ttl } in r.checkpoints {
            let Some(lease) = self.tables.leases.checkpoint(id, remaining_ttl).cloned() else {
                continue;
            };
            if persist || remaining_ttl == 0 {
                persist::write_lease(self.txn, &lease);
            }
            self.effects.push(Effect::LeaseCheckpointed { id, remaining_secs: remaining_ttl });
        }
        ApplyResponse::LeaseCheckpoint(pb::LeaseCheckpointResponse { header: Some(self.header()) })
    }
}
