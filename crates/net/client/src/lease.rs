//! Keeps leases alive.

use std::time::Duration;

use proto::errors::ClientError;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::client::Client;
use crate::error::Error;
use crate::method::streams;

/// The timeout of the first renewal if there is no dial timeout.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

struct Open {
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

/// Renews a lease at intervals of a third of its TTL.
pub struct KeepAlive {
    client: Client,
    lease: i64,
    open: Option<Open>,
    send_at: Instant,
    /// The lease counts as expired if no renewal succeeds until then.
    lost_at: Instant,
    has_timed_out: bool,
}

impl Client {
    /// Starts to keep `lease` alive. The first [`KeepAlive::next`] renews it at once. Call this within the runtime.
    pub fn keep_alive(&self, lease: i64) -> KeepAlive {
        let now = Instant::now();
        let timeout = match self.config().dial_timeout {
            Duration::ZERO => FIRST_RESPONSE_TIMEOUT,
            time => time + Duration::from_secs(1),
        };
        KeepAlive {
            client: self.clone(),
            lease,
            open: None,
            send_at: now,
            lost_at: now + timeout,
            has_timed_out: false,
        }
    }
}

impl KeepAlive {
    /// Waits for the next renewal and returns its response. Returns `None` if the lease has expired or was revoked, or
    /// if no server responded within its TTL. Errors that are not temporary are returned.
    pub async fn next(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Error> {
        tokio::time::sleep_until(self.send_at).await;
        let response = loop {
            match tokio::time::timeout_at(self.lost_at, self.renew()).await {
                Err(_elapsed) => {
                    self.has_timed_out = true;
                    return Ok(None);
                }
                Ok(Ok(response)) => break response,
                Ok(Err(error)) if is_permanent(&self.client, &error) => return Err(error),
                Ok(Err(_)) => {
                    self.open = None;
                    tokio::time::sleep(RECONNECT_PAUSE).await;
                }
            }
        };
        self.has_timed_out = false;
        if response.ttl <= 0 {
            return Ok(None);
        }
        let ttl = Duration::from_secs(response.ttl.unsigned_abs());
        let now = Instant::now();
        self.send_at = now + ttl / 3;
        self.lost_at = now + ttl;
        Ok(Some(response))
    }

    /// Whether [`KeepAlive::next`] has returned `None` because no server responded. The lease may then still exist.
    pub fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    async fn renew(&mut self) -> Result<LeaseKeepAliveResponse, Error> {
        let request = LeaseKeepAliveRequest { id: self.lease };
        let sent = match &self.open {
            Some(open) => open.requests.send(request).await.is_ok(),
            None => false,
        };
        if !sent {
            self.open = Some(connect(&self.client, request).await?);
        }
        let broken = || Error::Status { code: Code::Unavailable, text: "keep-alive stream ended".into() };
        let open = self.open.as_mut().ok_or_else(broken)?;
        match open.responses.message().await {
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err(broken()),
            Err(status) => Err(self.client.stream_error(&status)),
        }
    }
}

/// Renews a lease once. Returns an error if it doesn't exist.
pub async fn keep_alive_once(client: &Client, lease: i64) -> Result<LeaseKeepAliveResponse, Error> {
    let mut keep_alive = client.keep_alive(lease);
    loop {
        match keep_alive.renew().await {
            Ok(response) if response.ttl <= 0 => {
                let error = ClientError::LeaseNotFound;
                return Err(Error::Status { code: Code::NotFound, text: error.text().into() });
            }
            Ok(response) => return Ok(response),
            Err(error) if is_permanent(client, &error) => return Err(error),
            Err(_) => {
                keep_alive.open = None;
                tokio::time::sleep(RECONNECT_PAUSE).await;
            }
        }
    }
}

async fn connect(client: &Client, first: LeaseKeepAliveRequest) -> Result<Open, Error> {
    let (requests, outbound) = mpsc::channel(4);
    if requests.try_send(first).is_err() {
        return Err(Error::Status { code: Code::Internal, text: "keep-alive request queue closed".into() });
    }
    let responses = client.open(streams::LEASE_KEEP_ALIVE, ReceiverStream::new(outbound)).await?;
    Ok(Open { requests, responses })
}

/// Whether another attempt would fail as well. A rejected token is no such error, since the next stream starts with a
/// new one.
fn is_permanent(client: &Client, error: &Error) -> bool {
    let no_leader = error.known() == Some(ClientError::NoLeader);
    let is_temporary = matches!(error.code(), Code::Unavailable | Code::Internal);
    no_leader || !(is_temporary || client.auth.needs_new_token(error.known()) || client.is_for_another_endpoint(error))
}
