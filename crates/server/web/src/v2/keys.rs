//! `/v2/keys`: plain reads use the latest view; changes and quorum reads go through the raft log; watches stream
//! events.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Body;
use axum::http::{Method, Response, StatusCode, request};
use proto::etcdserverpb::V2Request;
use state::v2::{Action, ErrorCode, Event, KEYS_PREFIX, ListOptions, V2Error};

use super::form::{Form, FormError};
use super::params::{self, Params};
use super::{V2, audited, bodies, refuse_method, response, unix_nanos};
use crate::{Finite, peer_of};
use access::{Credentials, table};
use admission::request::Cost;
use grpc::kv::throttle::Origin;
use member::v2::WatchRequest;
use memory_budget::{Account, Charge};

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
        response::with_cluster_id(response, self.handle.cluster_id())
    }

    async fn run(&self, path: &str, parts: &request::Parts, body: Body) -> Result<Response<Body>, V2Error> {
        let invalid = |error: FormError| V2Error { code: ErrorCode::InvalidForm, cause: error.to_string(), index: 0 };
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
            let recursive = request.recursive;
            let stream = request.stream;
            let request = WatchRequest { path: request.path, recursive, stream, since: request.since };
            return self.watch(request, parts.clone()).await;
        }
        if by_quorum {
            request.method = "QGET".to_owned();
        }
        let method = request.method.clone();
        let waits = request.wait;
        let began = Instant::now();
        let credentials = Credentials::presented(&parts.headers, &parts.extensions);
        let peer = peer_of(&parts.extensions);
        let origin = Origin { handle: &self.handle, credentials: &credentials, peer: &peer };
        let Ok(admitted) = origin.pass_own_limit(cost_of(&request)).await else {
            return Ok(super::too_many_requests());
        };
        let outcome = self.run_request(request, &peer.account).await;
        admitted.count_read(|| outcome.as_ref().map_or(0, |(event, _)| bodies::memory_of(event)));
        if !waits {
            let counted = outcome.as_ref().map(|_| began.elapsed()).map_err(|error| error.code.http_status());
            self.handle.metrics().v2_requests.count(&method, counted);
        }
        outcome.map(|(event, memory)| self.event_response(event, memory, no_value_on_success))
    }

    /// Runs a request that is not a watch, and reserves the memory of its response.
    async fn run_request(&self, request: V2Request, account: &Account) -> Result<(Arc<Event>, Charge), V2Error> {
        let overload = self.handle.overload();
        if !matches!(request.method.as_str(), "GET" | "HEAD") {
            let event = self.handle.propose_v2(request).await?;
            let memory = overload.reserve(account, bodies::memory_of(&event)).await;
            return Ok((event, memory));
        }
        let listing = ListOptions { recursive: request.recursive };
        let mut memory = account.response();
        loop {
            let event = self.handle.view().v2().get(&request.path, listing, unix_nanos())?;
            let bytes = bodies::memory_of(&event);
            if memory.try_set(bytes) {
                return Ok((Arc::new(event), memory));
            }
            // Nobody waits for memory while holding some.
            drop((event, memory));
            memory = overload.reserve(account, bytes + bytes / 8).await;
        }
    }

    fn event_response(&self, event: Arc<Event>, memory: Charge, no_value: bool) -> Response<Body> {
        let has_value = matches!(event.action, Action::Set | Action::Create | Action::Update | Action::CompareAndSwap);
        let status = if event.is_created() { StatusCode::CREATED } else { StatusCode::OK };
        let index = event.etcd_index;
        let body = match no_value && has_value {
            true => [event.to_json_without_nodes(), b"\n".into()].concat().into(),
            false => bodies::of_event(event, unix_nanos(), memory),
        };
        let mut response = response::json(status, body);
        response.extensions_mut().insert(Finite);
        response::with_indexes(response, index, &self.handle.status().get())
    }
}

fn cost_of(request: &V2Request) -> Cost {
    match request.method.as_str() {
        "GET" | "HEAD" | "QGET" => Cost::default().or_one_read(),
        _ => Cost { written_bytes: (request.path.len() + request.val.len()) as u64, ..Cost::ONE_WRITE },
    }
}
