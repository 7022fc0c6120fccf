//! Runs the service registry on a member: health checks, DNS, and copies for other programs. The crate `registry`
//! decides; this one has the sockets and the clock.
//!
//! It has its own threads, which exist only if a flag asks for them, and it reads only published views. So it is not on
//! the path of any request.

mod checks;
mod datagrams;
mod dns;
mod follower;
mod probe;
mod worker;
mod writer;

pub use checks::PeerRequests;

use config::{Config, ServicesConfig};
use member::handle::MemberHandle;
use sockets::listen::ConnectionLimits;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::runtime::Handle;

/// Calls of checks at a time, and connections to DNS. Each kind gets at most a sixteenth of the clients' files.
const SOCKETS_MAX: usize = 2048;

/// Why the checks or the DNS listeners can't start.
#[derive(Debug, thiserror::Error)]
pub enum ServicesError {
    #[error("--service-check-trusted-ca-file: {0}")]
    TrustedCa(#[from] tls::SetupError),
    #[error(transparent)]
    Resolver(#[from] resolver::LookupError),
    #[error("listen {network} {address}: bind: {}", gotext::io_error_text(.source))]
    Bind { network: &'static str, address: SocketAddr, source: io::Error },
}

/// What can fail has been opened.
pub struct Services {
    config: ServicesConfig,
    prober: Option<Arc<probe::Prober>>,
    dns: Option<dns::Sockets>,
    sockets_max: usize,
}

/// Where the registry publishes its facts for a diagnosis.
pub type FactsSender = tokio::sync::watch::Sender<Option<proto::quoratepb::ServiceFacts>>;

/// Whether `etcdctl autopilot pause` is in effect.
pub type IsPaused = Box<dyn Fn() -> bool + Send>;

impl Services {
    /// Also returns the limits that are left for the other listeners.
    pub fn open(config: &Config, limits: ConnectionLimits) -> Result<(Services, ConnectionLimits), ServicesError> {
        let prober = config.services.checks.as_ref().map(probe::Prober::new).transpose()?.map(Arc::new);
        let dns = config.services.dns.as_ref().map(dns::Sockets::bind).transpose()?;
        let sockets_max = (limits.clients / 16).clamp(1, SOCKETS_MAX);
        let taken = sockets_max * (usize::from(prober.is_some()) + usize::from(dns.is_some()));
        let limits = ConnectionLimits { clients: limits.clients.saturating_sub(taken).max(1), ..limits };
        Ok((Services { config: config.services.clone(), prober, dns, sockets_max }, limits))
    }

    /// Starts the threads, which stop when the process is asked to end. No other code may use `handle`, because its
    /// queued requests end with these threads. Returns the channel to the checks, if this member runs them.
    pub fn start(
        &self,
        handle: MemberHandle,
        facts: FactsSender,
        is_paused: IsPaused,
    ) -> io::Result<Option<PeerRequests>> {
        if self.config == ServicesConfig::default() {
            return Ok(None);
        }
        let zones = match (self.dns.as_ref().map(dns::Sockets::try_clone).transpose()?, self.config.dns.clone()) {
            (Some(sockets), Some(config)) => {
                let zones = Arc::new(dns::SharedZones::new(config.options, handle.metrics().clone()));
                spawn("dns", handle.clone(), sockets.serve(zones.clone(), self.sockets_max))?;
                Some(zones)
            }
            _ => None,
        };
        let (checks, requests) = match self.prober.clone() {
            Some(prober) => {
                let calling = spawn("checks", handle.clone(), std::future::pending())?;
                Some(checks::Checks::new(&handle, prober, self.sockets_max, calling, is_paused)).unzip()
            }
            None => (None, None),
        };
        let worker = worker::Worker::new(handle.clone(), facts, self.config.clone(), zones, checks);
        spawn("services", handle, worker.run())?;
        Ok(requests)
    }
}

fn spawn(name: &str, handle: MemberHandle, work: impl Future<Output = ()> + Send + 'static) -> io::Result<Handle> {
    let thread_runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let tasks = thread_runtime.handle().clone();
    runtime::spawn(name, move || {
        thread_runtime.block_on(async {
            tokio::select! {
                () = handle.stopped() => {}
                // Otherwise the member would keep serving answers that are no longer updated.
                failure = runtime::failed(tokio::spawn(work)) => runtime::fatal("the service registry has failed", &failure),
            }
        });
        thread_runtime.shutdown_background();
    })
    .map(|_| tasks)
}
