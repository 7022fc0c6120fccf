//! The global flags, their environment variables, and their defaults.

use std::time::Duration;

use cli::exit::Exit;
use cli::{Flag, FlagType, Values};

use crate::dns::SrvQuery;
use crate::terminal;
use crate::variables::flag_variable;

/// The current and the original client port of etcd.
const DEFAULT_ENDPOINTS: &str = "http://127.0.0.1:2379,http://127.0.0.1:4001";
/// The flags that can contain endpoints, in order of priority. Each precedes its environment variable.
const ENDPOINTS: [&str; 3] = ["endpoints", "endpoint", "peers"];

pub const FLAGS: &[Flag] = &[
    Flag::bool("debug", "print each request to stderr, as a curl command"),
    Flag::bool("no-sync", "use the given endpoints, not the client URLs of all members"),
    Flag::text("output", "simple", "output format (simple, extended, json)").short('o'),
    Flag::text("discovery-srv", "", "domain whose SRV records contain the endpoints").short('D'),
    Flag::bool("insecure-discovery", "also accept endpoints without TLS from SRV records"),
    Flag::text("peers", "", "older name of --endpoints").short('C'),
    Flag::text("endpoint", "", "older name of --endpoints"),
    Flag::text("endpoints", "", "comma-separated URLs of the cluster (default: ports 2379 and 4001 of this host)"),
    Flag::text("cert-file", "", "client certificate file"),
    Flag::text("key-file", "", "client key file"),
    Flag::text("ca-file", "", "CA bundle to verify server certificates"),
    Flag::text("username", "", "username[:password]; prompts for the password if it is missing").short('u'),
    Flag::new("timeout", FlagType::Duration, "2s", "timeout for the response header of an endpoint"),
    Flag::new("total-timeout", FlagType::Duration, "5s", "timeout of a request over all endpoints, except for watches"),
];

/// The value of a flag or else of its environment variable; empty if neither is set.
fn setting(flags: &Values, name: &str) -> String {
    match flags.text(name) {
        "" => std::env::var(flag_variable(name)).unwrap_or_default(),
        given => given.to_owned(),
    }
}

/// The configured endpoints, separated by commas.
pub fn endpoints(flags: &Values) -> String {
    let given = ENDPOINTS.iter().map(|name| setting(flags, name)).find(|list| !list.is_empty());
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
        let name = setting(flags, "discovery-srv");
        let is_set = |variable| std::env::var_os(variable).is_some_and(|value| !value.is_empty());
        let insecure = flags.bool("insecure-discovery") || is_set("ETCDCTL_INSECURE_DISCOVERY");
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
        cert: setting(flags, "cert-file").into(),
        key: setting(flags, "key-file").into(),
        trusted_ca: setting(flags, "ca-file").into(),
        server_name: domain.map(|domain| domain.name.clone()).unwrap_or_default(),
        ..tls::Settings::default()
    }
}

/// The username and the password, if `--username` is set. Prompts for the password if it is missing.
pub fn credentials(flags: &Values) -> Result<Option<(String, String)>, Exit> {
    let user = setting(flags, "username");
    if user.is_empty() { Ok(None) } else { name_and_password(&user, "Password: ").map(Some) }
}

/// Splits `name:password`. Prompts for the password if there is no colon.
pub fn name_and_password(text: &str, prompt: &str) -> Result<(String, String), Exit> {
    Ok(match text.split_once(':') {
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None => (text.to_owned(), terminal::read_password(prompt)?),
    })
}

/// The value of a duration flag; zero if it is negative.
pub fn duration(flags: &Values, name: &str) -> Duration {
    flags.duration(name).unwrap_or_default()
}
