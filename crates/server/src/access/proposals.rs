//! Proposals with their caller, whose permissions every member checks at apply.

use super::Credentials;
use crate::member::failure::Failure;
use crate::member::handle::MemberHandle;
use crate::telemetry::metrics::Op;
use bytes::Bytes;
use proto::etcdserverpb::InternalRaftRequest;
use state::KeyRequest;

impl MemberHandle {
    /// Proposes a request for the caller and waits until it is applied. `fill` sets the field of the request.
    pub async fn propose(
        &self,
        op: Op,
        credentials: &Credentials,
        fill: impl FnOnce(&mut InternalRaftRequest),
    ) -> Result<state::ApplyResponse, Failure> {
        let caller = credentials.proposer(self).await?;
        self.propose_as(op, caller, fill).await.map(|(outcome, _)| outcome)
    }

    /// Like [`MemberHandle::propose`], for requests that write keys. Also returns the entry's data, for the log line of a slow request.
    pub async fn propose_key_request(
        &self,
        op: Op,
        credentials: &Credentials,
        fill: impl FnOnce(&mut KeyRequest),
    ) -> Result<(state::ApplyResponse, Bytes), Failure> {
        let caller = credentials.proposer(self).await?;
        self.propose_as(op, caller, fill).await
    }
}
