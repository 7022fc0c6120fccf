//! Calls about one lease. The leader keeps the leases' deadlines, so it answers; other members forward the call to it.

use crate::leader;
use member::failure::Failure;
use member::handle::MemberHandle;
use member::replies::Reply;
use node::{Event, LeaseTime, NodeResponse, Ticket};
use proto::errors::ClientError;
use proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use tokio::time::Instant;

/// Renews a lease. Returns its new TTL in seconds, or `None` if the lease does not exist.
pub async fn renew(handle: &MemberHandle, id: i64) -> Result<Option<i64>, Failure> {
    let (deadline, began) = (leader::deadline(handle), Instant::now());
    let mut first_term = None;
    loop {
        match ask_node(handle, |ticket| Event::LeaseKeepAlive { ticket, lease: id }).await? {
            NodeResponse::LeaseRenewed { ttl_secs } => {
                if ttl_secs.is_some() {
                    handle.metrics().leases_renewed.inc();
                }
                return Ok(ttl_secs);
            }
            NodeResponse::NotLeader { .. } => {}
            _ => return Err(Failure::wrong_reply()),
        }
        let term = *first_term.get_or_insert_with(|| handle.status().get().term);
        // These futures are large. Boxing them keeps this function's future small for renewals that the leader answers
        // itself.
        let forwarded = Box::pin(forward_renewal(handle, id, deadline));
        let cut_off = Box::pin(leader::cut_off(handle, began, term));
        // Don't return "no leader": on that error, the Go client abandons leases that require a leader.
        tokio::select! {
            biased;
            forwarded = forwarded => if let Some(ttl) = forwarded? { return Ok(ttl) },
            () = cut_off => return Err(ClientError::Timeout.into()),
        }
    }
}

/// Forwards a renewal to the leader. Returns `None` if the caller should try again.
async fn forward_renewal(handle: &MemberHandle, id: i64, deadline: Instant) -> Result<Option<Option<i64>>, Failure> {
    let leader = leader::find(handle, deadline).await?;
    let call = move |url: String, timeout| async move { handle.peer_client().lease_renew(&url, id, timeout).await };
    let ttl = leader.ask_about_lease(handle, deadline, "failed to renew a lease at the leader", call).await;
    if ttl.is_none() {
        leader::wait_before_retry(deadline, ClientError::Timeout).await?;
    }
    Ok(ttl)
}

/// The remaining time of a lease; `None` if the lease does not exist.
pub async fn time_to_live(
    handle: &MemberHandle,
    id: i64,
    keys: bool,
) -> Result<Option<LeaseTimeToLiveResponse>, Failure> {
    let deadline = leader::deadline(handle);
    loop {
        failpoint::wait!(
            "beforeLookupWhenLeaseTimeToLive",
            tokio::time::sleep,
            if handle.status().get().role == node::Role::Leader
        );
        match ask_node(handle, |ticket| Event::LeaseTimeToLive { ticket, lease: id }).await? {
            NodeResponse::LeaseTimeLeft(time) => return Ok(time.map(|time| time_left(handle, id, time, keys))),
            NodeResponse::NotLeader { .. } => {}
            _ => return Err(Failure::wrong_reply()),
        }
        let request = LeaseTimeToLiveRequest { id, keys };
        let leader = leader::find(handle, deadline).await?;
        let client = handle.peer_client();
        let call = move |url: String, timeout| async move { client.lease_time_to_live(&url, request, timeout).await };
        let failure_message = "failed to ask the leader for a lease";
        if let Some(time) = leader.ask_about_lease(handle, deadline, failure_message, call).await {
            // The response gets the header of this member, as in etcd.
            return Ok(time.map(|time| LeaseTimeToLiveResponse { header: handle.latest_header(), ..time }));
        }
        leader::wait_before_retry(deadline, ClientError::Timeout).await?;
    }
}

/// The response for a lease if this member is the leader.
pub fn time_left(handle: &MemberHandle, id: i64, time: LeaseTime, keys: bool) -> LeaseTimeToLiveResponse {
    let view = handle.view();
    let keys = match view.leases().get(id) {
        Some(lease) if keys => lease.keys.iter().cloned().collect(),
        _ => Vec::new(),
    };
    LeaseTimeToLiveResponse {
        header: Some(handle.header(&view, view.kv().revision())),
        id,
        ttl: time.left_secs,
        granted_ttl: time.granted_secs,
        keys,
    }
}

pub async fn ask_node(handle: &MemberHandle, event: impl FnOnce(Ticket) -> Event) -> Result<NodeResponse, Failure> {
    let ticket = handle.next_ticket();
    match handle.ask(ticket, event(ticket)).await? {
        Reply::Node(outcome) => Ok(outcome),
        _ => Err(Failure::wrong_reply()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiting_renewal_is_small() {
        fn future_bytes<F>(_: impl Fn(&'static MemberHandle, i64) -> F) -> usize {
            size_of::<F>()
        }
        assert!(future_bytes(renew) <= 1024, "{} bytes", future_bytes(renew));
    }
}
