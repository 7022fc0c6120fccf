//! The global flags.

use std::time::Duration;

use cli::Values;
use cli::exit::Exit;
use ctl_common::dns::{self, SrvQuery};
use ctl_common::print::WRITE_OUT;
use resolver::StubResolver;

cli::flags! {
    /// Each can also be set by an environment variable, see [`crate::env`].
    pub FLAGS:
    ENDPOINTS: Vec<String> = "endpoints", "127.0.0.1:2379", "gRPC endpoints";
    CONTEXT: String = "context", "", "take endpoints and certificates from this context of 'etcdutl init': a name or a path";
    WRITE_OUT;
    HEX: bool = "hex", "false", "print keys and values as hexadecimal escapes, and IDs in hexadecimal";
    DEBUG: bool = "debug", "false", "print all settings to stderr";
    DIAL_TIMEOUT: Duration = "dial-timeout", "2s", "timeout of a connection attempt";
    COMMAND_TIMEOUT: Duration = "command-timeout", "5s", "timeout of a short-running command";
    KEEPALIVE_TIME: Duration = "keepalive-time", "2s", "interval of keepalive pings; less than 10s means 10s";
    KEEPALIVE_TIMEOUT: Duration = "keepalive-timeout", "6s", "timeout for the response to a keepalive ping";
    MAX_REQUEST_BYTES: i64 = "max-request-bytes", "0", "maximum size of a request in bytes (0 means 2 MiB)";
    MAX_RECV_BYTES: i64 = "max-recv-bytes", "0", "maximum size of a response in bytes (0 means 2147483647)";
    INSECURE_TRANSPORT: bool = "insecure-transport", "true", "connect without TLS";
    INSECURE_SKIP_TLS_VERIFY: bool = "insecure-skip-tls-verify", "false", "do not verify server certificates; insecure";
    INSECURE_DISCOVERY: bool = "insecure-discovery", "true", "also accept endpoints without TLS from SRV records; with --cacert or --cert, only if given";
    CERT: String = "cert", "", "client certificate file";
    KEY: String = "key", "", "client key file";
    CACERT: String = "cacert", "", "CA bundle to verify server certificates";
    USER: String = "user", "", "username[:password]; prompts for the password if it is missing";
    PASSWORD: String = "password", "", "password; --user then contains only the username";
    PASSWORD_FILE: String = "password-file", "", "file with the password of --user, in place of the prompt";
    AUTH_JWT_TOKEN: String = "auth-jwt-token", "", "JWT for authentication, instead of a login";
    DISCOVERY_SRV: String = "discovery-srv", "", "domain whose SRV records contain the endpoints", short('d');
    DISCOVERY_SRV_NAME: String = "discovery-srv-name", "", "suffix of the service names of the SRV records";
}

/// An empty file name is an error, unlike a missing flag.
pub fn check_tls_files(flags: &Values) -> Result<(), Exit> {
    for file in [CERT, KEY, CACERT] {
        if flags.is_given(file) && flags.get(file).is_empty() {
            return Err(Exit::bad_args(format!("empty string is passed to --{} option", file.flag.name)));
        }
    }
    Ok(())
}

/// The endpoints from `--discovery-srv`, or from `--endpoints` if it is not set or finds none.
pub async fn endpoints(flags: &Values) -> Result<Vec<String>, Exit> {
    let (domain, service) = (flags.get(DISCOVERY_SRV), flags.get(DISCOVERY_SRV_NAME));
    let given = || usertext::split_endpoints(flags.get(ENDPOINTS)).into_iter().map(without_login).collect();
    if domain.is_empty() {
        return Ok(given());
    }
    let resolver = StubResolver::system().map_err(Exit::error)?;
    let query = SrvQuery { domain, service, insecure: accepts_plain_endpoints(flags) };
    let found = dns::discover_endpoints(&resolver, query).await.map_err(Exit::error)?;
    Ok(if found.is_empty() { given() } else { found })
}

/// Whoever names a certificate means to use TLS. A record in DNS must not then get the password in clear text.
fn accepts_plain_endpoints(flags: &Values) -> bool {
    let names_certificate = [CACERT, CERT].into_iter().any(|file| !flags.get(file).is_empty());
    flags.get(INSECURE_DISCOVERY) && (flags.is_given(INSECURE_DISCOVERY) || !names_certificate)
}

/// A user and a password in a URL have no effect, and must not appear in messages and reports.
fn without_login(endpoint: String) -> String {
    let Some((scheme @ ("http" | "https"), rest)) = endpoint.split_once("://") else { return endpoint };
    let authority = rest.split('/').next().unwrap_or(rest);
    format!("{scheme}://{}", &rest[authority.rfind('@').map_or(0, |at| at + 1)..])
}

/// The TLS configuration for gRPC. `None` if no flag asks for TLS; the scheme of an endpoint may still do so.
pub fn tls_connector(flags: &Values) -> Result<Option<tls::Connector>, Exit> {
    let settings = tls_settings(flags);
    if settings == tls::Settings::default() && flags.get(INSECURE_TRANSPORT) {
        return Ok(None);
    }
    client::connector(&settings).map(Some).map_err(|error| Exit::bad_args(error.to_string()))
}

/// The TLS settings from the flags. If discovered endpoints must use TLS, their certificates must match the domain.
pub fn tls_settings(flags: &Values) -> tls::Settings {
    let domain = if flags.get(INSECURE_DISCOVERY) { "" } else { flags.get(DISCOVERY_SRV) };
    tls::Settings {
        cert: flags.get(CERT).into(),
        key: flags.get(KEY).into(),
        trusted_ca: flags.get(CACERT).into(),
        skip_verify: flags.get(INSECURE_SKIP_TLS_VERIFY),
        server_name: domain.to_owned(),
        ..tls::Settings::default()
    }
}
