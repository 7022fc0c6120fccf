//! Proposals with their caller, whose permissions every member checks at apply.

use super::Credentials;
use bytes::Bytes;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::etcdserverpb::InternalRaftRequest;
use state::KeyRequest;
use telemetry::metrics::Op;

impl Credentials {
    /// Proposes a request for this caller and waits until it is applied. `fill` sets the field of the request.
    pub async fn propose(
        &self,
        handle: &MemberHandle,
        op: Op,
        fill: impl FnOnce(&mut InternalRaftRequest),
    ) -> Result<state::ApplyResponse, Failure> {
        let caller = self.proposer(handle).await?;
        handle.propose_as(op, caller, fill).await.map(|(outcome, _)| outcome)
    }

    /// Like [`Credentials::propose`], for requests that write keys. Also returns the entry's data, for the log line of a slow request.
    pub async fn propose_key_request(
        &self,
        handle: &MemberHandle,
        op: Op,
        fill: impl FnOnce(&mut KeyRequest),
    ) -> Result<(state::ApplyResponse, Bytes), Failure> {
        let caller = self.proposer(handle).await?;
        handle.propose_as(op, caller, fill).await
    }
}
