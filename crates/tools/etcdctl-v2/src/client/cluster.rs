//! The endpoints of a cluster. A failed request is repeated with the next endpoint.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cli::Invocation;
use cli::exit::{ERROR, Exit};
use client::http1::Fault;
use ctl_common::dns;
use gotext::Url;
use http::StatusCode;
use resolver::StubResolver;
use tokio::time::Instant;

use crate::client::members;
use crate::client::request::Request;
use crate::client::transport::{HttpResponse, Transport};
use crate::exit::{BAD_CONNECTION, SERVER_ERROR, fail, server_error};
use crate::global_flags::{self, DEBUG, NO_SYNC, SrvDiscovery, TIMEOUT, TOTAL_TIMEOUT};

/// Why a request failed.
#[derive(Debug, PartialEq, Eq)]
pub enum RequestError {
    NoEndpoints,
    /// The timeout of the request has passed.
    DeadlineExceeded,
    /// All endpoints failed, each for one of these reasons.
    Unavailable(Vec<Fault>),
    /// The failure of a request that must not be repeated.
    NotRepeatable(Fault),
    /// The error message of the server.
    Rejected(String),
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestError::NoEndpoints => f.write_str("client: no endpoints available"),
            RequestError::DeadlineExceeded => f.write_str("context deadline exceeded"),
            RequestError::Rejected(text) => f.write_str(text),
            RequestError::NotRepeatable(fault) => f.write_str(&fault.text),
            RequestError::Unavailable(faults) => {
                f.write_str("client: etcd cluster is unavailable or misconfigured")?;
                faults.iter().enumerate().try_for_each(|(n, fault)| writeln!(f, "; error #{n}: {}", fault.text))
            }
        }
    }
}

impl RequestError {
    /// The message, followed by the errors of all endpoints.
    pub fn with_details(&self) -> String {
        let RequestError::Unavailable(faults) = self else { return self.to_string() };
        let line = |(n, fault): (usize, &Fault)| format!("error #{n}: {}\n", fault.text);
        format!("{self}\n{}", faults.iter().enumerate().map(line).collect::<String>())
    }

    fn is_network_error(&self) -> bool {
        match self {
            RequestError::DeadlineExceeded => true,
            RequestError::Unavailable(faults) => faults.iter().all(|fault| fault.of_network),
            RequestError::NoEndpoints | RequestError::NotRepeatable(_) | RequestError::Rejected(_) => false,
        }
    }
}

/// The endpoints of a cluster, and the settings for requests.
pub struct Cluster {
    endpoints: Vec<Url>,
    /// The index of the endpoint that responded last, which is tried first.
    pinned: usize,
    pub transport: Transport,
    /// The timeout of a request over all endpoints.
    total: Duration,
}

impl Cluster {
    /// Reads flags and variables, and queries DNS if they ask for it. Sends no request to the cluster.
    pub async fn open(invocation: &Invocation) -> Result<Cluster, Exit> {
        let flags = &invocation.flags;
        let domain = SrvDiscovery::of(flags);
        let settings = global_flags::tls(flags, domain.as_ref());
        let is_secured = settings != tls::Settings::default();
        let mut transport = Transport::new(settings, flags.get(TIMEOUT), flags.get(DEBUG));
        if is_secured {
            transport.connector().map_err(|fault| fail(ERROR, fault.text))?;
        }
        let mut found = match &domain {
            Some(domain) => discover(domain).await.map_err(|why| fail(ERROR, why))?,
            None => Vec::new(),
        };
        if found.is_empty() {
            found = usertext::split_endpoints(&[global_flags::endpoints(flags)]);
        }
        let urls =
            found.iter().map(|endpoint| usertext::parse_endpoint(endpoint, is_secured)).collect::<Result<_, _>>();
        let endpoints = shuffled(urls.map_err(|why| fail(ERROR, why))?);
        let basic = |(name, password)| format!("Basic {}", STANDARD.encode(format!("{name}:{password}")));
        transport.authorization = global_flags::credentials(flags)?.map(basic);
        Ok(Cluster { endpoints, pinned: 0, transport, total: flags.get(TOTAL_TIMEOUT) })
    }

    /// Like [`Cluster::open`], but replaces the endpoints by the client URLs of all members, unless `--no-sync` is set.
    pub async fn open_synced(invocation: &Invocation) -> Result<Cluster, Exit> {
        let mut cluster = Cluster::open(invocation).await?;
        if !invocation.flags.get(NO_SYNC) {
            cluster.debug(|endpoints| format!("start to sync cluster using endpoints({})", endpoints.join(",")));
            cluster.sync().await?;
            cluster.debug(|endpoints| format!("got endpoints({}) after sync", endpoints.join(",")));
        }
        cluster.debug_endpoints();
        Ok(cluster)
    }

    fn endpoint_urls(&self) -> Vec<String> {
        self.endpoints.iter().map(ToString::to_string).collect()
    }

    fn debug(&self, line: impl Fn(&[String]) -> String) {
        if self.transport.debug {
            cli::errln!("{}", line(&self.endpoint_urls()));
        }
    }

    /// Prints the endpoints if `--debug` is set.
    pub fn debug_endpoints(&self) {
        self.debug(|endpoints| format!("Cluster-Endpoints: {}", endpoints.join(", ")));
    }

    async fn sync(&mut self) -> Result<(), Exit> {
        let listed = match members::list(self).await {
            Ok(listed) => listed,
            Err(error) if error.is_network_error() => return Err(server_error(BAD_CONNECTION, &error)),
            // A server that refuses to list its members may still serve other requests.
            Err(_) => return Ok(()),
        };
        let urls: Vec<&String> = listed.iter().flat_map(|member| &member.client_urls).collect();
        if urls.is_empty() {
            let endpoints = self.endpoint_urls().join(",");
            cli::errln!("etcd cluster has no published client endpoints.");
            cli::errln!("Try '--no-sync' if you want to access non-published client endpoints({endpoints}).");
            return Err(server_error(SERVER_ERROR, &RequestError::NoEndpoints));
        }
        let Ok(urls) = urls.iter().map(|url| Url::parse_any(url)).collect::<Result<Vec<_>, _>>() else { return Ok(()) };
        // Start with the endpoint that has just responded, because it is available.
        let answered = self.endpoints[self.pinned].clone();
        self.endpoints = shuffled(urls);
        self.pinned = self.endpoints.iter().position(|endpoint| *endpoint == answered).unwrap_or(0);
        Ok(())
    }

    /// Tries the endpoints until one responds. A server error (5xx) counts as a failure. A request that must not be
    /// repeated is only retried if the endpoint has not received it.
    pub async fn send(&mut self, request: &Request) -> Result<HttpResponse, RequestError> {
        let deadline = (!request.is_long_poll).then(|| Instant::now() + self.total);
        let count = self.endpoints.len();
        let mut faults = Vec::new();
        for turn in 0..count {
            let at = (self.pinned + turn) % count;
            let fault = match self.transport.send(&self.endpoints[at], request, deadline).await {
                None => return Err(RequestError::DeadlineExceeded),
                Some(Ok(response)) if response.status.is_server_error() => server_fault(&self.endpoints[at], &response),
                Some(Ok(response)) => {
                    self.pinned = at;
                    return Ok(response);
                }
                Some(Err(fault)) => fault,
            };
            if request.send_once && (fault.sent || turn + 1 == count) {
                return Err(RequestError::NotRepeatable(fault));
            }
            faults.push(fault);
        }
        Err(if count == 0 { RequestError::NoEndpoints } else { RequestError::Unavailable(faults) })
    }
}

async fn discover(domain: &SrvDiscovery) -> Result<Vec<String>, String> {
    let resolver = StubResolver::system().map_err(|error| error.to_string())?;
    dns::discover_endpoints(&resolver, domain.discovery()).await
}

/// Shuffles the endpoints to distribute the load.
fn shuffled(mut endpoints: Vec<Url>) -> Vec<Url> {
    let seed = RandomState::new();
    endpoints.sort_by_cached_key(|endpoint| seed.hash_one(endpoint));
    endpoints
}

fn server_fault(endpoint: &Url, response: &HttpResponse) -> Fault {
    let body: serde_json::Value = serde_json::from_slice(&response.body).unwrap_or_default();
    Fault::maybe_sent(match response.status {
        StatusCode::SERVICE_UNAVAILABLE if let Some(cause) = body["cause"].as_str() => {
            format!("client: etcd member {endpoint} refuses the request: {cause}")
        }
        StatusCode::INTERNAL_SERVER_ERROR | StatusCode::SERVICE_UNAVAILABLE => {
            format!("client: etcd member {endpoint} has no leader")
        }
        other => {
            format!("client: etcd member {endpoint} returns server error [{}]", other.canonical_reason().unwrap_or(""))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_repeat_the_error_of_each_endpoint() {
        let error = RequestError::Unavailable(vec![Fault::unsent("a"), Fault::unsent("b")]);
        let once = "client: etcd cluster is unavailable or misconfigured; error #0: a\n; error #1: b\n";
        assert_eq!(error.to_string(), once);
        assert_eq!(error.with_details(), format!("{once}\nerror #0: a\nerror #1: b\n"));
    }
}
