//! `/v2/keys`: plain reads use the latest view; changes and quorum reads go through the raft log; watches stream
//! events.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::http::{Method, Response, StatusCode, request};
use proto::etcdserverpb::V2Request;
use state::v2::{Action, ErrorCode, Event, KEYS_PREFIX, ListOptions, V2Error};

use super::form::Form;
use super::params::{self, Params};
use super::{V2, audited, refuse_method, response, unix_nanos};
use access::table;
use member::v2::WatchRequest;

const METHODS: &str = "HEAD,GET,PUT,POST,DELETE";

impl V2 {
    /// Serves a request for a key. `path` is as the client sent it.
    pub(super) async fn keys(&self, path: &str, parts: request::Parts, body: Body) -> Response<Body> {
        if let Some(refusal) = refuse_method(&parts.method, METHODS) {
            return refusal;
        }
        let response = match self.run(path, &parts, body).await {
            Ok(response) => response,
            Err(error) => response::refusal(&error),
        };
        response::with_cluster_id(response, self.handle.shared.identity.cluster_id)
    }

    async fn run(&self, path: &str, parts: &request::Parts, body: Body) -> Result<Response<Body>, V2Error> {
        let invalid = |cause| V2Error { code: ErrorCode::InvalidForm, cause, index: 0 };
        let form = Form::read(parts, body).await.map_err(invalid)?;
        let Params { mut request, no_value_on_success } = params::parse(&parts.method, &form, path, unix_nanos())?;
        audited::admit_key(parts, &request)?;
        let sent = request.path.strip_prefix(KEYS_PREFIX).unwrap_or_default();
        let is_authorized = self.is_authorized_by_v3(&table::V2_KEYS, parts).await;
        if !(is_authorized && self.may_access_key(sent, request.recursive, parts).await) {
            let cause = "Insufficient credentials".to_owned();
            return Err(V2Error { code: ErrorCode::Unauthorized, cause, index: 0 });
        }
        let by_quorum = parts.method == Method::GET && request.quorum;
        if request.wait && !by_quorum {
            let (recursive, stream) = (request.recursive, request.stream);
            let request = WatchRequest { path: request.path, recursive, stream, since: request.since };
            return self.watch(request, parts.clone()).await;
        }
        if by_quorum {
            request.method = "QGET".to_owned();
        }
        let (method, waits, began) = (request.method.clone(), request.wait, Instant::now());
        let outcome = self.run_request(request).await;
        if !waits {
            let counted = outcome.as_ref().map(|_| began.elapsed()).map_err(|error| error.code.http_status());
            self.handle.shared.metrics.v2_requests.count(&method, counted);
        }
        Ok(self.event_response(&*outcome?, no_value_on_success))
    }

    /// Runs a request that is not a watch.
    async fn run_request(&self, request: V2Request) -> Result<Arc<Event>, V2Error> {
        if matches!(request.method.as_str(), "GET" | "HEAD") {
            let listing = ListOptions { recursive: request.recursive };
            return self.handle.view().v2().get(&request.path, listing, unix_nanos()).map(Arc::new);
        }
        self.handle.propose_v2(request).await
    }

    fn event_response(&self, event: &Event, no_value: bool) -> Response<Body> {
        let has_value = matches!(event.action, Action::Set | Action::Create | Action::Update | Action::CompareAndSwap);
        let mut body = match no_value && has_value {
            true => event.to_json_without_nodes(),
            false => event.to_json(KEYS_PREFIX, Some(unix_nanos())),
        };
        body.push(b'\n');
        let status = if event.is_created() { StatusCode::CREATED } else { StatusCode::OK };
        response::with_indexes(
            response::json(status, body),
            event.etcd_index,
            &self.handle.shared.published.status.get(),
        )
    }
}
