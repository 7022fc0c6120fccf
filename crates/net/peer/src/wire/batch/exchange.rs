//! One batch of requests on one connection.

use std::collections::VecDeque;

use tokio::time::{Instant, timeout, timeout_at};

use super::connection::PipelinedConnection;
use super::{BatchClient, QueuedRequest};
use crate::wire::connection::connect;
use crate::wire::http_client::{HttpError, pool_key};
use crate::wire::url::PeerUrl;

/// What a worker does after a batch.
pub(super) enum AfterBatch {
    /// It sends the next batch, on this connection if it can be reused.
    Continue(Option<PipelinedConnection>),
    /// It ends, because another worker has replaced it.
    Replaced,
}

/// The outcome of a batch on a connection. The batch then contains the requests without a response.
enum Outcome {
    Complete,
    /// The connection ended before the first response.
    NoResponse,
    /// The other end closes the connection after the responses it has sent.
    Closing,
    /// The first request was slow, and another worker has taken those behind it.
    Replaced,
    Failed(HttpError),
}

impl BatchClient {
    /// Sends a batch and passes each response to its caller. Opens a connection if there is none.
    pub(super) async fn exchange(
        &self,
        url: &PeerUrl,
        reused: Option<PipelinedConnection>,
        mut batch: VecDeque<QueuedRequest>,
    ) -> AfterBatch {
        let is_new = reused.is_none();
        let connection = match reused {
            Some(connection) => Ok(connection),
            None => connect(url, &self.dialing, self.dialing.write_timeout).await.map(PipelinedConnection::new),
        };
        let failure = match connection {
            Err(error) => HttpError::Connect(error),
            Ok(mut connection) => match self.exchange_on(url, &mut connection, &mut batch).await {
                Outcome::Complete => return AfterBatch::Continue(Some(connection)),
                Outcome::Replaced => {
                    self.queues().entry(pool_key(url)).or_default().slow -= 1;
                    return AfterBatch::Replaced;
                }
                Outcome::Failed(failure) => failure,
                Outcome::NoResponse if is_new => HttpError::Truncated,
                // The other end closed an idle connection at that moment, or has announced that it closes this one.
                Outcome::NoResponse | Outcome::Closing => {
                    self.requeue(url, batch.into_iter());
                    return AfterBatch::Continue(None);
                }
            },
        };
        let mut failure = Some(failure);
        for queued in batch {
            // The caller may have given up.
            let _gone = queued.sender.send(Err(failure.take().unwrap_or(HttpError::Truncated)));
        }
        AfterBatch::Continue(None)
    }

    async fn exchange_on(
        &self,
        url: &PeerUrl,
        connection: &mut PipelinedConnection,
        batch: &mut VecDeque<QueuedRequest>,
    ) -> Outcome {
        if connection.write_requests(batch.iter().map(|queued| &queued.encoded)).await.is_err() {
            return Outcome::NoResponse;
        }
        let read_timeout = self.dialing.read_timeout;
        let (mut is_first, mut is_replaced) = (true, false);
        while let Some(queued) = batch.front() {
            let deadline = Instant::now() + read_timeout;
            let result = {
                let mut reading = std::pin::pin!(connection.read_response(queued.response_bytes_max));
                match timeout(self.slow_after.min(read_timeout), reading.as_mut()).await {
                    Ok(result) => Ok(result),
                    Err(_) => {
                        is_replaced = self.replace_worker(url, batch);
                        timeout_at(deadline, reading).await
                    }
                }
            };
            let outcome = match result {
                Ok(Ok((response, keep_alive))) => {
                    if let Some(queued) = batch.pop_front() {
                        // The caller may have given up.
                        let _gone = queued.sender.send(Ok(response));
                    }
                    (!keep_alive).then_some(Outcome::Closing)
                }
                Ok(Err(HttpError::Truncated)) if is_first && connection.is_buffer_empty() => Some(Outcome::NoResponse),
                Ok(Err(failure)) => Some(Outcome::Failed(failure)),
                Err(_) => Some(Outcome::Failed(HttpError::TimedOut(read_timeout))),
            };
            if is_replaced {
                // The connection is closed: its other responses belong to requests that are sent again.
                if let (Some(Outcome::Failed(failure)), Some(queued)) = (outcome, batch.pop_front()) {
                    let _gone = queued.sender.send(Err(failure));
                }
                return Outcome::Replaced;
            }
            if let Some(outcome) = outcome {
                return outcome;
            }
            is_first = false;
        }
        Outcome::Complete
    }
}
