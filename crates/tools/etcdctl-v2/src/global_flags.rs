//! The global flags, their environment variables, and their defaults.

use std::time::Duration;

use cli::exit::Exit;
use cli::{TypedFlag, Values};
use ctl_common::dns::SrvQuery;
use ctl_common::terminal;
use ctl_common::variables::flag_variable;

/// The current and the original client port of etcd.
const DEFAULT_ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:4001";
/// The flags that can contain endpoints, in order of priority. Each precedes its environment variable.
const ENDPOINT_FLAGS: [TypedFlag<String>; 3] = [ENDPOINTS, ENDPOINT, PEERS];

cli::flags! {
    pub FLAGS:
    DEBUG: bool = "debug", "false", "print each request to stderr, as a curl command";
    NO_SYNC: bool = "no-sync", "false", "use the given endpoints, not the client URLs of all members";
    OUTPUT: String = "output", "simple", "output format (simple, extended, json)", short('o');
    DISCOVERY_SRV: String = "discovery-srv", "", "domain whose SRV records contain the endpoints", short('D');
    INSECURE_DISCOVERY: bool = "insecure-discovery", "false", "also accept endpoints without TLS from SRV records";
    PEERS: String = "peers", "", "older name of --endpoints", short('C');
    ENDPOINT: String = "endpoint", "", "older name of --endpoints";
    ENDPOINTS: String = "endpoints", "",
        "comma-separated URLs of the cluster (default: ports 2379 and 4001 of this host)";
    CERT_FILE: String = "cert-file", "", "client certificate file";
    KEY_FILE: String = "key-file", "", "client key file";
    CA_FILE: String = "ca-file", "", "CA bundle to verify server certificates";
    USERNAME: String = "username", "", "username[:password]; prompts for the password if it is missing", short('u');
    TIMEOUT: Duration = "timeout", "2s", "timeout for the response header of an endpoint";
    TOTAL_TIMEOUT: Duration = "total-timeout", "5s", "timeout of a request over all endpoints, except for watches";
}

/// The value of a flag or else of its environment variable; empty if neither is set.
fn setting(flags: &Values, typed: TypedFlag<String>) -> String {
    match flags.get(typed) {
        "" => std::env::var(flag_variable(typed.flag.name)).unwrap_or_default(),
        given => given.to_owned(),
    }
}

/// The configured endpoints, separated by commas.
pub fn endpoints(flags: &Values) -> String {
    let given = ENDPOINT_FLAGS.into_iter().map(|typed| setting(flags, typed)).find(|list| !list.is_empty());
    given.unwrap_or_else(|| DEFAULT_ENDPOINTS.to_owned())
}

/// The settings for discovery with DNS SRV records.
pub struct SrvDiscovery {
    pub name: String,
    service: String,
    insecure: bool,
}

impl SrvDiscovery {
    /// `None` if no domain is set.
    pub fn of(flags: &Values) -> Option<SrvDiscovery> {
        let name = setting(flags, DISCOVERY_SRV);
        let is_set = |variable| std::env::var_os(variable).is_some_and(|value| !value.is_empty());
        let insecure = flags.get(INSECURE_DISCOVERY) || is_set("ETCDCTL_INSECURE_DISCOVERY");
        let service = std::env::var("ETCDCTL_DISCOVERY_SRV_NAME").unwrap_or_default();
        (!name.is_empty()).then_some(SrvDiscovery { name, service, insecure })
    }

    pub fn discovery(&self) -> SrvQuery<'_> {
        SrvQuery { domain: &self.name, service: &self.service, insecure: self.insecure }
    }
}

/// The TLS settings. If discovered endpoints must use TLS, their certificates must match the domain.
pub fn tls(flags: &Values, domain: Option<&SrvDiscovery>) -> tls::Settings {
    let domain = domain.filter(|domain| !domain.insecure);
    tls::Settings {
        cert: setting(flags, CERT_FILE).into(),
        key: setting(flags, KEY_FILE).into(),
        trusted_ca: setting(flags, CA_FILE).into(),
        server_name: domain.map(|domain| domain.name.clone()).unwrap_or_default(),
        ..tls::Settings::default()
    }
}

/// The username and the password, if `--username` is set. Prompts for the password if it is missing.
pub fn credentials(flags: &Values) -> Result<Option<(String, String)>, Exit> {
    let user = setting(flags, USERNAME);
    if user.is_empty() { Ok(None) } else { name_and_password(&user, "Password: ").map(Some) }
}

/// Splits `name:password`. Prompts for the password if there is no colon.
pub fn name_and_password(text: &str, prompt: &str) -> Result<(String, String), Exit> {
    Ok(match text.split_once(':') {
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None => (text.to_owned(), terminal::read_password(prompt)?),
    })
}
