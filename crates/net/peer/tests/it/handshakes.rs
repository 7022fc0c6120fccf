//! TLS handshakes that take longer than the timeout for connecting, as on a slow link or a starved machine.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join_all;
use peer::{Config, PeerClient, RequestError};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use super::test_peer::*;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const LONG: Duration = Duration::from_secs(20);

fn start_with_tls(id: u64, folder: &Path) -> TestPeer {
    let (cert, key) = tls::self_signed(folder, &["127.0.0.1".to_owned()], 1, &[tls::Purpose::Server]).unwrap();
    let settings = tls::Settings { cert, key, self_signed: true, ..tls::Settings::default() };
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
