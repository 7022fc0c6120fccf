//! The DNS listeners.

use crate::ServicesError;
use crate::datagrams::DatagramSocket;
use config::DnsConfig;
use nonpoison::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use registry::dns::{Options, ResponseKind, Transport, Zones};
use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use telemetry::logging;
use telemetry::metrics::Metrics;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// No question needs more.
const REQUEST_BYTES_MAX: usize = 4096;
/// Waiting datagrams are answered in batches, because each trip through the kernel evicts our code from the CPU caches.
const BATCH_MAX: usize = 32;
/// For a request and its response over TCP, with the idle time before.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

/// Written by the worker one key at a time, so that no question waits for long.
pub struct SharedZones {
    zones: RwLock<Zones>,
    /// 0 until the zones are complete.
    revision: watch::Sender<i64>,
    metrics: Arc<Metrics>,
}

impl SharedZones {
    pub fn new(options: Options, metrics: Arc<Metrics>) -> SharedZones {
        SharedZones { zones: RwLock::new(Zones::new(options)), revision: watch::Sender::new(0), metrics }
    }

    fn respond(&self, request: &[u8], transport: Transport, random: &mut SmallRng) -> Option<Vec<u8>> {
        let response = self.read().respond(request, transport, random);
        self.metrics.dns_requests.inc();
        match ResponseKind::of(response.as_deref()) {
            ResponseKind::Answered => {}
            ResponseKind::Truncated => self.metrics.dns_truncated.inc(),
            ResponseKind::Refused => self.metrics.dns_refused.inc(),
        }
        response
    }

    pub fn read(&self) -> RwLockReadGuard<'_, Zones> {
        self.zones.read()
    }

    pub fn write(&self) -> RwLockWriteGuard<'_, Zones> {
        self.zones.write()
    }

    pub fn publish(&self, revision: i64) {
        if self.revision.send_replace(revision) != revision {
            self.write().set_revision(revision);
        }
    }
}

pub struct Sockets {
    udp: Vec<UdpSocket>,
    tcp: Vec<TcpListener>,
}

impl Sockets {
    pub fn bind(config: &DnsConfig) -> Result<Sockets, ServicesError> {
        let failed = |network, address: &SocketAddr, source| ServicesError::Bind { network, address: *address, source };
        let udp = |address: &SocketAddr| os::datagram::bind(*address).map_err(|error| failed("udp", address, error));
        let tcp = |address: &SocketAddr| {
            sockets::tcp::listen(*address, sockets::tcp::Options::default())
                .map_err(|error| failed("tcp", address, error))
        };
        let udp = config.udp.iter().map(udp).collect::<Result<_, _>>()?;
        Ok(Sockets { udp, tcp: config.tcp.iter().map(tcp).collect::<Result<_, _>>()? })
    }

    /// The originals stay bound while a member that joins again is restarted.
    pub fn try_clone(&self) -> std::io::Result<Sockets> {
        Ok(Sockets {
            udp: self.udp.iter().map(UdpSocket::try_clone).collect::<Result<_, _>>()?,
            tcp: self.tcp.iter().map(TcpListener::try_clone).collect::<Result<_, _>>()?,
        })
    }

    pub async fn serve(self, zones: Arc<SharedZones>, connections_max: usize) {
        // The sender lives in `zones`.
        drop(zones.revision.subscribe().wait_for(|revision| *revision > 0).await);
        let mut listeners = JoinSet::new();
        let each_max = (connections_max / self.tcp.len().max(1)).max(1);
        for socket in self.udp {
            listeners.spawn(serve_udp(socket, zones.clone()));
        }
        for listener in self.tcp {
            listeners.spawn(serve_tcp(listener, zones.clone(), each_max));
        }
        match listeners.join_next().await {
            Some(Ok(Err(error))) => runtime::fatal("failed to serve DNS", &error),
            Some(Err(failure)) if failure.is_panic() => runtime::fatal("failed to serve DNS", &failure),
            _ => {}
        }
    }
}

fn log_serving(network: &str, address: SocketAddr) {
    logging::info("serving DNS", &[("url", format!("{network}://{address}").into())]);
}

/// The order of answers is no secret.
fn random() -> SmallRng {
    SmallRng::seed_from_u64(RandomState::new().hash_one(()))
}

async fn serve_udp(socket: UdpSocket, zones: Arc<SharedZones>) -> io::Result<()> {
    log_serving("udp", socket.local_addr()?);
    let mut socket = DatagramSocket::new(socket)?;
    let mut request = vec![0; REQUEST_BYTES_MAX];
    let mut random = random();
    let mut responses = Vec::new();
    loop {
        socket.readable().await?;
        for _ in 0..BATCH_MAX {
            let (length, ends) = match socket.try_receive(&mut request) {
                Ok(received) => received,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => {
                    tokio::time::sleep(PAUSE_AFTER_ERROR).await;
                    break;
                }
            };
            let respond = |source| zones.respond(&request[..length], Transport::Udp(source), &mut random);
            responses.extend(ends.source_address().and_then(respond).map(|response| (response, ends)));
        }
        for (response, ends) in responses.drain(..) {
            // The client asks again, as after any lost packet.
            drop(socket.respond(&response, &ends).await);
        }
        // Requests that get no response must not keep the thread.
        tokio::task::coop::consume_budget().await;
    }
}

async fn serve_tcp(listener: TcpListener, zones: Arc<SharedZones>, connections_max: usize) -> io::Result<()> {
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let mut connections = VecDeque::<JoinHandle<_>>::new();
    log_serving("tcp", listener.local_addr()?);
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
            continue;
        };
        // A new connection displaces the oldest, so that idle connections can't lock clients out.
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= connections_max
            && let Some(oldest) = connections.pop_front()
        {
            oldest.abort();
            drop(oldest.await);
        }
        connections.push_back(tokio::spawn(serve_connection(stream, zones.clone())));
    }
}

/// Any error only ends the connection.
async fn serve_connection(mut stream: TcpStream, zones: Arc<SharedZones>) -> io::Result<()> {
    let mut random = random();
    stream.set_nodelay(true)?;
    loop {
        let exchange = async {
            let length = usize::from(stream.read_u16().await?);
            if length > REQUEST_BYTES_MAX {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let mut request = vec![0; length];
            stream.read_exact(&mut request).await?;
            let response = zones.respond(&request, Transport::Tcp, &mut random).ok_or(io::ErrorKind::InvalidData)?;
            stream.write_all(&[&(response.len() as u16).to_be_bytes(), &response[..]].concat()).await
        };
        tokio::time::timeout(EXCHANGE_TIMEOUT, exchange).await??;
    }
}
