//! Accepts TLS connections.

use std::cell::RefCell;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::{HandshakeKind, NamedGroup, ServerConfig, SignatureScheme};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::LazyConfigAcceptor;

use super::go_errors;
use super::limiter::HandshakeLimiter;
use super::meter::{HandshakeMeter, Metered};
use super::own_certificate::OwnCertificate;
use crate::certificate::Certificate;
use crate::certificate::time::UnixTime;
use crate::error::{CertError, SetupError};
use crate::files::reload::{Reloadable, Reloader};
use crate::files::{self, RevokedSerials};
use crate::revocation::{OpenConnections, Revocable};
use crate::settings::{Settings, Version};
use crate::signature;
use crate::verification::chain::{Purpose, Roots};
use crate::verification::client_address::{self, HostLookup};
use crate::verification::verifier::{self, ClientVerifier, HANDSHAKE_INFO, HandshakeInfo, VerificationRules};

/// The limit for a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of every TLS connection.
pub const HANDSHAKE_RECORD: u8 = 0x16;
/// Go's response to plain HTTP requests.
const PLAIN_HTTP: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";
const ALPN_H2: &[u8] = b"h2";
const ALPN_HTTP1: &[u8] = b"http/1.1";

/// The server side of a TLS connection.
pub type ServerStream<S> = tokio_rustls::server::TlsStream<Revocable<Metered<S>>>;

/// A connection whose first byte can be read without consuming it.
pub trait Peek {
    /// The first byte. `None` if the other end has closed the connection.
    fn first_byte(&self) -> impl Future<Output = io::Result<Option<u8>>> + Send;
}

/// An established TLS connection.
pub struct TlsConnection<S> {
    pub stream: ServerStream<S>,
    /// The client's certificate, which was verified.
    pub certificate: Option<Certificate>,
}

/// The reason why a connection was rejected, and what is known about the client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RejectedConnection {
    pub server_name: String,
    /// The names in the client's certificate, if it sent one.
    pub certificate: Option<Box<CertificateNames>>,
    pub error: String,
    /// Not worth a log message: the client has disconnected, or it can't verify this side's generated certificate.
    pub quiet: bool,
    /// Whether the client has refused this side's certificate.
    pub has_certificate_alert: bool,
}

/// For whom a certificate was issued.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateNames {
    pub common_name: String,
    pub ip_addresses: Vec<String>,
    pub dns_names: Vec<String>,
}

/// Accepts TLS connections. Clones share their state.
#[derive(Clone)]
pub struct Acceptor {
    shared: Arc<AcceptorContext>,
    /// Whether to offer only HTTP/1.1.
    http1_only: bool,
}

impl std::fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Acceptor")
    }
}

/// The same settings with and without HTTP/2.
struct Configs {
    http2: Arc<ServerConfig>,
    /// Used if either side supports only HTTP/1.1.
    http1: Arc<ServerConfig>,
}

struct AcceptorContext {
    /// Without ML-KEM, rustls chooses P-384 whenever both sides have it, even if that costs another round trip. etcd
    /// takes the client's first choice, so only clients that prefer P-384 are offered it.
    without_p384: Configs,
    with_p384: Configs,
    verifier: Option<Arc<ClientVerifier>>,
    /// `None` without a verifier.
    open: Option<Arc<OpenConnections>>,
    identity: Arc<Reloadable<rustls::sign::CertifiedKey>>,
    reloader: Arc<Reloader>,
    handshakes: Option<HandshakeLimiter>,
    /// Compares names in client certificates with client addresses.
    host_lookup: Option<Arc<dyn HostLookup>>,
    self_signed: bool,
}

impl Acceptor {
    /// Loads all files. With `host_lookup`, the names in client certificates must match the client's address, unless
    /// the settings disable it.
    pub fn new(settings: &Settings, host_lookup: Option<Arc<dyn HostLookup>>) -> Result<Acceptor, SetupError> {
        settings.check()?;
        let mut reloader = Reloader::new();
        let (cert, key) = (settings.cert.clone(), settings.key.clone());
        let paths = vec![cert.clone(), key.clone()];
        let version_max = settings.protocol.version_max;
        let load = move || {
            let identity = files::load_identity(&cert, &key)?;
            let ml_dsa = [SignatureScheme::ML_DSA_44, SignatureScheme::ML_DSA_65, SignatureScheme::ML_DSA_87];
            if version_max == Some(Version::Tls12) && identity.key.choose_scheme(&ml_dsa).is_some() {
                let why = "has an ML-DSA key, which needs TLS 1.3; remove --tls-max-version";
                return Err(SetupError(format!("{} {why}", cert.display())));
            }
            Ok(identity)
        };
        let identity = reloader.add(Reloadable::new(paths, load)?);
        let verifier = match settings.requests_client_certs() {
            true => Some(Arc::new(ClientVerifier { rules: rules(settings, &mut reloader)? })),
            false => None,
        };
        let open =
            verifier.as_ref().map(|verifier| OpenConnections::new(&verifier.rules, Purpose::Client, &mut reloader));
        let configs = |has_p384: bool| -> Result<Configs, SetupError> {
            let mut provider = signature::provider();
            provider.cipher_suites = settings.protocol.cipher_suites()?;
            provider.kx_groups.retain(|group| has_p384 || group.name() != NamedGroup::secp384r1);
            let builder = ServerConfig::builder_with_provider(Arc::new(provider))
                .with_protocol_versions(&settings.protocol.versions())
                .map_err(|failure| SetupError::tls(&failure))?;
            let builder = match &verifier {
                Some(verifier) => builder.with_client_cert_verifier(verifier.clone()),
                None => builder.with_no_client_auth(),
            };
            let mut config = builder.with_cert_resolver(Arc::new(OwnCertificate(identity.clone())));
            config.ticketer =
                rustls::crypto::aws_lc_rs::Ticketer::new().map_err(|failure| SetupError::tls(&failure))?;
            config.send_tls13_tickets = 1;
            let http1 = Arc::new(config.clone());
            config.alpn_protocols = vec![ALPN_H2.to_vec()];
            Ok(Configs { http2: Arc::new(config), http1 })
        };
        let (without_p384, with_p384) = (configs(false)?, configs(true)?);
        let host_lookup = host_lookup.filter(|_| !settings.skip_client_san);
        Ok(Acceptor {
            shared: Arc::new(AcceptorContext {
                without_p384,
                with_p384,
                verifier,
                open,
                identity,
                reloader: Arc::new(reloader),
                handshakes: None,
                host_lookup,
                self_signed: settings.self_signed,
            }),
            http1_only: false,
        })
    }

    /// The certificates that the next client would be shown. They differ from the files if those can't be used. May
    /// block.
    pub fn certificates_in_use(&self) -> Vec<Certificate> {
        self.shared.reloader.reload_if_changed();
        self.shared.identity.get().cert.iter().filter_map(|der| Certificate::parse(der).ok()).collect()
    }

    /// Whether clients must present a certificate.
    pub fn verifies_clients(&self) -> bool {
        self.shared.verifier.is_some()
    }

    /// A CA of this listener's clients whose certificates `other` also verifies and accepts, whatever their names. May
    /// block.
    pub fn authority_accepted_by(&self, other: &Acceptor) -> Option<Certificate> {
        let own_rules = &self.shared.verifier.as_ref()?.rules;
        let other_rules = &other.shared.verifier.as_ref()?.rules;
        if !other_rules.allows_any_name() {
            return None;
        }
        self.shared.reloader.reload_if_changed();
        other.shared.reloader.reload_if_changed();
        own_rules.roots.get().first_trusted_by(&other_rules.roots.get(), UnixTime::now()).cloned()
    }

    /// Disables HTTP/2, for listeners that support only HTTP/1.1.
    pub fn for_http1(self) -> Acceptor {
        Acceptor { http1_only: true, ..self }
    }

    /// Limits the concurrent handshakes, for a listener whose incomplete connections nothing else limits. It must have
    /// only a few legitimate callers, because many concurrent callers would displace each other.
    pub fn with_handshakes_max(mut self, handshakes_max: usize) -> Acceptor {
        if let Some(shared) = Arc::get_mut(&mut self.shared) {
            shared.handshakes = Some(HandshakeLimiter::new(handshakes_max));
        }
        self
    }

    /// Performs the handshake and verifies the client. Host names are looked up after the handshake has ended, so that
    /// a slow name server doesn't use up the limit for handshakes.
    pub async fn accept<S>(&self, io: S, remote: Option<IpAddr>) -> Result<TlsConnection<S>, RejectedConnection>
    where
        S: AsyncRead + AsyncWrite + Peek + Unpin + Send,
    {
        self.accept_metered(io, remote, &HandshakeMeter::default()).await
    }

    /// Like [`Acceptor::accept`], and counts the memory of the handshake in `meter`.
    pub async fn accept_metered<S>(
        &self,
        io: S,
        remote: Option<IpAddr>,
        meter: &HandshakeMeter,
    ) -> Result<TlsConnection<S>, RejectedConnection>
    where
        S: AsyncRead + AsyncWrite + Peek + Unpin + Send,
    {
        let mut server_name = String::new();
        let accepting = HANDSHAKE_INFO.scope(RefCell::new(HandshakeInfo::default()), async {
            let checked = match self.handshake(io, meter, &mut server_name).await {
                Ok(connection) => self.shared.check_address(connection, remote).await,
                Err(rejected) => Err(rejected),
            };
            checked.map_err(|rejected| HANDSHAKE_INFO.with(|info| rejected.with_info(&info.borrow())))
        });
        let outcome = accepting.await;
        let self_signed = self.shared.self_signed;
        outcome.map_err(|rejected| RejectedConnection { server_name, quiet: rejected.quiet || self_signed, ..rejected })
    }

    async fn handshake<S>(
        &self,
        mut io: S,
        meter: &HandshakeMeter,
        server_name: &mut String,
    ) -> Result<TlsConnection<S>, RejectedConnection>
    where
        S: AsyncRead + AsyncWrite + Peek + Unpin + Send,
    {
        let permit = self.shared.handshakes.as_ref().map(HandshakeLimiter::acquire);
        let evicted = async {
            match &permit {
                Some(permit) => permit.evicted().await,
                None => std::future::pending().await,
            }
        };
        let handshake = async {
            match io.first_byte().await {
                Ok(Some(HANDSHAKE_RECORD)) => {}
                Ok(Some(first)) => {
                    respond_to_plain_http(&mut io, first).await;
                    return Err(RejectedConnection::new(go_errors::NOT_TLS));
                }
                Ok(None) => return Err(RejectedConnection { quiet: true, ..RejectedConnection::new("EOF") }),
                Err(failure) => return Err(failed(&failure)),
            }
            self.shared.reloader.refresh().await;
            self.shared.handshake(Metered::new(io, meter), self.http1_only, server_name).await
        };
        tokio::select! {
            // Under load, the client's last message may have waited for this thread until the timeout.
            biased;
            outcome = handshake => outcome,
            () = tokio::time::sleep(HANDSHAKE_TIMEOUT) => Err(RejectedConnection::new("tls: handshake timeout")),
            () = evicted => Err(RejectedConnection::new("tls: too many concurrent handshakes")),
        }
    }
}

/// The rules for the certificates of the other end.
pub(super) fn rules(settings: &Settings, reloader: &mut Reloader) -> Result<VerificationRules, SetupError> {
    let revoked = match settings.crl.as_os_str().is_empty() {
        true => None,
        false => {
            let crl = settings.crl.clone();
            let report = |error: &SetupError| {
                tracing::warn!(%error, "failed to read a revocation list; all certificates are refused until it is valid");
            };
            Some(reloader.add(Reloadable::once_valid(vec![crl.clone()], move || RevokedSerials::load(&crl), report)))
        }
    };
    Ok(VerificationRules {
        roots: roots(settings, reloader)?,
        revoked,
        allowed_cns: settings.allowed_cns.clone(),
        allowed_hostnames: settings.allowed_hostnames.clone(),
    })
}

/// The trusted authorities of the settings, or those of the system.
fn roots(settings: &Settings, reloader: &mut Reloader) -> Result<Arc<Reloadable<Roots>>, SetupError> {
    let ca = settings.trusted_ca.clone();
    Ok(match ca.as_os_str().is_empty() {
        true => reloader.add(Reloadable::lazy(|| Arc::new(files::system_roots()))),
        false => reloader.add(Reloadable::new(vec![ca.clone()], move || files::load_roots(&ca))?),
    })
}

/// Whether P-384 is the first of a client's classical groups that [`signature::provider`] has.
fn prefers_p384(offered: &[NamedGroup]) -> bool {
    let is_known =
        |group: &&NamedGroup| matches!(group, NamedGroup::X25519 | NamedGroup::secp256r1 | NamedGroup::secp384r1);
    offered.iter().find(is_known) == Some(&NamedGroup::secp384r1)
}

impl AcceptorContext {
    async fn handshake<S>(
        &self,
        io: Metered<S>,
        http1_only: bool,
        server_name: &mut String,
    ) -> Result<TlsConnection<S>, RejectedConnection>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), Revocable::new(io));
        let open = self.open.as_ref().map(|open| (open, open.generation()));
        let start = start.await.map_err(|failure| failed(&failure))?;
        let hello = start.client_hello();
        *server_name = hello.server_name().unwrap_or_default().to_owned();
        let offered: Vec<&[u8]> = hello.alpn().into_iter().flatten().collect();
        let http1_only = http1_only || offered.contains(&ALPN_HTTP1) && !offered.contains(&ALPN_H2);
        let configs =
            if prefers_p384(hello.named_groups().unwrap_or_default()) { &self.with_p384 } else { &self.without_p384 };
        let config = Arc::clone(if http1_only { &configs.http1 } else { &configs.http2 });
        let mut stream = start.into_stream(config).await.map_err(|failure| failed(&failure))?;
        stream.get_mut().0.get_mut().stop_counting();
        let certificate = self.check(&stream)?;
        if let Some((open, began)) = open {
            let (io, connection) = stream.get_mut();
            open.add(io, connection.peer_certificates().unwrap_or_default().to_vec(), began, &self.reloader)?;
        }
        Ok(TlsConnection { stream, certificate })
    }

    /// Verifies the certificate again if the session was resumed, because rustls doesn't.
    fn check<S>(&self, stream: &ServerStream<S>) -> Result<Option<Certificate>, RejectedConnection> {
        let (_, connection) = stream.get_ref();
        let (Some(verifier), Some((leaf, intermediates))) =
            (&self.verifier, connection.peer_certificates().and_then(<[_]>::split_first))
        else {
            return Ok(None);
        };
        let mut chain = verifier::parse_chain(leaf, intermediates).map_err(RejectedConnection::from)?;
        if connection.handshake_kind() == Some(HandshakeKind::Resumed) {
            verifier.rules.check(&chain, Purpose::Client, UnixTime::now())?;
        }
        Ok(Some(chain.swap_remove(0)))
    }

    /// Compares the names in the certificate with the client's address.
    async fn check_address<S>(
        &self,
        connection: TlsConnection<S>,
        remote: Option<IpAddr>,
    ) -> Result<TlsConnection<S>, RejectedConnection> {
        if let (Some(host_lookup), Some(remote), Some(certificate)) =
            (&self.host_lookup, remote, &connection.certificate)
        {
            client_address::check(certificate, remote, host_lookup.as_ref()).await?;
        }
        Ok(connection)
    }
}

/// Responds to a plain HTTP/1 request. Other protocols get no response.
async fn respond_to_plain_http<S: AsyncRead + AsyncWrite + Unpin>(io: &mut S, first: u8) {
    if !first.is_ascii_uppercase() {
        return;
    }
    // If a connection is closed before all data were read, the client may not receive the response.
    let mut head = [0; 4096];
    let read = io.read(&mut head).await;
    if read.is_ok() && io.write_all(PLAIN_HTTP).await.is_ok() {
        // An error means that the client has disconnected.
        let _closed = io.shutdown().await;
    }
}

fn failed(failure: &io::Error) -> RejectedConnection {
    let quiet = failure.kind() == io::ErrorKind::UnexpectedEof;
    let has_certificate_alert = go_errors::is_certificate_alert(failure);
    RejectedConnection { quiet, has_certificate_alert, ..RejectedConnection::new(&go_errors::error_text(failure)) }
}

impl RejectedConnection {
    /// Whether one side has refused the certificate of the other. Port scans and health checks present none.
    pub fn is_for_certificate(&self) -> bool {
        !self.quiet && (self.certificate.is_some() || self.has_certificate_alert)
    }

    fn new(error: &str) -> RejectedConnection {
        RejectedConnection { error: error.to_owned(), ..RejectedConnection::default() }
    }

    /// Adds what is known about the client.
    fn with_info(self, info: &HandshakeInfo) -> RejectedConnection {
        let names = |certificate: &Certificate| CertificateNames {
            common_name: certificate.common_name().to_owned(),
            ip_addresses: certificate.ip_addresses().iter().map(ToString::to_string).collect(),
            dns_names: certificate.dns_names().to_vec(),
        };
        RejectedConnection {
            certificate: info.certificate.as_ref().map(names).map(Box::new),
            error: info.refusal.as_ref().map_or(self.error, go_errors::cert_error_text),
            ..self
        }
    }
}

impl From<CertError> for RejectedConnection {
    fn from(refusal: CertError) -> RejectedConnection {
        RejectedConnection::new(&go_errors::cert_error_text(&refusal))
    }
}
