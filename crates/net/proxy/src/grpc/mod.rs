//! The gRPC proxy: a table of calls (`methods`), and a handler for each kind of call (`service`).
//!
//! Most calls and their responses are forwarded without decoding them. Serializable reads may be served from a cache
//! (`range_cache`), and linearizable reads from keys that this proxy owns (`leasing`). Watches of the same keys share
//! one watch in the cluster (`watch`), and lease renewals share a stream (`keep_alive`). Calls keep the credentials of
//! their caller, and callers with different credentials never share a response. `members` chooses the member for each call.

mod call;
mod compression;
mod connections;
mod endpoints;
mod http_pages;
mod keep_alive;
mod latest_header;
mod leasing;
mod listener;
mod members;
mod messages;
mod metrics;
mod namespace;
mod probe;
mod range_cache;
mod registration;
mod relay;
mod reports;
mod route;
mod service;
mod upstream;
mod users;
mod watch;
mod whole_response;

use std::sync::Arc;
use std::time::Duration;

use client::Client;
use futures_util::future::BoxFuture;
use httpserver::{ConnectionLimiter, CountFiles, Excess};

use self::http_pages::HttpPages;
use self::keep_alive::KeepAliveStreams;
use self::leasing::Leasing;
use self::members::Members;
use self::metrics::Metrics;
use self::namespace::Namespace;
use self::range_cache::RangeCache;
use self::registration::ProxyMembers;
use self::service::Proxy;
use self::upstream::Upstream;
use self::watch::WatchProxy;

pub use http_pages::ProfileHandler;
pub use httpserver::ConnectionOptions;
pub use listener::{Listener, Socket};
pub use registration::Registration;

/// With more, the responses that clients leave unread could fill the window of the connection to a member.
const BUDGET_BYTES_MAX: u64 = 512 << 20;
/// How long the first calls wait until the proxy knows a member that serves.
const SURVEY_TIMEOUT: Duration = Duration::from_millis(500);

pub struct Options {
    /// The client configuration for connections to the cluster.
    pub cluster: client::Config,
    /// TLS for HTTP/1 connections to members, which fetch their metrics.
    pub http1_connector: Option<tls::Connector>,
    /// The interval of updating the endpoints from the member list; `None` disables it.
    pub endpoint_sync_interval: Option<Duration>,
    /// The address that is advertised to clients.
    pub advertise_client_url: String,
    /// TLS for connections to the advertised address.
    pub self_connector: Option<tls::Connector>,
    pub registration: Option<Registration>,
    pub namespace: String,
    /// The prefix of ownership entries, without the namespace; `None` disables leasing.
    pub leasing_prefix: Option<String>,
    /// Whether serializable reads never return an older revision than earlier ones.
    pub serializable_ordering: bool,
    /// Whether to log each call.
    pub log_calls: bool,
    pub connections: ConnectionOptions,
    /// The limit of client connections if the descriptors can't be counted.
    pub connections_max: usize,
    /// The process's limit of descriptors. Clients may use those that are free.
    pub files: Option<(usize, CountFiles)>,
    /// The memory for clients; `None` for no limit.
    pub budget_bytes: Option<u64>,
    /// Returns the metrics of the process in the text format of Prometheus.
    pub process_metrics: fn() -> String,
    /// `None` if profiles are not served.
    pub profiles: Option<ProfileHandler>,
}

/// Serves on these listeners until `stop` is set. Fails if an endpoint is invalid.
///
/// Boxed, so that the proxy is not compiled again in the crate that awaits it.
pub fn serve(
    options: Options,
    listeners: Vec<Listener>,
    stop: tokio::sync::watch::Receiver<bool>,
) -> BoxFuture<'static, Result<(), client::Error>> {
    Box::pin(run(options, listeners, stop))
}

async fn run(
    options: Options,
    listeners: Vec<Listener>,
    stop: tokio::sync::watch::Receiver<bool>,
) -> Result<(), client::Error> {
    let (send_bytes_max, recv_bytes_max) = (options.cluster.max_send_bytes, options.cluster.max_recv_bytes);
    let members = Members::new(options.cluster.clone())?;
    let survey = async {
        members.set_endpoints(&options.cluster.endpoints).await?;
        members.any_serves().await;
        Ok::<(), client::Error>(())
    };
    // The proxy also starts while DNS or the cluster is down.
    tokio::time::timeout(SURVEY_TIMEOUT, survey).await.unwrap_or(Ok(()))?;
    let upstream = Arc::new(Upstream::new(members, recv_bytes_max));
    let self_config = client::Config {
        endpoints: vec![options.advertise_client_url.clone()],
        tls: options.self_connector,
        ..client::Config::default()
    };
    let metrics = Arc::new(Metrics::new(options.log_calls));
    let namespace = Namespace::new(&options.namespace);
    let leasing = options.leasing_prefix.as_ref();
    let leasing = leasing.map(|prefix| Leasing::new(&options.namespace, prefix, upstream.clone(), metrics.clone()));
    let proxy_members =
        Arc::new(ProxyMembers::new(&options.advertise_client_url, options.registration, namespace.clone()));
    let ledger = memory_budget::Ledger::new(Some(options.budget_bytes.unwrap_or(u64::MAX).min(BUDGET_BYTES_MAX)));
    let proxy = Arc::new(Proxy {
        range_cache: RangeCache::new(upstream.clone(), metrics.clone(), options.serializable_ordering),
        leasing: leasing.clone(),
        watches: WatchProxy::new(upstream.clone(), namespace.clone(), metrics.clone()),
        keep_alives: KeepAliveStreams::new(upstream.clone()),
        proxy_members: proxy_members.clone(),
        http_pages: HttpPages {
            upstream: upstream.clone(),
            namespace: namespace.clone(),
            metrics: metrics.clone(),
            ledger: ledger.clone(),
            self_client: Client::new(self_config)?,
            http1_connector: options.http1_connector,
            process_metrics: options.process_metrics,
            profiles: options.profiles,
        },
        web_pages: httpserver::PagePolicy::closed(
            [options.advertise_client_url.as_str()],
            "The gRPC proxy has no --cors. To look at it, use its IP address or the name in --advertise-client-url.",
        ),
        upstream: upstream.clone(),
        namespace,
        metrics,
        send_bytes_max,
        ledger,
    });
    let report = |loss: memory_budget::Loss| {
        if loss.is_first {
            tracing::warn!("caller-name" = %loss.caller, calls = loss.calls, "{}", memory_budget::Loss::WARNING);
        }
    };
    let limiter = ConnectionLimiter::new(
        options.connections_max,
        options.files,
        |Excess { caller, held, limit, is_first, .. }| {
            if is_first {
                tracing::warn!("caller-name" = %caller, "its-connections" = held, limit, "{}", Excess::WARNING);
            }
        },
    );
    let accepting = listeners
        .into_iter()
        .map(|listener| listener::accept(listener, &limiter, proxy.clone(), options.connections, stop.clone()));
    let registering = proxy_members.run(&upstream, stop.clone());
    let leasing_session = async {
        if let Some(leasing) = leasing {
            leasing.run(stop.clone()).await;
        }
    };
    let sync = options.endpoint_sync_interval.map(|time| (time, proxy.ledger.open(memory_budget::CallerId::Local)));
    let all = async { tokio::join!(futures_util::future::join_all(accepting), registering, leasing_session) };
    tokio::select! {
        _ = all => {}
        () = proxy.ledger.reclaim(report) => {}
        () = proxy.ledger.release_free_memory() => {}
        () = memory_budget::empty_thread_cache() => {}
        () = upstream.close_idle_connections() => {}
        () = endpoints::follow(&upstream, options.cluster.endpoints, sync) => {}
    }
    Ok(())
}
