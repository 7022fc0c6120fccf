//! Builds the TLS acceptors and connectors from the configuration.

use config::{Config, Discovery, Url};
use discovery::StubResolver;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use telemetry::logging::{self, Field};
use tls::{Acceptor, Connector, HostLookup, LookupFuture, Purpose, Settings, SetupError};

/// The folder for self-signed certificates in the data directory.
const FIXTURES: &str = "fixtures";

/// Why TLS can't be set up.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecurityError {
    #[error("{0}")]
    Peers(SetupError),
    /// Apart from the others, since etcd detects these last and logs another message for them.
    #[error("{0}")]
    Clients(SetupError),
    #[error("--join-cert-file and --join-key-file need each other")]
    IncompleteJoinPair,
}

/// The TLS settings of all listeners and of connections to peers.
#[derive(Clone)]
pub struct Security {
    pub clients: Option<TlsListener>,
    pub metrics: Option<TlsListener>,
    /// `None` if the console is off.
    pub console: Option<ConsoleTls>,
    /// For incoming peer connections.
    pub peers: Option<Acceptor>,
    /// For outgoing peer connections.
    pub connector: Connector,
    pub certificate_files: Vec<CertificateFile>,
}

/// Performs the handshakes of one kind of listener.
#[derive(Clone)]
pub struct TlsListener {
    pub acceptor: Acceptor,
    /// The common name of a client's certificate identifies the caller.
    pub names_callers: bool,
}

/// What the console needs of TLS.
#[derive(Clone)]
pub struct ConsoleTls {
    /// Checks client certificates like the client listeners.
    pub listener: Option<TlsListener>,
    /// For connections to the client URLs of other members.
    pub connector: Connector,
}

/// A file with certificates that the member uses, and the flag that is responsible for it.
#[derive(Clone)]
pub struct CertificateFile {
    pub flag: &'static str,
    pub path: PathBuf,
    /// `None` for a file of CAs.
    pub key: Option<PathBuf>,
    /// The listeners that present it.
    pub listeners: Option<Listeners>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listeners {
    Clients,
    Peers,
}

impl Security {
    /// Reads all files, and creates self-signed certificates if configured. `first_start` means that discovery finds
    /// the members; later they are known.
    pub fn open(config: &Config, first_start: bool) -> Result<Security, SecurityError> {
        let peer = peer_settings(config, first_start)?;
        let (peers, connector) = peer_security(&peer)?;
        let client = client_settings(config)?;
        warn_plain(&config.listen_client_urls, &client, "client-url", "--client-cert-auth");
        warn_plain(&config.listen_client_http_urls, &client, "client-url", "--client-cert-auth");
        warn_plain(&config.listen_peer_urls, &peer, "peer-url", "--peer-client-cert-auth");
        let secured = |urls: &[Url]| urls.iter().any(Url::is_tls);
        let listener_tls = |wanted: bool, host_lookup: Option<Arc<dyn HostLookup>>| {
            if !wanted {
                return Ok(None);
            }
            let acceptor = Acceptor::new(&client, host_lookup).map_err(SecurityError::Clients)?;
            Ok(Some(TlsListener { acceptor, names_callers: client.client_cert_auth }))
        };
        let clients =
            listener_tls(secured(&config.listen_client_urls) || secured(&config.listen_client_http_urls), None)?;
        let metrics = listener_tls(secured(&config.listen_metrics_urls), Some(Arc::new(NameService)))?;
        if clients.is_some() {
            // Only etcd's gateway uses the client certificate, but a wrong one is reported here too.
            check_own_client(&client).map_err(SecurityError::Clients)?;
            log_settings("starting with client TLS", &client);
            warn_without_client_certs(&client, "--client-cert-auth");
        }
        let console = (!config.console.urls.is_empty()).then(|| ConsoleTls::open(config, &client));
        let console = console.transpose().map_err(SecurityError::Clients)?;
        Ok(Security {
            clients,
            metrics,
            console,
            peers,
            connector,
            certificate_files: certificate_files(config, &client, &peer),
        })
    }
}

impl ConsoleTls {
    fn open(config: &Config, client: &Settings) -> Result<ConsoleTls, SetupError> {
        warn_plain(&config.console.urls, client, "console-url", "--client-cert-auth");
        let acceptor = config.console.urls.iter().any(Url::is_tls).then(|| Acceptor::new(client, None)).transpose()?;
        // With --trusted-ca-file, clients would need certificates. So the authorities may be only in the other flag.
        let trusted_ca = config.automation.join_trusted_ca.as_ref().unwrap_or(&client.trusted_ca).clone();
        Ok(ConsoleTls {
            listener: acceptor.map(|acceptor| TlsListener { acceptor, names_callers: client.client_cert_auth }),
            // The allowed names are those of clients, not of members.
            connector: Connector::new(
                &Settings { allowed_cns: Vec::new(), allowed_hostnames: Vec::new(), trusted_ca, ..client.clone() },
                &[b"h2"],
            )?,
        })
    }
}

fn certificate_files(config: &Config, client: &Settings, peer: &Settings) -> Vec<CertificateFile> {
    let authorities = |flag, path: &PathBuf| CertificateFile { flag, path: path.clone(), key: None, listeners: None };
    let pair = |flag, path, key: &PathBuf| CertificateFile { key: Some(key.clone()), ..authorities(flag, path) };
    let presented = |flag, settings: &Settings, listeners| CertificateFile {
        flag,
        path: settings.cert.clone(),
        key: Some(settings.key.clone()),
        listeners: Some(listeners),
    };
    let own = &config.automation;
    let mut files = vec![
        presented(if client.self_signed { "--auto-tls" } else { "--cert-file" }, client, Listeners::Clients),
        pair("--client-cert-file", &client.client_cert, &client.client_key),
        authorities("--trusted-ca-file", &client.trusted_ca),
        presented(if peer.self_signed { "--peer-auto-tls" } else { "--peer-cert-file" }, peer, Listeners::Peers),
        pair("--peer-client-cert-file", &peer.client_cert, &peer.client_key),
        authorities("--peer-trusted-ca-file", &peer.trusted_ca),
    ];
    files.extend(own.join_cert.iter().zip(&own.join_key).map(|(cert, key)| pair("--join-cert-file", cert, key)));
    files.extend(own.join_trusted_ca.iter().map(|path| authorities("--join-trusted-ca-file", path)));
    files.retain(|file| !file.path.as_os_str().is_empty());
    files
}

/// For connections of a proxy to the client URLs of members. Without settings for client certificates it uses those for
/// peers.
pub fn towards_clients(config: &Config) -> Result<Connector, SecurityError> {
    let client = client_settings(config)?;
    let peer = peer_settings(config, false)?;
    let as_peer = client.has_no_cert() && (!peer.has_no_cert() || client.trusted_ca.as_os_str().is_empty());
    Connector::new(if as_peer { &peer } else { &client }, &[]).map_err(SecurityError::Clients)
}

/// For connections to the URLs of `--join`. By default they use the files of the client listeners.
pub fn for_joining(config: &Config) -> Result<Settings, SecurityError> {
    let own = &config.automation;
    let client = client_settings(config)?;
    // The allowed names are those of clients, not of members.
    let mut settings = Settings { allowed_cns: Vec::new(), allowed_hostnames: Vec::new(), ..client };
    match (own.join_cert.clone(), own.join_key.clone()) {
        (Some(cert), Some(key)) => {
            settings = Settings { cert, key, client_cert: PathBuf::new(), client_key: PathBuf::new(), ..settings };
        }
        (None, None) => {}
        _ => return Err(SecurityError::IncompleteJoinPair),
    }
    if let Some(trusted_ca) = own.join_trusted_ca.clone() {
        settings = Settings { trusted_ca, self_signed: false, ..settings };
    }
    if own.join_urls.iter().any(Url::is_tls) {
        Connector::new(&settings, &[]).map_err(SecurityError::Clients)?;
    }
    Ok(settings)
}

fn check_own_client(client: &Settings) -> Result<(), SetupError> {
    let given = !client.client_cert.as_os_str().is_empty();
    let skip = Settings { skip_verify: true, ..client.clone() };
    if given { Connector::new(&skip, &[]).map(drop) } else { Ok(()) }
}

fn peer_security(settings: &Settings) -> Result<(Option<Acceptor>, Connector), SecurityError> {
    let acceptor = match settings.has_no_cert() {
        true => None,
        false => {
            log_settings("starting with peer TLS", settings);
            warn_without_client_certs(settings, "--peer-client-cert-auth");
            Some(Acceptor::new(settings, Some(Arc::new(NameService))).map_err(SecurityError::Peers)?)
        }
    };
    let connector = Connector::for_peers(settings).map_err(SecurityError::Peers)?;
    Ok((acceptor, connector))
}

/// With a self-signed certificate if `--auto-tls` is set.
fn client_settings(config: &Config) -> Result<Settings, SecurityError> {
    let given = &config.client_tls;
    let urls = [&config.listen_client_urls[..], &config.listen_client_http_urls, &config.console.urls].concat();
    if !config.auto_tls {
        return Ok(given.clone());
    }
    if !given.has_no_cert() {
        logging::warn("ignoring client auto TLS since certs given", &[]);
        return Ok(given.clone());
    }
    let made = make(config, "client", &urls, &[Purpose::Server], given);
    made.map_err(SecurityError::Clients)
}

fn peer_settings(config: &Config, first_start: bool) -> Result<Settings, SecurityError> {
    let mut settings = config.peer_tls.clone();
    if config.peer_auto_tls && !settings.has_no_cert() {
        logging::warn("ignoring peer auto TLS since certs given", &[]);
    } else if config.peer_auto_tls {
        let uses = [Purpose::Server, Purpose::Client];
        settings = make(config, "peer", &config.listen_peer_urls, &uses, &settings).map_err(SecurityError::Peers)?;
    }
    if let (Discovery::Srv(srv), true) = (&config.discovery, first_start) {
        // Other members must have a certificate for the domain: DNS records alone prove nothing.
        settings.server_name = srv.domain.clone();
    }
    Ok(settings)
}

fn make(config: &Config, kind: &str, urls: &[Url], uses: &[Purpose], given: &Settings) -> Result<Settings, SetupError> {
    let hosts: BTreeSet<String> =
        urls.iter().map(|url| url.host().to_owned()).filter(|host| !host.is_empty()).collect();
    let hosts: Vec<String> = hosts.into_iter().collect();
    let dir = config.data_dir.join(FIXTURES).join(kind);
    let (cert, key) = tls::self_signed(&dir, &hosts, config.self_signed_cert_validity, uses)?;
    Ok(Settings { cert, key, self_signed: true, protocol: given.protocol.clone(), ..Settings::default() })
}

/// Restrictions on certificates have no effect while clients need not present one.
fn warn_without_client_certs(settings: &Settings, flag: &str) {
    let asks = settings.client_cert_auth || !settings.trusted_ca.as_os_str().is_empty();
    let names = !settings.allowed_cns.is_empty() || !settings.allowed_hostnames.is_empty();
    if !asks && (names || !settings.crl.as_os_str().is_empty()) {
        let text = "allowed names and revocation lists have no effect unless client certificates are required";
        logging::warn(text, &[("needed-flag", flag.into())]);
    }
}

/// Certificates have no effect on plain URLs.
fn warn_plain(urls: &[Url], settings: &Settings, field: &str, flag: &str) {
    for url in urls.iter().filter(|url| !url.is_tls()) {
        let fields: [Field<'_>; 1] = [(field, url.to_string().into())];
        if !settings.has_no_cert() {
            let scheme = if field == "client-url" { "http or unix" } else { "HTTP" };
            let text = format!("scheme is {scheme} while key and cert files are present; ignoring key and cert files");
            logging::warn(&text, &fields);
        }
        if settings.client_cert_auth {
            let text = format!("scheme is HTTP while {flag} is enabled; ignoring client cert auth for this URL");
            logging::warn(&text, &fields);
        }
    }
}

fn log_settings(message: &str, settings: &Settings) {
    let shown = |path: &Path| path.display().to_string();
    let text = format!(
        "cert = {}, key = {}, client-cert={}, client-key={}, trusted-ca = {}, client-cert-auth = {}, crl-file = {}",
        shown(&settings.cert),
        shown(&settings.key),
        shown(&settings.client_cert),
        shown(&settings.client_key),
        shown(&settings.trusted_ca),
        settings.client_cert_auth,
        shown(&settings.crl)
    );
    let suites = settings.protocol.cipher_suites.clone();
    logging::info(message, &[("tls-info", text.into()), ("cipher-suites", suites.into())]);
}

/// The resolver of this machine. Created for each lookup: lookups are rare, and its files may change.
struct NameService;

impl HostLookup for NameService {
    fn addresses<'a>(&'a self, name: &'a str) -> LookupFuture<'a, IpAddr> {
        Box::pin(async move {
            let resolver = StubResolver::system().map_err(|error| error.to_string())?;
            resolver.addresses(name).await.map_err(|error| error.to_string())
        })
    }

    fn names(&self, address: IpAddr) -> LookupFuture<'_, String> {
        Box::pin(async move {
            let resolver = StubResolver::system().map_err(|error| error.to_string())?;
            resolver.reverse_lookup(address).await.map_err(|error| error.to_string())
        })
    }
}
