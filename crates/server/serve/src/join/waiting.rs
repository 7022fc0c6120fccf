//! The responses of a member that does not run yet. Its client and metrics URLs say why it is not ready, and serve its
//! offer to join.

use crate::clients::http1::{self, Http1Service, PagePolicy};
use crate::{ConfigError, OpenListener, ServeError};
use datadir::joining::Offer;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::watch;
use v2client::ResponseBody;

pub const OFFER_PATH: &str = "/quorate/join";

pub struct Waiting {
    pub offer: watch::Sender<Offer>,
    pub reason: watch::Sender<String>,
    pub pages: PagePolicy,
}

impl Http1Service for Waiting {
    fn pages(&self) -> &PagePolicy {
        &self.pages
    }

    async fn handle(&self, request: Request<Incoming>, _: Option<IpAddr>) -> Response<ResponseBody> {
        let reason = format!("waiting to join: {}", *self.reason.borrow());
        match request.uri().path() {
            OFFER_PATH => text_response(StatusCode::OK, json!(*self.offer.borrow()).to_string()),
            "/can-stop" => text_response(StatusCode::OK, "it can stop: it is not a member yet".to_owned()),
            path => unready(path, reason),
        }
    }
}

/// A member that can't start until it has repaired its data directory.
pub struct Repairing {
    pub pages: PagePolicy,
}

impl Http1Service for Repairing {
    fn pages(&self) -> &PagePolicy {
        &self.pages
    }

    async fn handle(&self, request: Request<Incoming>, _: Option<IpAddr>) -> Response<ResponseBody> {
        unready(request.uri().path(), "repairing the data directory".to_owned())
    }
}

/// A restart would not help, so the probe for liveness passes.
fn unready(path: &str, reason: String) -> Response<ResponseBody> {
    let (status, text) = match path {
        "/livez" => (StatusCode::OK, "ok".to_owned()),
        "/health" => (StatusCode::SERVICE_UNAVAILABLE, json!({"health": "false", "reason": reason}).to_string()),
        _ => (StatusCode::SERVICE_UNAVAILABLE, reason),
    };
    text_response(status, text)
}

/// Answers on these listeners until the result or the current runtime is dropped.
pub(crate) fn answer(
    listeners: Vec<OpenListener>,
    service: &Arc<impl Http1Service>,
) -> Result<watch::Sender<bool>, ServeError> {
    let permits = sockets::listen::connections_max().map_err(ConfigError::FileLimit)?;
    let stop = watch::Sender::default();
    for OpenListener { tls, bound, .. } in listeners {
        tokio::spawn(http1::accept(bound.listen()?, tls, service.clone(), permits.clone(), stop.subscribe()));
    }
    Ok(stop)
}

pub(super) fn text_response(status: StatusCode, text: String) -> Response<ResponseBody> {
    v2client::response(status, "text/plain; charset=utf-8", text + "\n")
}
