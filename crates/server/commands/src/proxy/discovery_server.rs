//! A public discovery service, in front of a cluster that stores the tokens.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Request, Response};
use tls::{Acceptor, Connector, Settings};
use tokio::sync::watch;
use v2client::{DiscoveryService, ResponseBody};

use config::Url;
use runtime::exit::Signals;
use runtime::service_manager;
use serve::clients::http1::{self, Http1Service, PagePolicy};
use serve::clients::listen::ListenerTls;
use serve::{ConfigError, Ended, ServeError};
use sockets::listen;
use sockets::security::{SecurityError, TlsListener};
use telemetry::logging::{self, lines};

#[derive(Clone, Debug)]
pub struct DiscoveryServerOptions {
    pub listen: Url,
    /// Client URLs of the cluster, which must serve the v2 API.
    pub endpoints: Vec<Url>,
    /// The URL in responses; `None` means the URL that the request was sent to.
    pub advertise_url: Option<String>,
    /// How long a token is valid; `None` means forever.
    pub token_ttl: Option<Duration>,
    /// TLS settings of the listener.
    pub server_tls: Settings,
    /// TLS settings for connections to the cluster.
    pub cluster_tls: Settings,
}

/// Serves until a signal.
pub fn serve(options: &DiscoveryServerOptions) -> Result<Ended, ServeError> {
    runtime::block_on(run(options))?
}

async fn run(options: &DiscoveryServerOptions) -> Result<Ended, ServeError> {
    let mut signals = Signals::listen()?;
    let listener_tls = match options.listen.is_tls() {
        true => {
            let acceptor = Acceptor::new(&options.server_tls, None).map_err(SecurityError::Clients)?;
            ListenerTls::Secured(TlsListener { acceptor, names_callers: false })
        }
        false => ListenerTls::Plain,
    };
    let connector = Connector::new(&options.cluster_tls, &[]).map_err(SecurityError::Clients)?;
    let endpoints: Vec<String> = options.endpoints.iter().map(ToString::to_string).collect();
    let advertised = options.advertise_url.clone();
    let secured = options.listen.is_tls();
    let service = DiscoveryService::new(&endpoints, connector, advertised, secured, options.token_ttl);
    let pages = PagePolicy::closed(
        options.advertise_url.as_deref(),
        "The discovery service has no --cors. To look at it, use its IP address or the name in --advertise-url.",
    );
    let connections = listen::connections_max().map_err(ConfigError::FileLimit)?;
    let listener = listen::bind(&options.listen, false)?.listen()?;
    let [version, commit] = lines::build_fields();
    let fields = [("address", options.listen.to_string().into()), ("endpoints", endpoints.into()), version, commit];
    logging::info("serving discovery tokens", &fields);
    let (stop, stopping) = watch::channel(false);
    let accepting = tokio::spawn(http1::accept(
        listener,
        listener_tls,
        Arc::new(Registry { service, pages }),
        connections,
        stopping,
    ));
    service_manager::ready();
    let signal = signals.caught().await;
    logging::info("received signal; shutting down", &[("signal", signal.name().into())]);
    stop.send_replace(true);
    // The task has ended in any case.
    accepting.await.unwrap_or_default();
    Ok(Ended::By(signal))
}

struct Registry {
    service: DiscoveryService,
    pages: PagePolicy,
}

impl Http1Service for Registry {
    fn pages(&self) -> &PagePolicy {
        &self.pages
    }

    async fn handle(&self, request: Request<Incoming>, remote: Option<IpAddr>) -> Response<ResponseBody> {
        self.service.handle(request, remote).await
    }
}
