//! Binds the addresses of a member.

use super::ServeError;
use crate::clients::listen::{Listener, ListenerTls};
use config::{Config, Url};
use sockets::listen::{self, Bound, ListenError};
use sockets::security::{Security, TlsListener};
use telemetry::logging::{self, lines};

/// All bound listeners.
pub(super) struct Listeners {
    pub clients: Vec<OpenListener>,
    /// Each with whether it uses TLS.
    pub peers: Vec<(Bound, bool)>,
    pub metrics: Vec<OpenListener>,
}

/// A listener for clients, or for metrics.
pub struct OpenListener {
    pub kind: Listener,
    pub tls: ListenerTls,
    pub bound: Bound,
}

impl Listeners {
    pub fn bind(config: &Config, security: &Security) -> Result<Listeners, ServeError> {
        lines::configuring_peer_listeners(&config.listen_peer_urls);
        let bind = |url: &Url| Ok((listen::bind(url, config.socket_reuse_port)?, url.is_tls()));
        let peers: Result<_, ListenError> = config.listen_peer_urls.iter().map(bind).collect();
        if let Err(error) = &peers {
            logging::error("creating peer listener failed", &[("error", error.to_string().into())]);
        }
        lines::configuring_client_listeners(&config.listen_client_urls);
        let peers = peers?;
        let clients = security.clients.as_ref();
        let kind = if config.listen_client_http_urls.is_empty() { Listener::Client } else { Listener::Grpc };
        let mut all = bind_all(kind, &config.listen_client_urls, clients, config)?;
        all.extend(bind_all(Listener::Http, &config.listen_client_http_urls, clients, config)?);
        let console = security.console.as_ref().and_then(|tls| tls.listener.as_ref());
        all.extend(bind_all(Listener::Console, &config.console.urls, console, config)?);
        let metrics = bind_all(Listener::Metrics, &config.listen_metrics_urls, security.metrics.as_ref(), config)?;
        Ok(Listeners { clients: all, peers, metrics })
    }

    /// The listeners for clients and metrics, and those for peers, for a member that does not run yet.
    pub fn for_waiting(mut self, security: &Security) -> (Vec<OpenListener>, Vec<OpenListener>) {
        let open = |(bound, is_secured): (Bound, bool)| {
            let tls = match security.peers.clone().filter(|_| is_secured) {
                Some(acceptor) => ListenerTls::Secured(TlsListener { acceptor, names_callers: false }),
                None => ListenerTls::Plain,
            };
            OpenListener { kind: Listener::Http, tls, bound }
        };
        self.clients.append(&mut self.metrics);
        (self.clients, self.peers.into_iter().map(open).collect())
    }
}

/// Binds URLs of one kind. If `http` and `https` share an address, they share a listener too.
pub fn bind_all(
    kind: Listener,
    urls: &[Url],
    tls_listener: Option<&TlsListener>,
    config: &Config,
) -> Result<Vec<OpenListener>, ListenError> {
    let mut opened = Vec::new();
    for (index, url) in urls.iter().enumerate() {
        let same = |other: &&Url| other.authority == url.authority && other.path == url.path;
        if urls[..index].iter().any(|before| same(&before)) {
            continue;
        }
        let both: Vec<bool> = urls.iter().filter(same).map(Url::is_tls).collect();
        // Without TLS settings no URL is `https`.
        let tls = match tls_listener.filter(|_| both.contains(&true)).cloned() {
            None => ListenerTls::Plain,
            Some(tls_listener) if both.contains(&false) => ListenerTls::Either(tls_listener),
            Some(tls_listener) => ListenerTls::Secured(tls_listener),
        };
        opened.push(OpenListener { kind, tls, bound: listen::bind(url, config.socket_reuse_port)? });
    }
    Ok(opened)
}
