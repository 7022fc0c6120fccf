//! Requests to the v2 API of other clusters.
//!
//! [`discovery`] finds the members of a new cluster in the keys of another one; [`DiscoveryService`] serves such keys
//! to the public, like `discovery.etcd.io`; [`ReverseProxy`] forwards requests to an available member. All three send
//! HTTP/1.1 requests with [`HttpClient`], which supports HTTP and SOCKS proxies and chooses them by the rules of Go's
//! library ([`ProxyPolicy`]).
//!
//! This crate opens connections but never listens; its callers pass the requests of clients. It knows nothing of flags,
//! of data directories and of this process's own cluster.

pub mod discovery;
mod discovery_service;
mod keys_client;
mod members;
mod reverse_proxy;

pub use discovery_service::DiscoveryService;
pub use members::{Members, MembersError, fetch_members};
pub use netio::http1::{HttpClient, Timeouts};
pub use netio::{InvalidProxy, OutboundProxy, ProxyEnvironment, ProxyPolicy};
pub use reverse_proxy::{
    DropReason, LATENCY_BOUNDS, LatencyHistogram, ProxyMetrics, ResponseBody, ReverseProxy, response,
};
