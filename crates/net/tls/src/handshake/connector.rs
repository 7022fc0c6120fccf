//! Opens TLS connections.

use std::cell::RefCell;
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio_rustls::TlsConnector;

use super::acceptor::rules;
use super::go_errors;
use super::own_certificate::OwnCertificate;
use crate::error::SetupError;
use crate::files;
use crate::files::reload::{Reloadable, Reloader};
use crate::revocation::{OpenConnections, Revocable};
use crate::settings::Settings;
use crate::signature;
use crate::verification::chain::Purpose;
use crate::verification::verifier::{HANDSHAKE_INFO, HandshakeInfo, ServerVerifier};

/// rustls reads 4 KiB at a time, which would cost a system call for each piece of a large response. Listeners don't read
/// ahead, because they may have very many connections.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// The client side of a TLS connection.
pub type ClientStream<S> = tokio_rustls::client::TlsStream<BufReader<S>>;

/// The reason why a handshake failed, in Go's format.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct HandshakeError {
    text: String,
    refused: Option<RefusedCertificate>,
}

/// Whose certificate has made a connection fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusedCertificate {
    Own,
    Other,
}

impl RefusedCertificate {
    /// For an error of the connecting side, during or after the handshake.
    pub fn of(failure: &io::Error) -> Option<RefusedCertificate> {
        use rustls::AlertDescription as A;
        let inner = failure.get_ref()?;
        if let Some(error) = inner.downcast_ref::<HandshakeError>() {
            return error.refused;
        }
        match inner.downcast_ref()? {
            rustls::Error::AlertReceived(
                A::BadCertificate
                | A::UnsupportedCertificate
                | A::CertificateRevoked
                | A::CertificateExpired
                | A::CertificateUnknown
                | A::CertificateRequired
                | A::UnknownCA
                | A::DecodeError,
            ) => Some(RefusedCertificate::Own),
            _ => None,
        }
    }
}

/// Opens TLS connections. Clones share their state.
#[derive(Clone)]
pub struct Connector {
    shared: Arc<ConnectorContext>,
}

struct ConnectorContext {
    connector: TlsConnector,
    reloader: Arc<Reloader>,
    /// `None` if servers are not verified.
    open: Option<Arc<OpenConnections>>,
    server_name: String,
    skip_verify: bool,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Connector")
    }
}

impl Connector {
    /// Loads all files. `protocols` are offered by ALPN.
    pub fn new(settings: &Settings, protocols: &[&[u8]]) -> Result<Connector, SetupError> {
        Connector::load(&Settings { crl: PathBuf::new(), ..settings.clone() }, protocols)
    }

    /// For servers whose own clients have the same certificates, as members do. The listener's revocation list applies
    /// to them too. Otherwise a revoked member would stay in its cluster, through the connections that the others open.
    pub fn for_peers(settings: &Settings) -> Result<Connector, SetupError> {
        if settings.requests_client_certs() { Connector::load(settings, &[]) } else { Connector::new(settings, &[]) }
    }

    fn load(settings: &Settings, protocols: &[&[u8]]) -> Result<Connector, SetupError> {
        let mut reloader = Reloader::new();
        let skip_verify = settings.skip_verify || settings.self_signed;
        let rules = if skip_verify { None } else { Some(rules(settings, &mut reloader)?) };
        let open = rules.as_ref().map(|rules| OpenConnections::new(rules, Purpose::Server, &mut reloader));
        let provider = rustls::crypto::CryptoProvider {
            cipher_suites: settings.protocol.cipher_suites()?,
            ..signature::provider()
        };
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&settings.protocol.versions())
            .map_err(|failure| SetupError::tls(&failure))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ServerVerifier { rules }));
        let mut config = match settings.has_no_cert() {
            true => builder.with_no_client_auth(),
            false => {
                settings.check()?;
                let own = settings.client_cert.as_os_str().is_empty();
                let (cert, key) =
                    if own { (&settings.cert, &settings.key) } else { (&settings.client_cert, &settings.client_key) };
                let (cert, key) = (cert.clone(), key.clone());
                let paths = vec![cert.clone(), key.clone()];
                let identity = reloader.add(Reloadable::new(paths, move || files::load_identity(&cert, &key))?);
                builder.with_client_cert_resolver(Arc::new(OwnCertificate(identity)))
            }
        };
        // Resumed sessions would skip the verification, so changes of the trusted authorities would have no effect.
        config.resumption = Resumption::disabled();
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        let connector = TlsConnector::from(Arc::new(config));
        let server_name = settings.server_name.clone();
        Ok(Connector {
            shared: Arc::new(ConnectorContext {
                connector,
                reloader: Arc::new(reloader),
                open,
                server_name,
                skip_verify,
            }),
        })
    }

    /// The same rules for a library that performs handshakes itself. It does not reload files.
    pub fn client_config(&self) -> ClientConfig {
        self.shared.connector.config().as_ref().clone()
    }

    /// Performs the handshake with a host: a name or address, with or without a port. Errors contain a
    /// [`HandshakeError`].
    pub async fn connect<S>(&self, host: &str, io: S) -> io::Result<ClientStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.shared.reloader.refresh().await;
        let (host, name) = self.name(host)?;
        let io = BufReader::with_capacity(READ_BUFFER_BYTES, io);
        HANDSHAKE_INFO
            .scope(RefCell::new(HandshakeInfo { host: Some(host), ..HandshakeInfo::default() }), async {
                self.shared.connector.connect(name, io).await.map_err(|failure| {
                    let refusal =
                        HANDSHAKE_INFO.with(|info| info.borrow().refusal.as_ref().map(go_errors::cert_error_text));
                    let refused = if refusal.is_some() {
                        Some(RefusedCertificate::Other)
                    } else {
                        RefusedCertificate::of(&failure)
                    };
                    let text = refusal.unwrap_or_else(|| go_errors::error_text(&failure));
                    io::Error::new(failure.kind(), HandshakeError { text, refused })
                })
            })
            .await
    }

    /// Like [`Connector::connect`], for a connection that ends when the server's certificate is revoked.
    pub async fn connect_revocable<S>(&self, host: &str, io: S) -> io::Result<ClientStream<Revocable<S>>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let open = self.shared.open.as_ref().map(|open| (open, open.generation()));
        let mut stream = self.connect(host, Revocable::new(io)).await?;
        if let Some((open, began)) = open {
            let (io, connection) = stream.get_mut();
            let chain = connection.peer_certificates().unwrap_or_default().to_vec();
            open.add(io.get_mut(), chain, began, &self.shared.reloader).map_err(|refusal| {
                let text = go_errors::cert_error_text(&refusal);
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    HandshakeError { text, refused: Some(RefusedCertificate::Other) },
                )
            })?;
        }
        Ok(stream)
    }

    /// The name that the certificate must contain, and the name for the SNI extension.
    fn name(&self, host: &str) -> io::Result<(String, ServerName<'static>)> {
        let expected =
            if self.shared.server_name.is_empty() { gotext::strip_port(host) } else { &self.shared.server_name };
        if expected.is_empty() && !self.shared.skip_verify {
            let text = format!("tls: {host:?} contains no host name to verify the certificate");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, HandshakeError { text, refused: None }));
        }
        // rustls refuses some names that certificates may contain. An address instead sends no SNI, and the server
        // presents its default certificate.
        let sni = ServerName::try_from(expected.to_owned()).unwrap_or(ServerName::from(IpAddr::from([0, 0, 0, 0])));
        Ok((expected.to_owned(), sni))
    }
}
