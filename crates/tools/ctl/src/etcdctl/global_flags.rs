//! The global flags.

use cli::exit::Exit;
use cli::{Flag, FlagType, Values};
use resolver::StubResolver;

use crate::dns::{self, SrvQuery};

/// Each can also be set by an environment variable, see [`crate::etcdctl::env`].
pub const FLAGS: &[Flag] = &[
    Flag::new("endpoints", FlagType::List, "127.0.0.1:2379", "gRPC endpoints"),
    Flag::text("write-out", "simple", "output format (fields, json, protobuf, simple, table)").short('w'),
    Flag::bool("hex", "print keys and values as hexadecimal escapes, and IDs in hexadecimal"),
    Flag::bool("debug", "print all settings to stderr"),
    Flag::new("dial-timeout", FlagType::Duration, "2s", "timeout of a connection attempt"),
    Flag::new("command-timeout", FlagType::Duration, "5s", "timeout of a short-running command"),
    Flag::new("keepalive-time", FlagType::Duration, "2s", "interval of keepalive pings; less than 10s means 10s"),
    Flag::new("keepalive-timeout", FlagType::Duration, "6s", "timeout for the response to a keepalive ping"),
    Flag::int("max-request-bytes", "0", "maximum size of a request in bytes (0 means 2 MiB)"),
    Flag::int("max-recv-bytes", "0", "maximum size of a response in bytes (0 means 2147483647)"),
    Flag::new("insecure-transport", FlagType::Bool, "true", "connect without TLS"),
    Flag::bool("insecure-skip-tls-verify", "do not verify server certificates; insecure"),
    Flag::new("insecure-discovery", FlagType::Bool, "true", "also accept endpoints without TLS from SRV records"),
    Flag::text("cert", "", "client certificate file"),
    Flag::text("key", "", "client key file"),
    Flag::text("cacert", "", "CA bundle to verify server certificates"),
    Flag::text("user", "", "username[:password]; prompts for the password if it is missing"),
    Flag::text("password", "", "password; --user then contains only the username"),
    Flag::text("auth-jwt-token", "", "JWT for authentication, instead of a login"),
    Flag::text("discovery-srv", "", "domain whose SRV records contain the endpoints").short('d'),
    Flag::text("discovery-srv-name", "", "suffix of the service names of the SRV records"),
];

/// An empty file name is an error, unlike a missing flag.
pub fn check_tls_files(flags: &Values) -> Result<(), Exit> {
    for name in ["cert", "key", "cacert"] {
        if flags.changed(name) && flags.text(name).is_empty() {
            return Err(Exit::bad_args(format!("empty string is passed to --{name} option")));
        }
    }
    Ok(())
}

/// The endpoints from `--discovery-srv`, or from `--endpoints` if it is not set or finds none.
pub async fn endpoints(flags: &Values) -> Result<Vec<String>, Exit> {
    let (domain, service) = (flags.text("discovery-srv"), flags.text("discovery-srv-name"));
    let given = || gotext::split_endpoints(flags.list("endpoints"));
    if domain.is_empty() {
        return Ok(given());
    }
    let resolver = StubResolver::system().map_err(Exit::error)?;
    let query = SrvQuery { domain, service, insecure: flags.bool("insecure-discovery") };
    let found = dns::discover_endpoints(&resolver, query).await.map_err(Exit::error)?;
    Ok(if found.is_empty() { given() } else { found })
}

/// The TLS configuration for gRPC. `None` if no flag asks for TLS; the scheme of an endpoint may still do so.
pub fn tls_connector(flags: &Values) -> Result<Option<tls::Connector>, Exit> {
    let settings = tls_settings(flags);
    if settings == tls::Settings::default() && flags.bool("insecure-transport") {
        return Ok(None);
    }
    client::connector(&settings).map(Some).map_err(|error| Exit::bad_args(error.to_string()))
}

/// The TLS settings from the flags. If discovered endpoints must use TLS, their certificates must match the domain.
pub fn tls_settings(flags: &Values) -> tls::Settings {
    let domain = if flags.bool("insecure-discovery") { "" } else { flags.text("discovery-srv") };
    tls::Settings {
        cert: flags.text("cert").into(),
        key: flags.text("key").into(),
        trusted_ca: flags.text("cacert").into(),
        skip_verify: flags.bool("insecure-skip-tls-verify"),
        server_name: domain.to_owned(),
        ..tls::Settings::default()
    }
}
