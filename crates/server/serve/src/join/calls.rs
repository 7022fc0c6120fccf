//! Records which members call the peer URLs of a member that does not run yet.

use super::waiting::text_response;
use crate::clients::http1::{self, Http1Service, PagePolicy};
use crate::{ConfigError, OpenListener, ServeError};
use datadir::joining::{CALL_WINDOW, PeerCall};
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use nonpoison::{Mutex, MutexGuard};
use peer::StreamRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::watch;
use v2client::ResponseBody;

/// Far more than a cluster has members.
const CALLS_MAX: usize = 1024;

pub struct PeerCalls {
    since: Instant,
    last: Mutex<BTreeMap<PeerCall, LastCall>>,
    /// Never set. The listeners close with their runtime.
    stop: watch::Sender<bool>,
    pages: PagePolicy,
}

struct LastCall {
    at: Instant,
    /// The caller's peer URLs, separated by commas.
    urls: String,
}

impl PeerCalls {
    /// Listens for as long as the current runtime exists.
    pub fn listen(listeners: Vec<OpenListener>) -> Result<Arc<PeerCalls>, ServeError> {
        let calls = Arc::new(PeerCalls {
            since: Instant::now(),
            last: Mutex::default(),
            stop: watch::Sender::default(),
            pages: PagePolicy::for_peers(),
        });
        let permits = sockets::listen::connections_max().map_err(ConfigError::FileLimit)?;
        for OpenListener { tls, bound, .. } in listeners {
            tokio::spawn(http1::accept(bound.listen()?, tls, calls.clone(), permits.clone(), calls.stop.subscribe()));
        }
        Ok(calls)
    }

    pub fn has_listened(&self) -> bool {
        self.since.elapsed() >= CALL_WINDOW
    }

    pub fn recent(&self) -> Vec<PeerCall> {
        self.last().keys().copied().collect()
    }

    pub fn urls_of_callers(&self) -> BTreeSet<String> {
        self.last().values().flat_map(|call| call.urls.split(',')).map(str::to_owned).collect()
    }

    /// The calls within the last [`CALL_WINDOW`].
    fn last(&self) -> MutexGuard<'_, BTreeMap<PeerCall, LastCall>> {
        let mut last = self.last.lock();
        last.retain(|_, call| call.at.elapsed() < CALL_WINDOW);
        last
    }
}

impl Http1Service for PeerCalls {
    fn pages(&self) -> &PagePolicy {
        &self.pages
    }

    async fn handle(&self, request: Request<Incoming>, _: Option<IpAddr>) -> Response<ResponseBody> {
        if let Some(StreamRequest { cluster_id, from, to, urls }) = StreamRequest::read(request.headers()) {
            let mut last = self.last();
            if last.len() < CALLS_MAX {
                last.insert(PeerCall { cluster_id, from, to }, LastCall { at: Instant::now(), urls: urls.to_owned() });
            }
        }
        // Not 404, by which members recognise etcd.
        text_response(StatusCode::SERVICE_UNAVAILABLE, "the member at this address has not started yet".to_owned())
    }
}
