//! Calls that only the leader can answer. This member answers them if it leads, and forwards them otherwise.

pub mod leases;
pub mod promotion;

use ::peer::{CallError, LeaseError};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::errors::ClientError;
use proto::etcdserverpb::Member;
use std::error::Error;
use std::fmt::Display;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use telemetry::logging;
use tokio::time::Instant;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a health check waits for the leader. Probes of Kubernetes give up after a second.
const CHECK_TIMEOUT: Duration = Duration::from_millis(800);

/// The time until which a call that begins now may be forwarded.
pub fn deadline(handle: &MemberHandle) -> Instant {
    Instant::now() + handle.limits().request_timeout
}

pub fn time_until(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}

pub struct Leader {
    id: u64,
    pub urls: Vec<String>,
}

impl Leader {
    /// Sends a call about a lease to one URL after the other, starting with the one that has answered last. Returns
    /// `None` without an answer, and `Some(None)` if the lease does not exist.
    async fn ask_about_lease<T, F: Future<Output = Result<T, CallError<LeaseError>>>>(
        &self,
        handle: &MemberHandle,
        deadline: Instant,
        failure_message: &str,
        call: impl Fn(String, Duration) -> F,
    ) -> Option<Option<T>> {
        let working_url = &handle.forwarding().working_url;
        let first = working_url.load(Relaxed);
        // A silent URL must leave time for the next one before a short lease expires.
        let request_timeout = handle.limits().request_timeout;
        let attempt_timeout = if self.urls.len() > 1 { request_timeout / 4 } else { request_timeout };
        for step in 0..self.urls.len() {
            let index = (first + step) % self.urls.len();
            let url = &self.urls[index];
            let attempt = call(url.clone(), attempt_timeout.min(time_until(deadline)));
            let answer = match self.while_leading(handle, attempt).await? {
                Ok(answer) => Some(answer),
                Err(CallError::Refused(LeaseError::NotFound)) => None,
                Err(failure) => {
                    log_failure(failure_message, url, &failure);
                    continue;
                }
            };
            if index != first {
                working_url.store(index, Relaxed);
            }
            return Some(answer);
        }
        None
    }

    /// Awaits a call to the leader. Returns `None` as soon as another member leads, so that a call that hangs does not
    /// delay one that the new leader can answer.
    pub async fn while_leading<T, E: Error>(
        &self,
        handle: &MemberHandle,
        call: impl Future<Output = Result<T, CallError<E>>>,
    ) -> Option<Result<T, CallError<E>>> {
        let mut leader = handle.leader_changes();
        let response = tokio::select! {
            response = call => response,
            Ok(_) = leader.wait_for(|leader| *leader != 0 && *leader != self.id) => return None,
        };
        let unreachable = if matches!(response, Err(CallError::Failed(_))) { self.id } else { 0 };
        let known = &handle.forwarding().unreachable_leader;
        // Read first, so that the threads don't contend for a value that hardly ever changes.
        if known.load(Relaxed) != unreachable {
            known.store(unreachable, Relaxed);
        }
        handle.forwarding().answers.fetch_add((unreachable == 0).into(), Relaxed);
        Some(response)
    }
}

#[derive(Clone, Debug, thiserror::Error)]
#[error("lease renewals can't be forwarded to the leader {id:x}: {}", failures.join("; "))]
pub struct UnreachableLeader {
    id: u64,
    /// One for each of its URLs.
    failures: Vec<String>,
}

/// Fails if calls can't be forwarded to the leader, although raft may work: its messages also take the connections that
/// the leader opens. Asks the leader only if the last forwarded call has failed.
pub async fn check_path(handle: &MemberHandle) -> Result<(), UnreachableLeader> {
    let unreachable = &handle.forwarding().unreachable_leader;
    let id = unreachable.load(Relaxed);
    if id == 0 || id != handle.leader_id() {
        return Ok(());
    }
    probe(handle, id).await.inspect(|()| unreachable.store(0, Relaxed))
}

/// Resolves if the call seems to be cut off from the leader, so that its client still has time to try another member.
///
/// That is the case if it has waited longer than an election or a handover takes, and no leader answers other calls or
/// a probe. A leader that is merely slow gets more time. So does a repeated election: with pre-vote, the term only
/// rises above `term` at a member that reaches a majority.
pub async fn cut_off(handle: &MemberHandle, began: Instant, term: u64) {
    let election_timeout = handle.limits().election_timeout.max(Duration::from_secs(1));
    let answers = || handle.forwarding().answers.load(Relaxed);
    tokio::time::sleep_until(began + election_timeout).await;
    let (answers_before, probe_at) = (answers(), began + 2 * election_timeout);
    tokio::time::sleep_until(probe_at).await;
    let ask = async {
        let id = handle.leader_id();
        id == handle.member_id() || probe(handle, id).await.is_ok()
    };
    let end = probe_at + CHECK_TIMEOUT;
    let does_answer =
        Box::pin(tokio::time::timeout_at(end, handle.forwarding().does_leader_answer.get(CHECK_TIMEOUT, ask)));
    let has_answered_probe = does_answer.await == Ok(true);
    tokio::time::sleep_until(end).await;
    if has_answered_probe || answers() != answers_before || handle.status().get().term > term {
        std::future::pending().await
    }
}

async fn probe(handle: &MemberHandle, id: u64) -> Result<(), UnreachableLeader> {
    let urls = urls_of(&handle.view().members().to_proto(), id);
    // All at once, so that silent URLs don't add up.
    let mut checks = FuturesUnordered::new();
    for url in &urls {
        checks.push(handle.peer_client().version(url, CHECK_TIMEOUT));
    }
    let mut failures = Vec::new();
    while let Some(outcome) = checks.next().await {
        match outcome {
            Ok(_) => return Ok(()),
            Err(failure) => failures.push(failure.to_string()),
        }
    }
    Err(UnreachableLeader { id, failures })
}

/// Waits for a leader. Its URLs are empty if it is this member. Fails with `NoLeader` if there is none by the deadline.
pub async fn find(handle: &MemberHandle, deadline: Instant) -> Result<Leader, Failure> {
    let mut leader = handle.leader_changes();
    let known = tokio::time::timeout_at(deadline, leader.wait_for(|leader| *leader != 0)).await;
    let id = match known {
        Ok(Ok(id)) => *id,
        // The sender is gone: the member has stopped.
        Ok(Err(_)) => return Err(ClientError::Stopped.into()),
        Err(_) => return Err(ClientError::NoLeader.into()),
    };
    if id == handle.member_id() {
        return Ok(Leader { id, urls: Vec::new() });
    }
    Ok(Leader { id, urls: urls_of(&handle.view().members().to_proto(), id) })
}

/// Waits before the next attempt. Fails with `timeout_error` if the deadline leaves no time for one.
pub async fn wait_before_retry(deadline: Instant, timeout_error: ClientError) -> Result<(), Failure> {
    if Instant::now() + PAUSE >= deadline {
        return Err(timeout_error.into());
    }
    tokio::time::sleep(PAUSE).await;
    Ok(())
}

/// Logged at level debug only, because the next attempt may succeed.
pub fn log_failure(message: &str, url: &str, failure: &dyn Display) {
    logging::debug(message, &[("url", url.into()), ("error", failure.to_string().into())]);
}

fn urls_of(members: &[Member], id: u64) -> Vec<String> {
    members.iter().find(|member| member.id == id).map(|member| member.peer_urls.clone()).unwrap_or_default()
}
