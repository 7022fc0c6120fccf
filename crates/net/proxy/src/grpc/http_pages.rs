//! The HTTP pages: health and metrics of the cluster and of the proxy itself.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, http1, methods};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use proto::errors::ClientError;
use proto::etcdserverpb::RangeRequest;
use tls::Connector;
use tokio::time::Instant;
use tonic::body::Body;

use super::metrics::Metrics;
use super::namespace::Namespace;
use super::upstream::Upstream;

/// The timeout of a health check.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for the metrics of one member.
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);
/// The key that a health check reads. It need not exist.
const PROBE_KEY: &str = "a";

/// Serves the pages.
pub struct HttpPages {
    pub upstream: Arc<Upstream>,
    pub namespace: Namespace,
    pub metrics: Arc<Metrics>,
    pub ledger: Arc<memory_budget::Ledger>,
    /// Connects to the address that this proxy advertises.
    pub self_client: Client,
    /// TLS for HTTP/1 connections to members.
    pub http1_connector: Option<Connector>,
    /// Returns the metrics of the process in the text format of Prometheus.
    pub process_metrics: fn() -> String,
    pub profiles: Option<ProfileHandler>,
}

/// Handles requests for profiles of the process.
pub type ProfileHandler = fn(Request<Body>) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

/// The path prefix of the profiles.
const PROFILES_PATH: &str = "/debug/pprof";

impl HttpPages {
    pub async fn handle(&self, request: Request<Body>) -> Response<Body> {
        let path = request.uri().path();
        if let Some(profiles) = self.profiles.filter(|_| path.starts_with(PROFILES_PATH)) {
            return profiles(request).await;
        }
        if !matches!(path, "/metrics" | "/health" | "/proxy/metrics" | "/proxy/health") {
            return page(StatusCode::NOT_FOUND, "404 page not found\n".to_owned());
        }
        if request.method() != Method::GET {
            let mut not_allowed = page(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n".to_owned());
            not_allowed.headers_mut().insert(header::ALLOW, header::HeaderValue::from_static("GET"));
            return not_allowed;
        }
        match path {
            "/metrics" => self.member_metrics().await,
            "/health" => health(&self.upstream.client(), &self.namespace).await,
            "/proxy/health" => health(&self.self_client, &Namespace::default()).await,
            _ => page(StatusCode::OK, self.metrics.page(&self.ledger) + &(self.process_metrics)()),
        }
    }

    /// The metrics of the healthiest member that returns them.
    async fn member_metrics(&self) -> Response<Body> {
        let mut members = self.upstream.members.all().to_vec();
        members.sort_by_cached_key(|member| member.health());
        let mut last_error = "no endpoints".to_owned();
        for member in members {
            let endpoint = member.endpoint();
            let request = http1::page(endpoint, "/metrics", self.http1_connector.as_ref());
            match tokio::time::timeout(METRICS_TIMEOUT, request).await {
                Ok(Ok(response)) if response.status() == StatusCode::OK => {
                    return page(StatusCode::OK, response.into_body());
                }
                Ok(Ok(response)) => last_error = format!("{endpoint}: status {}", response.status()),
                Ok(Err(error)) => last_error = format!("{endpoint}: {}", error.text),
                Err(_elapsed) => last_error = format!("{endpoint}: i/o timeout"),
            }
        }
        page(StatusCode::INTERNAL_SERVER_ERROR, format!("failed to fetch metrics: {last_error}\n"))
    }
}

/// Checks that the client can read a key.
async fn health(client: &Client, namespace: &Namespace) -> Response<Body> {
    let mut key = PROBE_KEY.into();
    namespace.add_to_key(&mut key);
    let client = client.until(Some(Instant::now() + HEALTH_TIMEOUT));
    match client.call(&methods::RANGE, RangeRequest { key, ..RangeRequest::default() }).await {
        // A permission error also shows that the cluster works.
        Err(error) if !matches!(error.known(), Some(ClientError::PermissionDenied | ClientError::UserEmpty)) => {
            let reason = serde_json::Value::from(format!("GET ERROR:{error}"));
            page(StatusCode::SERVICE_UNAVAILABLE, format!("{{\"health\":\"false\",\"reason\":{reason}}}\n"))
        }
        _ => page(StatusCode::OK, r#"{"health":"true","reason":""}"#.to_owned()),
    }
}

pub(super) fn page(status: StatusCode, text: impl Into<Bytes>) -> Response<Body> {
    let mut page = Response::new(Body::new(Full::new(text.into())));
    *page.status_mut() = status;
    let kind = header::HeaderValue::from_static("text/plain; charset=utf-8");
    page.headers_mut().insert(header::CONTENT_TYPE, kind);
    page
}
