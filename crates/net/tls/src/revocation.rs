//! Closes open connections whose certificates are revoked.
//!
//! There are two kinds of revocation: a serial number in the revocation list, and a line [`REVOKED_CA`] in the file of
//! trusted authorities. An expiry, or an authority that is merely missing from that file, closes no connection. Both
//! happen by mistake, and the open connections then keep the cluster running until somebody has fixed the files.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use nonpoison::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::certificate::Certificate;
use crate::certificate::time::UnixTime;
use crate::error::CertError;
use crate::files::RevokedSerials;
use crate::files::reload::{Reload, Reloader};
use crate::verification::chain::{self, Purpose, Roots};
use crate::verification::verifier::VerificationRules;

/// Begins a line in a file of trusted authorities, and is followed by a name. When such a line appears, the connections
/// that the file doesn't verify are closed. It is not a PEM block, because etcd would trust or refuse any block.
pub const REVOKED_CA: &str = "# Revoked CA:";

/// How often the files are checked while no handshake does it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The verified connections of one acceptor or connector.
pub(crate) struct OpenConnections {
    rules: VerificationRules,
    purpose: Purpose,
    state: Mutex<State>,
}

struct State {
    connections: Vec<Weak<Connection>>,
    /// The files against which the connections were checked last.
    roots: Option<Arc<Roots>>,
    serials: Option<Arc<Option<RevokedSerials>>>,
    /// Counts the revocations.
    generation: u64,
    has_thread: bool,
}

/// Taken before a handshake, to notice a revocation during it.
#[derive(Clone, Copy)]
pub(crate) struct Generation(u64);

struct Connection {
    chain: Vec<CertificateDer<'static>>,
    verified_at: UnixTime,
    is_revoked: AtomicBool,
    reader: AtomicWaker,
}

impl OpenConnections {
    /// Call it after all files of `rules` were added to `reloader`.
    pub fn new(rules: &VerificationRules, purpose: Purpose, reloader: &mut Reloader) -> Arc<OpenConnections> {
        let (roots, serials) = files_of(rules);
        let state = Mutex::new(State { connections: Vec::new(), roots, serials, generation: 0, has_thread: false });
        let open = Arc::new(OpenConnections { rules: rules.clone(), purpose, state });
        reloader.add_follower(open.clone());
        open
    }

    pub fn generation(&self) -> Generation {
        Generation(self.state.lock().generation)
    }

    /// Makes `stream` fail once `chain` is revoked. Fails if that has happened since `began`.
    pub fn add<S>(
        &self,
        stream: &mut Revocable<S>,
        chain: Vec<CertificateDer<'static>>,
        began: Generation,
        reloader: &Arc<Reloader>,
    ) -> Result<(), CertError> {
        let (is_revoked, reader) = Default::default();
        let connection = Arc::new(Connection { chain, verified_at: UnixTime::now(), is_revoked, reader });
        let mut state = self.state.lock();
        // Only when the list is full, and with room for as many again, so that the cost per connection is constant.
        if state.connections.len() == state.connections.capacity() {
            state.connections.retain(|known| known.strong_count() > 0);
            let count = state.connections.len();
            state.connections.reserve(count);
        }
        state.connections.push(Arc::downgrade(&connection));
        state.has_thread = state.has_thread || start_checking(Arc::downgrade(reloader));
        let is_outdated = state.generation != began.0;
        drop(state);
        if is_outdated {
            self.rules.check(&connection.certificates(), self.purpose, connection.verified_at)?;
        }
        stream.connection = Some(connection);
        Ok(())
    }

    /// The connection's certificate may have expired since, and its authority may have been renewed since.
    fn is_trusted(&self, connection: &Connection, chain: &[Certificate]) -> bool {
        let Some((leaf, intermediates)) = chain.split_first() else { return false };
        let roots = self.rules.roots.get();
        let times = [connection.verified_at, UnixTime::now()];
        times.into_iter().any(|time| chain::verify(leaf, intermediates, &roots, self.purpose, time).is_ok())
    }
}

impl Reload for OpenConnections {
    fn reload_if_changed(&self) {
        let mut state = self.state.lock();
        let (roots, serials) = files_of(&self.rules);
        let has_revoked_ca = roots
            .as_ref()
            .zip(state.roots.as_ref())
            .is_some_and(|(new, old)| new.revoked_names.iter().any(|name| !old.revoked_names.contains(name)));
        let has_new_list =
            serials.as_ref().zip(state.serials.as_ref()).is_some_and(|(new, old)| !Arc::ptr_eq(new, old));
        (state.roots, state.serials) = (roots, serials);
        if !has_revoked_ca && !has_new_list {
            return;
        }
        state.generation += 1;
        let connections: Vec<Arc<Connection>> = state.connections.iter().filter_map(Weak::upgrade).collect();
        drop(state);
        let mut closed: BTreeMap<String, u64> = BTreeMap::new();
        for connection in connections {
            let chain = connection.certificates();
            let is_revoked =
                self.rules.check_revoked(&chain).is_err() || (has_revoked_ca && !self.is_trusted(&connection, &chain));
            if is_revoked && !connection.is_revoked.swap(true, Ordering::AcqRel) {
                connection.reader.wake();
                *closed.entry(chain.first().map(holder).unwrap_or_default()).or_default() += 1;
            }
        }
        for (name, connections) in closed {
            tracing::warn!("certificate-name" = name, connections, "closed connections whose certificate is revoked");
        }
    }
}

/// The certificates of members often have only hosts, and no common name.
fn holder(certificate: &Certificate) -> String {
    let names = [certificate.common_name().to_owned()].into_iter().chain(certificate.dns_names().iter().cloned());
    let addresses = certificate.ip_addresses().iter().map(ToString::to_string);
    names.chain(addresses).find(|name| !name.is_empty()).unwrap_or_default()
}

/// The system's authorities are left out: they are loaded only on demand, and never change.
fn files_of(rules: &VerificationRules) -> (Option<Arc<Roots>>, Option<Arc<Option<RevokedSerials>>>) {
    (rules.roots.has_files().then(|| rules.roots.get()), rules.revoked.as_ref().map(|list| list.get()))
}

/// Starts a thread that lives as long as the reloader. A task would end with its runtime, which a listener may outlive.
fn start_checking(reloader: Weak<Reloader>) -> bool {
    let checking = move || {
        loop {
            std::thread::sleep(CHECK_INTERVAL);
            let Some(reloader) = reloader.upgrade() else { return };
            reloader.reload_if_changed();
        }
    };
    let started = std::thread::Builder::new().name("tls-files".to_owned()).spawn(checking);
    started.inspect_err(|error| tracing::warn!(%error, "failed to start the check for revocations")).is_ok()
}

impl Connection {
    /// The handshake has parsed each of them before. They are kept encoded, which takes less memory.
    fn certificates(&self) -> Vec<Certificate> {
        self.chain.iter().filter_map(|der| Certificate::parse(der).ok()).collect()
    }
}

/// The stream below a TLS connection. Its reads and writes fail once the other end's certificate is revoked, so every
/// protocol above it ends.
pub struct Revocable<S> {
    stream: S,
    /// `None` during the handshake, and if the other end was not verified.
    connection: Option<Arc<Connection>>,
}

impl<S> Revocable<S> {
    pub(crate) fn new(stream: S) -> Revocable<S> {
        Revocable { stream, connection: None }
    }

    pub(crate) fn get_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    fn check(&self) -> io::Result<()> {
        match self.connection.as_ref().is_some_and(|connection| connection.is_revoked.load(Ordering::Acquire)) {
            true => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the certificate is revoked")),
            false => Ok(()),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Revocable<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check()?;
        let outcome = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if let Some(connection) = self.connection.as_ref().filter(|_| outcome.is_pending()) {
            connection.reader.register(cx.waker());
            // A revocation just before the registration has woken nobody.
            self.check()?;
        }
        outcome
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Revocable<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
