//! Proposals with their caller, whose permissions every member checks at apply.

use super::Credentials;
use bytes::Bytes;
use member::failure::Failure;
use member::handle::{MemberHandle, on_reader_thread};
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
        match handle.propose_as(op, caller, fill).await?.0 {
            state::ApplyResponse::Deferred(deferred) => Ok(on_reader_thread(|| deferred.complete()).await??),
            whole => Ok(whole),
        }
    }

    /// Like [`Credentials::propose`], for requests that write keys, whose response may be deferred. Also returns the
    /// entry's data, for the log line of a slow request.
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
