//! Forwards requests to an available member.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{self, HeaderName, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Body;
use netio::http1::HttpClient;
use nonpoison::Mutex;
use tokio::time::Instant;

/// The body of a response.
pub type ResponseBody = UnsyncBoxBody<Bytes, hyper::Error>;

/// The largest accepted body of a request. It is buffered until a member has received it. Members refuse forms above 10
/// MiB.
const REQUEST_BYTES_MAX: usize = 16 << 20;
const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
/// Headers that concern only one connection. Those that `Connection` lists are removed, too.
const HOP_BY_HOP: [HeaderName; 8] = [
    header::CONNECTION,
    HeaderName::from_static("keep-alive"),
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    HeaderName::from_static("trailers"),
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];
/// Methods that have their own metrics. Clients can invent any number of others.
const METHODS: [&str; 9] = ["CONNECT", "DELETE", "GET", "HEAD", "OPTIONS", "PATCH", "POST", "PUT", "TRACE"];

/// Forwards requests. Cheap to clone.
#[derive(Clone)]
pub struct ReverseProxy {
    shared: Arc<Upstreams>,
}

struct Upstreams {
    client: HttpClient,
    /// How long a member gets no requests after it did not respond.
    failure_wait: Duration,
    endpoints: Mutex<Vec<Endpoint>>,
    metrics: Mutex<ProxyMetrics>,
}

#[derive(Clone, Debug)]
struct Endpoint {
    url: Uri,
    address: String,
    unavailable_until: Option<Instant>,
}

/// Metrics of the requests, by method.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProxyMetrics {
    pub requests: BTreeMap<&'static str, u64>,
    /// Requests that a member has responded to, also by status code.
    pub handled: BTreeMap<(&'static str, u16), u64>,
    pub dropped: BTreeMap<(&'static str, DropReason), u64>,
    /// The time until the headers of the response.
    pub latencies: BTreeMap<&'static str, LatencyHistogram>,
}

/// The latencies of one method. Each of [`LATENCY_BOUNDS`] has a count, and the last count is for longer times.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LatencyHistogram {
    pub counts: [u64; LATENCY_BOUNDS.len() + 1],
    pub sum_secs: f64,
}

/// The upper bounds of the counts, in seconds.
pub const LATENCY_BOUNDS: [f64; 13] =
    [0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048];

/// Why a request got no response from a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DropReason {
    /// One member did not respond. Another one may have.
    FailedSending,
    /// No member responded.
    FailedGettingResponse,
    /// No member was available.
    ZeroEndpoints,
}

impl DropReason {
    /// The value of the label in metrics.
    pub fn label(self) -> &'static str {
        match self {
            DropReason::FailedSending => "failed_sending_request",
            DropReason::FailedGettingResponse => "failed_getting_response",
            DropReason::ZeroEndpoints => "zero_endpoints",
        }
    }
}

impl ReverseProxy {
    /// Creates a proxy without members.
    pub fn new(client: HttpClient, failure_wait: Duration) -> ReverseProxy {
        let shared = Upstreams { client, failure_wait, endpoints: Mutex::default(), metrics: Mutex::default() };
        ReverseProxy { shared: Arc::new(shared) }
    }

    /// Replaces the client URLs of the members. Their order is random, so that not every proxy prefers the same member.
    /// Members that are unavailable remain so. Invalid URLs are logged and ignored.
    pub fn set_endpoints(&self, urls: &[String]) {
        let mut endpoints = self.shared.endpoints.lock();
        let mut new = Vec::new();
        for url in urls {
            match url.parse::<Uri>() {
                Ok(parsed) => {
                    let known = endpoints.iter().find(|known| known.address == *url);
                    let unavailable_until = known.and_then(|known| known.unavailable_until);
                    new.push(Endpoint { url: parsed, address: url.clone(), unavailable_until });
                }
                Err(why) => tracing::warn!(url, error = %why, "ignored an invalid client URL of a member"),
            }
        }
        let order = RandomState::new();
        new.sort_by_cached_key(|endpoint| order.hash_one(&endpoint.address));
        *endpoints = new;
    }

    /// The available members, in the order in which they are tried.
    pub fn endpoints(&self) -> Vec<String> {
        self.available().into_iter().map(|endpoint| endpoint.address).collect()
    }

    pub fn metrics(&self) -> ProxyMetrics {
        self.shared.metrics.lock().clone()
    }

    fn available(&self) -> Vec<Endpoint> {
        let now = Instant::now();
        let endpoints = self.shared.endpoints.lock();
        endpoints.iter().filter(|one| one.unavailable_until.is_none_or(|until| until <= now)).cloned().collect()
    }

    fn mark_unavailable(&self, failed: &Endpoint, why: &str) {
        let until = Instant::now() + self.shared.failure_wait;
        tracing::warn!(endpoint = failed.address, error = why, "failed to direct request; marked endpoint unavailable");
        let mut endpoints = self.shared.endpoints.lock();
        let same = endpoints.iter_mut().find(|endpoint| endpoint.address == failed.address);
        same.into_iter().for_each(|endpoint| endpoint.unavailable_until = Some(until));
    }

    /// Sends a request to the members in turn until one responds, and returns the response as it arrives. A request
    /// that may have changed something is only sent to the next member if the previous one could not be reached.
    pub async fn forward<B>(&self, request: Request<B>, remote: Option<IpAddr>) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes> + Send,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        let began = Instant::now();
        let (mut head, body) = request.into_parts();
        let method = method_label(&head.method);
        self.count(|metrics| &mut metrics.requests, method);
        let body = match Limited::new(body, REQUEST_BYTES_MAX).collect().await {
            Ok(body) => body.to_bytes(),
            Err(why) => {
                let text = format!("failed to read request body: {why}");
                return error_response(StatusCode::INTERNAL_SERVER_ERROR, &text);
            }
        };
        remove_hop_by_hop(&mut head.headers);
        append_forwarded_for(&mut head.headers, remote);
        let endpoints = self.available();
        if endpoints.is_empty() {
            self.count(|metrics| &mut metrics.dropped, (method, DropReason::ZeroEndpoints));
            return error_response(StatusCode::SERVICE_UNAVAILABLE, "zero endpoints currently available");
        }
        for endpoint in &endpoints {
            let Some(request) = request_for(&head, endpoint, &body) else {
                return error_response(StatusCode::BAD_REQUEST, "the path of the request is invalid");
            };
            match self.shared.client.send(request).await {
                Ok(response) => {
                    self.count(|metrics| &mut metrics.handled, (method, response.status().as_u16()));
                    self.shared.metrics.lock().latencies.entry(method).or_default().observe(began.elapsed());
                    let (mut head, body) = response.into_parts();
                    remove_hop_by_hop(&mut head.headers);
                    return Response::from_parts(head, body.boxed_unsync());
                }
                Err(why) => {
                    self.count(|metrics| &mut metrics.dropped, (method, DropReason::FailedSending));
                    self.mark_unavailable(endpoint, &why.to_string());
                    if why.sent && !head.method.is_safe() {
                        break;
                    }
                }
            }
        }
        self.count(|metrics| &mut metrics.dropped, (method, DropReason::FailedGettingResponse));
        let text = format!("unable to get response from {} endpoint(s)", endpoints.len());
        error_response(StatusCode::BAD_GATEWAY, &text)
    }

    fn count<K: Ord>(&self, family: impl FnOnce(&mut ProxyMetrics) -> &mut BTreeMap<K, u64>, labels: K) {
        *family(&mut self.shared.metrics.lock()).entry(labels).or_default() += 1;
    }
}

impl LatencyHistogram {
    fn observe(&mut self, took: Duration) {
        let secs = took.as_secs_f64();
        self.counts[LATENCY_BOUNDS.partition_point(|bound| *bound < secs)] += 1;
        self.sum_secs += secs;
    }
}

fn method_label(method: &Method) -> &'static str {
    METHODS.into_iter().find(|known| *known == method.as_str()).unwrap_or("OTHER")
}

/// An error response of the proxy itself.
fn error_response(status: StatusCode, text: &str) -> Response<ResponseBody> {
    let body = format!("{{\"message\":{}}}", serde_json::Value::from(format!("httpproxy: {text}")));
    response(status, "application/json", body)
}

/// A response that is not a member's. An empty `content_type` is left out.
pub fn response(status: StatusCode, content_type: &'static str, body: String) -> Response<ResponseBody> {
    let mut response = Response::new(Full::from(body).map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    if !content_type.is_empty() {
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    response
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|name| name.trim().parse().ok())
        .collect();
    for name in HOP_BY_HOP.iter().chain(&named) {
        headers.remove(name);
    }
}

/// Appends the client's address to the header `X-Forwarded-For`.
fn append_forwarded_for(headers: &mut HeaderMap, remote: Option<IpAddr>) {
    let Some(remote) = remote else { return };
    let before = headers.get_all(FORWARDED_FOR).iter().filter_map(|value| value.to_str().ok());
    let all: Vec<String> = before.map(str::to_owned).chain([remote.to_canonical().to_string()]).collect();
    if let Ok(value) = HeaderValue::from_str(&all.join(", ")) {
        headers.insert(FORWARDED_FOR, value);
    }
}

/// The request for a member; `None` if its path is invalid in a URL.
fn request_for(head: &Parts, endpoint: &Endpoint, body: &Bytes) -> Option<Request<Full<Bytes>>> {
    let mut uri = endpoint.url.clone().into_parts();
    uri.path_and_query =
        Some(head.uri.path_and_query().cloned().unwrap_or_else(|| http::uri::PathAndQuery::from_static("/")));
    let mut request = Request::new(Full::new(body.clone()));
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = Uri::from_parts(uri).ok()?;
    *request.headers_mut() = head.headers.clone();
    Some(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_of_one_connection_are_removed() {
        let mut headers = HeaderMap::new();
        for (name, value) in [("connection", "close, X-Own"), ("x-own", "1"), ("te", "trailers"), ("accept", "*/*")] {
            headers.append(name, HeaderValue::from_static(value));
        }
        remove_hop_by_hop(&mut headers);
        assert_eq!(headers.keys().map(HeaderName::as_str).collect::<Vec<_>>(), ["accept"]);
    }

    #[test]
    fn client_addresses_are_appended() {
        let mut headers = HeaderMap::new();
        headers.append(FORWARDED_FOR, HeaderValue::from_static("10.0.0.1"));
        headers.append(FORWARDED_FOR, HeaderValue::from_static("10.0.0.2"));
        append_forwarded_for(&mut headers, None);
        append_forwarded_for(&mut headers, Some("::ffff:10.0.0.3".parse().unwrap()));
        let all: Vec<_> = headers.get_all(FORWARDED_FOR).iter().collect();
        assert_eq!(all, ["10.0.0.1, 10.0.0.2, 10.0.0.3"]);
    }

    #[test]
    fn times_are_counted_by_their_bound() {
        let mut handled = LatencyHistogram::default();
        for millis in [0, 1, 3, 5000] {
            handled.observe(Duration::from_millis(millis));
        }
        assert_eq!((handled.counts[0], handled.counts[1], handled.counts[3], handled.counts[13]), (1, 1, 1, 1));
    }
}
