//! TLS handshakes that take longer than the timeout for connecting, as on a slow link or a starved machine, or that stall.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use peer::{Config, Dialing, PeerClient, RequestError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::test_peer::*;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const LONG: Duration = Duration::from_secs(20);

fn tls_settings(folder: &Path) -> tls::Settings {
    let (cert, key) = tls::self_signed(folder, &["127.0.0.1".to_owned()], 1, &[tls::Purpose::Server]).unwrap();
    tls::Settings { cert, key, self_signed: true, ..tls::Settings::default() }
}

fn start_with_tls(id: u64, folder: &Path) -> TestPeer {
    let settings = tls_settings(folder);
    TestPeer::start_with(id, CLUSTER, |config: &mut Config| {
        config.acceptor = Some(tls::Acceptor::new(&settings, None).unwrap().for_http1());
        config.dialing.connector = Some(tls::Connector::for_peers(&settings).unwrap());
        config.dialing.timeout = CONNECT_TIMEOUT;
    })
}

/// Accepts connections to a peer at once, but passes nothing on until it is opened.
struct Gate {
    url: String,
    is_open: watch::Sender<bool>,
    connections: Arc<AtomicUsize>,
}

impl Gate {
    async fn before(peer: &TestPeer) -> Gate {
        let (listener, address) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), peer.address().to_owned());
        let url = format!("https://{}", listener.local_addr().unwrap());
        let gate = Gate { url, is_open: watch::Sender::new(false), connections: Arc::default() };
        let (is_open, connections) = (gate.is_open.subscribe(), gate.connections.clone());
        tokio::spawn(async move {
            loop {
                let (mut incoming, _) = listener.accept().await.unwrap();
                connections.fetch_add(1, Relaxed);
                let (mut is_open, address) = (is_open.clone(), address.clone());
                tokio::spawn(async move {
                    is_open.wait_for(|is_open| *is_open).await.map(drop).unwrap();
                    let mut outgoing = TcpStream::connect(address).await.unwrap();
                    let _ = tokio::io::copy_bidirectional(&mut incoming, &mut outgoing).await;
                });
            }
        });
        gate
    }

    /// Lets requests give up after the timeout for connecting has passed, and then opens the gate.
    async fn open_after_requests(&self, client: &PeerClient) {
        for outcome in join_all((0..50).map(|_| client.version(&self.url, 2 * CONNECT_TIMEOUT))).await {
            assert_matches!(outcome, Err(RequestError::TimedOut { .. }));
        }
        self.is_open.send_replace(true);
    }
}

#[test]
fn one_handshake_serves_all_requests_and_outlives_them() {
    let folder = tempfile::tempdir().unwrap();
    let (caller, called) = (start_with_tls(1, folder.path()), start_with_tls(2, folder.path()));
    block_on(async {
        let (gate, client) = (Gate::before(&called).await, caller.transport.client());
        gate.open_after_requests(&client).await;
        client.version(&gate.url, LONG).await.unwrap();
        assert_eq!(gate.connections.load(Relaxed), 1);
        client.with_recent_connections(Duration::ZERO).version(&gate.url, LONG).await.unwrap();
        assert_eq!(gate.connections.load(Relaxed), 2);
    });
}

#[test]
fn streams_keep_their_slow_handshakes() {
    let folder = tempfile::tempdir().unwrap();
    let (caller, called) = (start_with_tls(1, folder.path()), start_with_tls(2, folder.path()));
    let (_port, unreachable) = refusing_url();
    block_on(async {
        let gate = Gate::before(&called).await;
        let members = [member(1, &unreachable), member(2, &gate.url)];
        called.transport.set_members(&members);
        caller.transport.set_members(&members);
        gate.open_after_requests(&caller.transport.client()).await;
        let host = caller.host.clone();
        tokio::task::spawn_blocking(move || host.wait_connected(2, true)).await.unwrap();
        // The two streams, and the connection that the probes share with all requests.
        assert_eq!(gate.connections.load(Relaxed), 3);
    });
}

const PROBE_TIME: Duration = Duration::from_secs(1);

/// What a link does with the first message of a connection.
enum Fate {
    Arrives(Duration),
    Vanishes,
    Closes,
}

/// Decides by the number of the connection, from 0, and by whether the message is large.
type Link = fn(usize, bool) -> Fate;

/// Probes a peer through a relay that behaves like this link.
async fn blames_large_packets(peer: &TestPeer, dialing: &Dialing, link: Link) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let relay = async {
        for number in 0..=usize::MAX {
            let ((mut incoming, _), address) = (listener.accept().await.unwrap(), peer.address().to_owned());
            tokio::spawn(async move {
                let mut message = [0; 4096];
                let length = incoming.read(&mut message).await?;
                match link(number, length > 100) {
                    Fate::Arrives(delay) => tokio::time::sleep(delay).await,
                    Fate::Vanishes => std::future::pending().await,
                    Fate::Closes => return Ok(()),
                }
                let mut outgoing = TcpStream::connect(address).await?;
                outgoing.write_all(&message[..length]).await?;
                tokio::io::copy_bidirectional(&mut incoming, &mut outgoing).await.map(drop)
            });
        }
    };
    tokio::select! {
        verdict = peer::handshake_loses_large_packets(&url, dialing, PROBE_TIME) => verdict,
        () = relay => unreachable!("the relay has ended"),
    }
}

#[test]
fn only_a_link_that_loses_large_packets_is_blamed_for_that() {
    const AT_ONCE: Fate = Fate::Arrives(Duration::ZERO);
    let folder = tempfile::tempdir().unwrap();
    let called = start_with_tls(2, folder.path());
    let connector = Some(tls::Connector::for_peers(&tls_settings(folder.path())).unwrap());
    let dialing = Dialing { connector, ..Dialing::new(PROBE_TIME) };
    let innocent: [(&str, Link); 5] = [
        ("a sound link", |_, _| AT_ONCE),
        ("a frozen process", |_, _| Fate::Vanishes),
        ("a proxy before a frozen process", |_, is_large| if is_large { Fate::Vanishes } else { Fate::Closes }),
        ("a process that runs for a moment", |number, _| if number == 1 { AT_ONCE } else { Fate::Vanishes }),
        ("a slow link", |_, is_large| Fate::Arrives(if is_large { 2 * PROBE_TIME } else { PROBE_TIME / 3 })),
    ];
    block_on(async {
        for (what, link) in innocent {
            assert!(!blames_large_packets(&called, &dialing, link).await, "{what}");
        }
        let lossy: Link = |_, is_large| if is_large { Fate::Vanishes } else { AT_ONCE };
        // On a busy machine, the link may look slow.
        let is_blamed = async { while !blames_large_packets(&called, &dialing, lossy).await {} };
        tokio::time::timeout(LONG, is_blamed).await.unwrap();
    });
}
