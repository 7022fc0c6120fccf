//! Promotions of learners. Only the leader knows how far a learner has caught up, so it decides.

use crate::cluster;
use crate::leader;
use ::peer::{CallError, PromoteError};
use access::Credentials;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::errors::ClientError;
use proto::etcdserverpb::Member;
use proto::raftpb::ConfChangeType;
use state::members::{self, ChangeContext};

/// Promotes a learner to a voter, through the leader if this member does not lead. Returns all members afterwards.
pub async fn promote(handle: &MemberHandle, credentials: &Credentials, id: u64) -> Result<Vec<Member>, Failure> {
    let (was_learner, mut attempts) = (handle.view().members().is_learner(id), 0);
    match promote_at_leader(handle, credentials, id, &mut attempts).await {
        // An attempt that got no answer has succeeded.
        Err(Failure::Client(ClientError::MemberNotLearner)) if was_learner && attempts > 1 => {
            handle.catch_up().await?;
            Ok(handle.view().members().to_proto())
        }
        outcome => outcome,
    }
}

/// Counts the attempts that may have reached a leader.
async fn promote_at_leader(
    handle: &MemberHandle,
    credentials: &Credentials,
    id: u64,
    attempts: &mut u32,
) -> Result<Vec<Member>, Failure> {
    let deadline = leader::deadline(handle);
    loop {
        match promote_here(handle, id).await {
            Err(Failure::Client(ClientError::NotLeader)) => {}
            outcome => {
                *attempts += 1;
                return outcome;
            }
        }
        let leader = leader::find(handle, deadline).await?;
        for url in &leader.urls {
            *attempts += 1;
            let call = handle.peer_client().promote(url, id, credentials.token(), leader::time_until(deadline));
            let refused = match leader.while_leading(handle, call).await {
                Some(Ok(members)) => return Ok(members),
                Some(Err(CallError::Refused(refused))) => refused,
                Some(Err(failure)) => {
                    leader::log_failure("failed to promote a learner at the leader", url, &failure);
                    continue;
                }
                None => break,
            };
            match refused {
                PromoteError::NotFound => return Err(ClientError::MemberNotFound.into()),
                PromoteError::NotLearner => return Err(ClientError::MemberNotLearner.into()),
                PromoteError::NotReady => return Err(ClientError::LearnerNotReady.into()),
                other => leader::log_failure("failed to promote a learner at the leader", url, &other),
            }
        }
        leader::wait_before_retry(deadline, ClientError::Timeout).await?;
    }
}

/// Promotes a learner if this member leads. Fails with `NotLeader` otherwise.
async fn promote_here(handle: &MemberHandle, id: u64) -> Result<Vec<Member>, Failure> {
    let member = members::Member { id, ..Default::default() };
    let context = ChangeContext { member, is_promote: true };
    let promoted = cluster::change(handle, ConfChangeType::ConfChangeAddNode, id, Some(context)).await;
    let metrics = handle.metrics();
    match &promoted {
        Ok(_) => metrics.learner_promotions.inc(),
        Err(Failure::Client(ClientError::NotLeader)) => {}
        Err(failure) => metrics.peers.promotion_failed(&failure.to_string()),
    }
    Ok(promoted?.members)
}
