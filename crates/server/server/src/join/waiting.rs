//! What a member answers while it waits to join. Its client and metrics URLs have its offer, and say why it is not ready.
//! Its peer URLs only note who calls.

use crate::clients::http1::Http1Service;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use node::joining::{CALL_WINDOW, Offer, PeerCall};
use serde_json::json;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::watch;
use v2client::ResponseBody;

pub const OFFER_PATH: &str = "/quorate/join";
/// Far more than a cluster has members.
const CALLS_MAX: usize = 1024;

pub struct Waiting {
    pub offer: watch::Sender<Offer>,
    pub reason: watch::Sender<String>,
}

impl Http1Service for Waiting {
    async fn handle(&self, request: Request<Incoming>, _: Option<IpAddr>) -> Response<ResponseBody> {
        let reason = format!("waiting to join: {}", *self.reason.borrow());
        let (status, text) = match request.uri().path() {
            OFFER_PATH => (StatusCode::OK, json!(*self.offer.borrow()).to_string()),
            "/livez" => (StatusCode::OK, "ok".to_owned()),
            "/can-stop" => (StatusCode::OK, "it can stop: it is not a member yet".to_owned()),
            "/health" => (StatusCode::SERVICE_UNAVAILABLE, json!({"health": "false", "reason": reason}).to_string()),
            _ => (StatusCode::SERVICE_UNAVAILABLE, reason),
        };
        text_response(status, text)
    }
}

pub struct PeerCalls {
    since: Instant,
    last: Mutex<BTreeMap<PeerCall, Instant>>,
}

impl PeerCalls {
    pub fn new() -> PeerCalls {
        PeerCalls { since: Instant::now(), last: Mutex::default() }
    }

    pub fn has_listened(&self) -> bool {
        self.since.elapsed() >= CALL_WINDOW
    }

    pub fn recent(&self) -> Vec<PeerCall> {
        let mut last = self.last();
        last.retain(|_, at| at.elapsed() < CALL_WINDOW);
        last.keys().copied().collect()
    }

    fn last(&self) -> MutexGuard<'_, BTreeMap<PeerCall, Instant>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Http1Service for PeerCalls {
    async fn handle(&self, request: Request<Incoming>, _: Option<IpAddr>) -> Response<ResponseBody> {
        if let Some([cluster_id, from, to]) = peer::stream_request_ids(request.headers()) {
            let mut last = self.last();
            if last.len() < CALLS_MAX {
                last.insert(PeerCall { cluster_id, from, to }, Instant::now());
            }
        }
        // Not 404, by which members recognise etcd.
        text_response(StatusCode::SERVICE_UNAVAILABLE, "this machine has no data, and waits to join".to_owned())
    }
}

fn text_response(status: StatusCode, text: String) -> Response<ResponseBody> {
    let mut response = Response::new(Full::from(text + "\n").map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
