//! A watch that continues after a broken connection.
//!
//! Invariant: the returned events are complete and in order. `next_revision` is the first revision that was not
//! returned yet; after a broken stream, a new watch starts there.

use std::time::Duration;

use proto::errors::ClientError;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::client::Client;
use crate::error::Error;
use crate::method::streams;

const RESUME_PAUSE: Duration = Duration::from_millis(100);
/// The number of consecutive attempts to create a watch that may fail because of the token. Each change of users and
/// roles invalidates it.
const TOKEN_FAILURES_MAX: u32 = 100;

struct Open {
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

/// A watch with its own stream.
pub struct Watch {
    client: Client,
    create: WatchCreateRequest,
    /// 0 until the server has reported the revision at which the watch starts.
    next_revision: i64,
    open: Option<Open>,
    /// The received fragments of an incomplete response.
    fragments: Option<WatchResponse>,
    /// The number of consecutive attempts that failed because of the token.
    token_failures: u32,
    ended: bool,
}

impl Client {
    /// Creates a watch. It is sent to the server by the first [`Watch::next`].
    pub fn watch(&self, create: WatchCreateRequest) -> Watch {
        let next_revision = create.start_revision;
        Watch {
            client: self.clone(),
            create,
            next_revision,
            open: None,
            fragments: None,
            token_failures: 0,
            ended: false,
        }
    }
}

impl Watch {
    /// Returns the next response with events or progress. The last one has `canceled` set; [`end_reason`] converts it
    /// to an error. Returns an error if the stream can't be resumed, and `None` after the end. Cancel safe.
    pub async fn next(&mut self) -> Option<Result<WatchResponse, Error>> {
        while !self.ended {
            let Some(open) = &mut self.open else {
                match self.connect().await {
                    Ok(open) => self.open = Some(open),
                    Err(error) if is_resumable(&self.client, &error) => tokio::time::sleep(RESUME_PAUSE).await,
                    Err(error) => {
                        self.ended = true;
                        return Some(Err(error));
                    }
                }
                continue;
            };
            match open.responses.message().await {
                Ok(Some(response)) if self.needs_new_token(&response) => {
                    self.token_failures += 1;
                    self.resume();
                    tokio::time::sleep(RESUME_PAUSE).await;
                }
                Ok(Some(response)) => {
                    self.token_failures = 0;
                    if let Some(response) = self.take(response) {
                        return Some(Ok(response));
                    }
                }
                Ok(None) => self.resume(),
                Err(status) => {
                    let error = self.client.stream_error(&status);
                    self.resume();
                    if !is_resumable(&self.client, &error) {
                        self.ended = true;
                        return Some(Err(error));
                    }
                    tokio::time::sleep(RESUME_PAUSE).await;
                }
            }
        }
        None
    }

    /// Requests a progress notification, which arrives as a response without events. The request is lost if the stream
    /// is reconnecting.
    pub async fn request_progress(&self) {
        if let Some(open) = &self.open {
            let union = RequestUnion::ProgressRequest(WatchProgressRequest {});
            // A closed channel means a broken stream, which `next` handles.
            let _closed = open.requests.send(WatchRequest { request_union: Some(union) }).await;
        }
    }

    async fn connect(&self) -> Result<Open, Error> {
        let (requests, outbound) = mpsc::channel(4);
        let create = WatchCreateRequest { start_revision: self.next_revision, ..self.create.clone() };
        let union = RequestUnion::CreateRequest(create);
        if requests.try_send(WatchRequest { request_union: Some(union) }).is_err() {
            return Err(Error::Status { code: Code::Internal, text: "watch request queue closed".into() });
        }
        let responses = self.client.open(streams::WATCH, ReceiverStream::new(outbound)).await?;
        Ok(Open { requests, responses })
    }

    fn resume(&mut self) {
        self.open = None;
        self.fragments = None;
    }

    /// Whether the server rejected the watch because of its token.
    fn needs_new_token(&self, response: &WatchResponse) -> bool {
        response.created
            && response.canceled
            && self.token_failures < TOKEN_FAILURES_MAX
            && self.client.auth.needs_new_token(ClientError::from_cancel_reason(&response.cancel_reason))
    }

    /// Updates the state of the watch. Returns the response if it is for the caller.
    fn take(&mut self, response: WatchResponse) -> Option<WatchResponse> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.created && !response.canceled {
            if self.next_revision == 0 {
                self.next_revision = revision + 1;
            }
            return None;
        }
        if response.canceled {
            self.ended = true;
            return Some(response);
        }
        let response = self.assemble(response)?;
        let after_events = response.events.iter().filter_map(|event| event.kv.as_ref()).map(|kv| kv.mod_revision + 1);
        let next = if response.events.is_empty() { revision + 1 } else { after_events.max().unwrap_or(0) };
        self.next_revision = self.next_revision.max(next);
        Some(response)
    }

    fn assemble(&mut self, mut response: WatchResponse) -> Option<WatchResponse> {
        if let Some(mut fragments) = self.fragments.take() {
            fragments.events.append(&mut response.events);
            response.events = fragments.events;
        }
        if response.fragment {
            self.fragments = Some(response);
            return None;
        }
        Some(response)
    }
}

/// Returns why the server canceled a watch. A compaction takes precedence over the reason in the response; without
/// either, the start revision is in the future.
pub fn end_reason(response: &WatchResponse) -> Error {
    let text = |text: &str| Error::WatchCanceled { reason: text.to_owned() };
    if response.compact_revision != 0 {
        text("etcdserver: mvcc: required revision has been compacted")
    } else if !response.cancel_reason.is_empty() {
        text(&response.cancel_reason)
    } else {
        text("etcdserver: mvcc: required revision is a future revision")
    }
}

/// Whether to resume after this error. Like etcd's client library, only after `Unavailable` and `Internal`, except if
/// there is no leader; and at another endpoint if a learner has refused.
fn is_resumable(client: &Client, error: &Error) -> bool {
    let no_leader = error.known() == Some(ClientError::NoLeader);
    matches!(error.code(), Code::Unavailable | Code::Internal) && !no_leader || client.is_for_another_endpoint(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use proto::etcdserverpb::ResponseHeader;
    use proto::mvccpb::{Event, KeyValue};

    fn response(revision: i64, mod_revisions: &[i64]) -> WatchResponse {
        let event =
            |at: &i64| Event { kv: Some(KeyValue { mod_revision: *at, ..KeyValue::default() }), ..Event::default() };
        WatchResponse {
            header: Some(ResponseHeader { revision, ..ResponseHeader::default() }),
            events: mod_revisions.iter().map(event).collect(),
            ..WatchResponse::default()
        }
    }

    fn watch(start_revision: i64) -> Watch {
        let client = Client::new(Config::default()).unwrap();
        client.watch(WatchCreateRequest { start_revision, ..WatchCreateRequest::default() })
    }

    #[test]
    fn resumes_after_the_last_returned_revision() {
        let mut watch = watch(0);
        assert!(watch.take(WatchResponse { created: true, ..response(7, &[]) }).is_none());
        assert_eq!(watch.next_revision, 8);
        assert!(watch.take(response(12, &[9, 10])).is_some());
        assert_eq!(watch.next_revision, 11);
        assert!(watch.take(response(15, &[])).is_some(), "progress is returned");
        assert_eq!(watch.next_revision, 16);
    }

    #[test]
    fn a_given_start_revision_is_kept_until_there_are_events() {
        let mut watch = watch(3);
        watch.take(WatchResponse { created: true, ..response(7, &[]) });
        assert_eq!(watch.next_revision, 3);
    }

    #[test]
    fn fragments_are_joined_and_dropped_with_their_stream() {
        let mut watch = watch(1);
        assert!(watch.take(WatchResponse { fragment: true, ..response(9, &[5]) }).is_none());
        assert_eq!(watch.next_revision, 1, "a fragment is not returned");
        let complete = watch.take(response(9, &[6])).unwrap();
        assert_eq!(complete.events.len(), 2);
        assert_eq!(watch.next_revision, 7);
        assert!(watch.take(WatchResponse { fragment: true, ..response(9, &[7]) }).is_none());
        watch.resume();
        assert_eq!(watch.take(response(9, &[7])).unwrap().events.len(), 1);
    }

    #[test]
    fn precedence_of_cancel_reasons() {
        let mut end = WatchResponse { canceled: true, ..WatchResponse::default() };
        assert!(end_reason(&end).to_string().ends_with("is a future revision"));
        end.cancel_reason = "mvcc: watcher range is empty".into();
        assert_eq!(end_reason(&end).to_string(), "mvcc: watcher range is empty");
        end.compact_revision = 5;
        assert!(end_reason(&end).to_string().ends_with("has been compacted"));
    }
}
