//! The process as a proxy for the v2 API of a cluster. It has no raft log and no database.

mod cluster;
mod service;

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinSet;
use v2client::{HttpClient, ProxyPolicy, ReverseProxy, Timeouts};

use self::cluster::Cluster;
use self::service::{ProxyService, ProxyStats};
use config::{Config, ProxyConfig};
use discovery::StubResolver;
use runtime::exit::Signals;
use runtime::service_manager;
use serve::clients::http1;
use serve::clients::listen::Listener;
use serve::{ConfigError, Ended, OpenListener, ServeError};
use sockets::listen;
use sockets::security::{self, Security};
use telemetry::logging::{self, lines};

pub fn serve(config: &Config) -> Result<Ended, ServeError> {
    logging::info("v2 API proxy starting", &lines::build_fields());
    runtime::block_on(run(config))?
}

async fn run(config: &Config) -> Result<Ended, ServeError> {
    let ProxyConfig { failure_wait, refresh_interval, .. } = config.proxy;
    let mut cluster = Cluster::open(config)?;
    let security = Security::open(config, !cluster.is_known())?;
    let timeout = timeout(&config.proxy);
    let members = HttpClient::new(security::towards_clients(config)?, ProxyPolicy::Direct, timeout);
    let peers = HttpClient::new(security.connector.clone(), ProxyPolicy::Direct, timeout);
    if !cluster.is_known() {
        let resolver = StubResolver::system().map_err(ConfigError::Resolver)?;
        cluster.find(config, &resolver).await?;
    }
    let proxy = ReverseProxy::new(members, failure_wait);
    if let Some(urls) = cluster.refresh(&peers).await {
        proxy.set_endpoints(&urls);
        cluster.log_endpoints(&urls);
    }
    let connections = listen::connections_max().map_err(ConfigError::FileLimit)?;
    let urls = [&config.listen_client_urls[..], &config.listen_client_http_urls[..]].concat();
    let clients = serve::bind_all(Listener::Http, &urls, security.clients.as_ref(), config)?;
    let metrics = serve::bind_all(Listener::Metrics, &config.listen_metrics_urls, security.metrics.as_ref(), config)?;
    let client_service = Arc::new(ProxyService::new(config, proxy.clone()));
    let metrics_service = Arc::new(ProxyStats { proxy: proxy.clone(), pages: web::page_policy(config) });
    let mut signals = Signals::listen()?;
    let (stop, stopping) = watch::channel(false);
    let mut listeners = JoinSet::new();
    for OpenListener { tls, bound, .. } in clients {
        listeners.spawn(http1::accept(
            bound.listen()?,
            tls,
            client_service.clone(),
            connections.clone(),
            stopping.clone(),
        ));
    }
    for OpenListener { tls, bound, .. } in metrics {
        listeners.spawn(http1::accept(
            bound.listen()?,
            tls,
            metrics_service.clone(),
            connections.clone(),
            stopping.clone(),
        ));
    }
    for url in &urls {
        let fields = [("host", url.to_string().into())];
        logging::info("v2 proxy started listening on client requests", &fields);
    }
    service_manager::ready();
    let ended = tokio::select! {
        signal = signals.caught() => signal,
        never = cluster.refresh_periodically(&peers, &proxy, refresh_interval) => match never {},
    };
    logging::info("received signal; shutting down", &[("signal", ended.name().into())]);
    stop.send_replace(true);
    while listeners.join_next().await.is_some() {}
    Ok(Ended::By(ended))
}

fn timeout(proxy: &ProxyConfig) -> Timeouts {
    Timeouts { dial: proxy.dial_timeout, read: proxy.read_timeout, write: proxy.write_timeout }
}
