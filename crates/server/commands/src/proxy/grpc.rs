//! The `etcd grpc-proxy start` command.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag, Values};
use http::{Request, Response};
use proxy::grpc::{ConnectionOptions, Listener, Options, Registration, Socket, serve};
use sockets::listen::{ConnectionLimits, Listening, SocketFile};
use tls::{Acceptor, Connector, ProtocolOptions, Purpose, Settings, Version};
use tokio::sync::watch;
use tonic::body::Body;

use super::endpoints::{self, DOMAIN, INSECURE, SERVICE};
use super::{listen, log, refused, runtime, until_signal};
use runtime::exit;
use telemetry::logging::{self, lines};
use telemetry::metrics;
use web::{PROFILES, profile_page};

/// The timeout of one attempt to connect to a member.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time to wait for the response to a ping if its flag is 0.
const PING_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

pub const COMMAND: Command = Command {
    name: "grpc-proxy",
    short: "Proxies the v3 API of a cluster",
    subcommands: &[Command {
        name: "start",
        short: "Starts the gRPC proxy",
        long: "Serves the v3 API by forwarding calls to a cluster. Equal watches and reads of several clients are combined.",
        flags: FLAGS,
        args: PositionalArgs::AtMost(0),
        run: Some(start),
        ..Command::DEFAULT
    }],
    ..Command::DEFAULT
};

cli::flags! {
    FLAGS:
    LISTEN_ADDR: String = "listen-addr", "127.0.0.1:23790", "listen address for clients";
    ENDPOINTS: Vec<String> = "endpoints", "127.0.0.1:2379", "endpoints of the cluster";
    ENDPOINTS_AUTO_SYNC_INTERVAL: Duration = "endpoints-auto-sync-interval", "0s",
        "interval of updating the endpoints from the member list, 0 to disable";
    DIAL_KEEPALIVE_TIME: Duration = "dial-keepalive-time", "0s",
        "interval of keepalive pings to members, 0 to disable";
    DIAL_KEEPALIVE_TIMEOUT: Duration = "dial-keepalive-timeout", "20s",
        "time to wait for a member's response to a ping";
    PERMIT_WITHOUT_STREAM: bool = "permit-without-stream", "false", "ping members even if no call is in progress";
    DOMAIN;
    SERVICE;
    INSECURE;
    METRICS_ADDR: String = "metrics-addr", "", "additional URL to listen on for /metrics and the health endpoints";
    ADVERTISE_CLIENT_URL: String = "advertise-client-url", "127.0.0.1:23790",
        "address of the proxy that is advertised to clients and registered";
    RESOLVER_PREFIX: String = "resolver-prefix", "",
        "key prefix for registering the proxy; the same for all proxies of a group";
    RESOLVER_TTL: i64 = "resolver-ttl", "0", "time to live of the registration in seconds";
    RESPONSE_MEMORY_BUDGET: String = "response-memory-budget", "25%",
        "memory that the proxy may use for clients, at most 512MiB; a size, or a percentage of its memory limit";
    NAMESPACE: String = "namespace", "", "prefix that is added to all keys";
    ENABLE_PPROF: bool = "enable-pprof", "false", "serve profiles of the proxy under /debug/pprof/";
    DATA_DIR: String = "data-dir", "default.proxy", "directory for generated certificates";
    MAX_SEND_BYTES: i64 = "max-send-bytes", "1572864", "maximum size of a request to the cluster in bytes";
    MAX_RECV_BYTES: i64 = "max-recv-bytes", "2147483647", "maximum size of a response from the cluster in bytes";
    GRPC_KEEPALIVE_MIN_TIME: Duration = "grpc-keepalive-min-time", "5s",
        "minimum interval between the pings of a client";
    GRPC_KEEPALIVE_INTERVAL: Duration = "grpc-keepalive-interval", "2h0m0s",
        "interval at which the proxy pings clients, 0 to disable";
    GRPC_KEEPALIVE_TIMEOUT: Duration = "grpc-keepalive-timeout", "20s",
        "time to wait for a client's response to a ping";
    CERT: String = "cert", "", "client certificate for connections to members; its common name must be empty";
    KEY: String = "key", "", "key of the client certificate";
    CACERT: String = "cacert", "", "CA certificates that verify members";
    INSECURE_SKIP_TLS_VERIFY: bool = "insecure-skip-tls-verify", "false",
        "skip verification of the members' certificates (insecure)";
    CERT_FILE: String = "cert-file", "", "server certificate for clients";
    KEY_FILE: String = "key-file", "", "key of the server certificate";
    TRUSTED_CA_FILE: String = "trusted-ca-file", "",
        "CA certificates that verify clients; makes client certificates mandatory";
    LISTEN_CIPHER_SUITES: Vec<String> = "listen-cipher-suites", "", "TLS cipher suites for clients by their Go names";
    AUTO_TLS: bool = "auto-tls", "false", "use a generated certificate for clients";
    CLIENT_CRL_FILE: String = "client-crl-file", "", "revocation list for client certificates";
    SELF_SIGNED_CERT_VALIDITY: u64 = "self-signed-cert-validity", "1", "validity of the generated certificate in years";
    TLS_MIN_VERSION: String = "tls-min-version", "TLS1.2", "minimum TLS version for clients (TLS1.2, TLS1.3)";
    TLS_MAX_VERSION: String = "tls-max-version", "", "maximum TLS version for clients (TLS1.2, TLS1.3)";
    EXPERIMENTAL_SERIALIZABLE_ORDERING: bool = "experimental-serializable-ordering", "false",
        "never return an older revision from a serializable read than before";
    EXPERIMENTAL_LEASING_PREFIX: String = "experimental-leasing-prefix", "",
        "key prefix for leasing keys to proxies, which then answer linearizable reads locally; all writers must use such proxies";
    EXPERIMENTAL_ENABLE_GRPC_LOGGING: bool = "experimental-enable-grpc-logging", "false", "log all calls";
    DEBUG: bool = "debug", "false", "set the log level to debug";
    MAX_CONCURRENT_STREAMS: u64 = "max-concurrent-streams", "4294967295",
        "maximum number of concurrent streams on a client connection";
}

fn start(call: &Invocation) -> Result<(), Exit> {
    check(&call.flags)?;
    log(call.flags.get(DEBUG))?;
    if call.flags.get(ENABLE_PPROF) {
        profile::heap::enable();
        logging::info("gRPC proxy enabled pprof", &[("path", PROFILES.into())]);
    }
    let ended = runtime()?.block_on(run(&call.flags))?;
    match ended {
        Err(signal) => exit::exit_by_signal(signal),
        Ok(()) => Ok(()),
    }
}

/// Checks what can be checked before anything is opened.
fn check(flags: &Values) -> Result<(), Exit> {
    let prefix = flags.get(RESOLVER_PREFIX);
    let ttl = flags.get(RESOLVER_TTL);
    let address = flags.get(ADVERTISE_CLIENT_URL);
    if !prefix.is_empty() && ttl < 1 {
        return Err(refused(format!("invalid resolver-ttl {ttl}")));
    }
    if prefix.is_empty() && ttl > 0 {
        return Err(refused("invalid resolver-prefix \"\""));
    }
    if !prefix.is_empty() && address.is_empty() {
        return Err(refused("invalid advertise-client-url \"\""));
    }
    if flags.get(AUTO_TLS) && flags.get(SELF_SIGNED_CERT_VALIDITY) == 0 {
        return Err(refused("selfSignedCertValidity is invalid,it should be greater than 0"));
    }
    Ok(())
}

async fn run(flags: &Values) -> Result<Result<(), exit::Signal>, Exit> {
    let to_members = member_settings(flags);
    if let Some(settings) = &to_members {
        check_common_name(&settings.cert)?;
    }
    let to_clients = client_settings(flags)?;
    let (listeners, _socket_file) = listeners(flags, to_clients.as_ref()).await?;
    let connector = |settings: &Settings, protocol| Connector::new(settings, &[protocol]).map_err(refused);
    let optional_connector =
        |settings: &Option<Settings>, protocol| settings.as_ref().map(|own| connector(own, protocol)).transpose();
    let endpoints = endpoints::endpoints(flags, ENDPOINTS, flags.get(CACERT)).await?;
    if endpoints.is_empty() {
        return Err(refused("no endpoints found"));
    }
    let urls: Vec<String> = endpoints.into_iter().map(|found| found.url).collect();
    let report = |why: &str| logging::warn("ignored an invalid endpoint", &[("error", why.into())]);
    let size_or = |flag: TypedFlag<i64>, otherwise: usize| {
        usize::try_from(flags.get(flag)).ok().filter(|size| *size > 0).unwrap_or(otherwise)
    };
    let time = |flag: TypedFlag<Duration>| Some(flags.get(flag)).filter(|time| !time.is_zero());
    let cluster = client::Config {
        endpoints: usertext::skip_invalid_endpoints(&urls, report),
        tls: optional_connector(&to_members, b"h2")?,
        dial_timeout: DIAL_TIMEOUT,
        keepalive_time: flags.get(DIAL_KEEPALIVE_TIME),
        keepalive_timeout: time(DIAL_KEEPALIVE_TIMEOUT).unwrap_or(PING_TIMEOUT_DEFAULT),
        keepalive_while_idle: flags.get(PERMIT_WITHOUT_STREAM),
        max_send_bytes: size_or(MAX_SEND_BYTES, client::MAX_SEND_BYTES),
        max_recv_bytes: size_or(MAX_RECV_BYTES, client::MAX_RECV_BYTES),
        ..client::Config::default()
    };
    let own = to_clients.as_ref().map(|own| Settings {
        cert: own.cert.clone(),
        key: own.key.clone(),
        // The proxy connects to itself.
        skip_verify: true,
        ..Settings::default()
    });
    let settings = to_members.clone().unwrap_or_default();
    let http1_connector =
        client::http1::connector(&settings, to_members.is_some(), &cluster.endpoints).map_err(refused)?;
    let prefix = flags.get(RESOLVER_PREFIX).to_owned();
    let budget = flags.get(RESPONSE_MEMORY_BUDGET).parse::<config::MemoryBudget>();
    let budget = budget.map_err(|why| refused(format!("--response-memory-budget: {why}")))?;
    let memory = os::memory::limit_bytes();
    let budget_bytes = budget.bytes(memory);
    let limits = ConnectionLimits::measure()
        .inspect_err(|why| logging::warn("connections are not limited", &[("reason", why.to_string().into())]))
        .ok()
        .map(|limits| limits.at_most(memory_budget::connections_max(memory, budget_bytes)));
    let options = Options {
        connections_max: limits.map_or(usize::MAX, |limits| limits.clients),
        files: limits.map(|limits| (limits.files, Box::new(os::process::open_files) as _)),
        budget_bytes,
        cluster,
        http1_connector,
        endpoint_sync_interval: time(ENDPOINTS_AUTO_SYNC_INTERVAL),
        advertise_client_url: match flags.get(ADVERTISE_CLIENT_URL) {
            "" => flags.get(LISTEN_ADDR).to_owned(),
            url => url.to_owned(),
        },
        self_connector: optional_connector(&own, b"h2")?,
        registration: (!prefix.is_empty()).then(|| Registration { prefix, ttl_secs: flags.get(RESOLVER_TTL) }),
        namespace: flags.get(NAMESPACE).to_owned(),
        leasing_prefix: Some(flags.get(EXPERIMENTAL_LEASING_PREFIX).to_owned()).filter(|prefix| !prefix.is_empty()),
        serializable_ordering: flags.get(EXPERIMENTAL_SERIALIZABLE_ORDERING),
        log_calls: flags.get(EXPERIMENTAL_ENABLE_GRPC_LOGGING),
        connections: ConnectionOptions {
            client_ping_interval_min: flags.get(GRPC_KEEPALIVE_MIN_TIME),
            ping_interval: time(GRPC_KEEPALIVE_INTERVAL),
            ping_timeout: time(GRPC_KEEPALIVE_TIMEOUT).unwrap_or(PING_TIMEOUT_DEFAULT),
            streams_max: u32::try_from(flags.get(MAX_CONCURRENT_STREAMS)).unwrap_or(u32::MAX),
        },
        process_metrics: metrics::process_page,
        profiles: flags.get(ENABLE_PPROF).then_some(profiles),
    };
    // Checks the configuration of the client before the log says that the proxy has started.
    client::Client::new(options.cluster.clone()).map_err(refused)?;
    let (stop, stopped) = watch::channel(false);
    let [version, commit] = lines::build_fields();
    logging::info("started gRPC proxy", &[("address", flags.get(LISTEN_ADDR).into()), version, commit]);
    let ended = until_signal(serve(options, listeners, stopped), stop).await?;
    Ok(match ended {
        Ok(served) => Ok(served.map_err(refused)?),
        Err(signal) => Err(signal),
    })
}

/// Serves [`PROFILES`] and everything below it.
fn profiles(request: Request<Body>) -> Pin<Box<dyn Future<Output = Response<Body>> + Send>> {
    Box::pin(async {
        let page = profile_page(&logging::arguments(), request.map(axum::body::Body::new)).await;
        page.map(Body::new)
    })
}

/// The listener for clients, and one for metrics if `--metrics-addr` is set, with its file if it is a Unix socket.
async fn listeners(flags: &Values, to_clients: Option<&Settings>) -> Result<(Vec<Listener>, Option<SocketFile>), Exit> {
    let acceptor = match to_clients.map(|settings| Acceptor::new(settings, None)).transpose() {
        Ok(acceptor) => acceptor,
        Err(error) => logging::fatal(
            "failed to create TLS listener",
            crate::remedy::TLS_FILES,
            &[("error", error.to_string().into())],
        ),
    };
    let address = flags.get(LISTEN_ADDR);
    let mut listeners = vec![Listener { socket: Socket::Tcp(listen(address).await?), tls: acceptor.clone() }];
    logging::info("listening for gRPC proxy client requests", &[("address", address.into())]);
    let url = flags.get(METRICS_ADDR);
    if url.is_empty() {
        return Ok((listeners, None));
    }
    let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
    let acceptor = match scheme {
        "http" | "unix" => None,
        "https" | "unixs" if acceptor.is_none() => {
            return Err(refused(format!("--metrics-addr {url} needs --cert-file and --key-file")));
        }
        "https" | "unixs" => acceptor,
        _ => return Err(refused(format!("--metrics-addr {url}: the scheme must be http, https, unix or unixs"))),
    };
    let (socket, file) = if scheme.starts_with("unix") {
        let bound = sockets::listen::bind(&usertext::parse_url(url).map_err(refused)?, false).map_err(refused)?;
        match bound.listen().map_err(refused)? {
            Listening::Unix(listener, file) => (Socket::Unix(listener), Some(file)),
            Listening::Tcp(listener) => (Socket::Tcp(listener), None),
        }
    } else {
        (Socket::Tcp(listen(address.trim_end_matches('/')).await?), None)
    };
    listeners.push(Listener { socket, tls: acceptor });
    logging::info("gRPC proxy listening for metrics", &[("address", url.into())]);
    Ok((listeners, file))
}

/// TLS settings for connections to members; `None` if the endpoints decide.
fn member_settings(flags: &Values) -> Option<Settings> {
    let file = |flag: TypedFlag<String>| PathBuf::from(flags.get(flag));
    let settings = Settings {
        cert: file(CERT),
        key: file(KEY),
        trusted_ca: file(CACERT),
        skip_verify: flags.get(INSECURE_SKIP_TLS_VERIFY),
        ..Settings::default()
    };
    (settings != Settings::default()).then_some(settings)
}

/// Members that authenticate clients by the common name of their certificate would mistake every client for the proxy.
fn check_common_name(cert: &Path) -> Result<(), Exit> {
    if cert.as_os_str().is_empty() {
        return Ok(());
    }
    // The other certificates in the file are those of CAs, which do have names.
    let chain = tls::read_certificates(cert).map_err(refused)?;
    match chain.first().map(|own| own.common_name()).filter(|name| !name.is_empty()) {
        Some(name) => Err(refused(format!("cert has non empty Common Name ({name}): {}", cert.display()))),
        None => Ok(()),
    }
}

/// TLS settings for clients; `None` means plain connections.
fn client_settings(flags: &Values) -> Result<Option<Settings>, Exit> {
    let file = |flag: TypedFlag<String>| PathBuf::from(flags.get(flag));
    let version = |typed: TypedFlag<String>| match flags.get(typed) {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(Version::Tls12)),
        "TLS1.3" => Ok(Some(Version::Tls13)),
        other => Err(refused(format!(
            "{} is invalid: unexpected TLS version {} (must be one of: TLS1.2, TLS1.3)",
            typed.flag.name,
            gotext::quote(other)
        ))),
    };
    let protocol = ProtocolOptions {
        version_min: version(TLS_MIN_VERSION)?,
        version_max: version(TLS_MAX_VERSION)?,
        cipher_suites: flags.get(LISTEN_CIPHER_SUITES).to_vec(),
    };
    if protocol.version_max.is_some() && protocol.version_max < protocol.version_min {
        return Err(refused("min version (TLS1.3) is greater than max version (TLS1.2)"));
    }
    protocol.check().map_err(refused)?;
    let files = Settings {
        cert: file(CERT_FILE),
        key: file(KEY_FILE),
        trusted_ca: file(TRUSTED_CA_FILE),
        ..Settings::default()
    };
    let is_self_signed = flags.get(AUTO_TLS) && files == Settings::default();
    if files == Settings::default() && !is_self_signed {
        return Ok(None);
    }
    let mut settings = Settings { crl: file(CLIENT_CRL_FILE), protocol, ..files };
    if is_self_signed {
        let dir = Path::new(flags.get(DATA_DIR)).join("fixtures").join("proxy");
        let host = gotext::strip_port(flags.get(LISTEN_ADDR)).to_owned();
        let years = flags.get(SELF_SIGNED_CERT_VALIDITY);
        let made = tls::self_signed(&dir, &[host], years, &[Purpose::Server]).map_err(refused)?;
        (settings.cert, settings.key) = made;
        settings.self_signed = true;
    }
    Ok(Some(settings))
}
