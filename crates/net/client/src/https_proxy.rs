//! Connections through the proxy that `HTTPS_PROXY` names.

use std::sync::OnceLock;

use netio::http1::Destination;
use netio::{DialError, Duplex, OutboundProxy, ProxyEnvironment, ProxyPolicy, ProxyProtocol};

static ENVIRONMENT: OnceLock<ProxyEnvironment> = OnceLock::new();

/// Makes all clients of this process obey `HTTPS_PROXY` and `NO_PROXY`. As in Go, they apply to gRPC with and without
/// TLS, and to HTTP/1 with TLS. Without this call, clients connect directly.
pub fn use_https_proxy() {
    ENVIRONMENT.get_or_init(ProxyEnvironment::from_process);
}

/// Connects to `host:port`, through the proxy if one applies.
pub(crate) async fn connect(address: &str) -> Result<Box<dyn Duplex>, DialError> {
    let Some((proxy, host, port)) = route(address) else {
        return Ok(Box::new(netio::connect_tcp(address, None).await?));
    };
    // Go's gRPC library uses no TLS with the proxy itself, so people write `https://` for proxies that have none.
    let tunnel = async { proxy.tunnel(proxy.connect().await?, host, port).await };
    tunnel.await.map_err(|why| DialError::of_proxy(format!("proxyconnect tcp: {why}")))
}

/// The proxy for a request of HTTP/1. As in [`connect`], there is no TLS with the proxy itself.
pub(crate) fn policy_for(destination: &Destination) -> ProxyPolicy {
    let environment = ENVIRONMENT.get().filter(|_| destination.tls);
    let proxy = environment.and_then(|environment| environment.https_proxy_for(&destination.host, destination.port));
    let Some(mut proxy) = proxy.cloned() else { return ProxyPolicy::Direct };
    if proxy.protocol == ProxyProtocol::Https {
        proxy.protocol = ProxyProtocol::Http;
    }
    ProxyPolicy::Always(proxy)
}

pub(crate) fn applies_to(address: &str) -> bool {
    route(address).is_some()
}

fn route(address: &str) -> Option<(&'static OutboundProxy, &str, u16)> {
    let (host, port) = gotext::split_host_port(address)?;
    let port: u16 = port.parse().ok()?;
    Some((ENVIRONMENT.get()?.https_proxy_for(host, port)?, host, port))
}
