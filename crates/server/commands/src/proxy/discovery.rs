//! The `etcd discovery start` command.

use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs};

use super::discovery_server::{self, DiscoveryServerOptions};
use super::{log, refused};
use runtime::exit;
use serve::Ended;

pub const COMMAND: Command = Command {
    name: "discovery",
    short: "Helps the members of new clusters find each other",
    subcommands: &[Command {
        name: "start",
        short: "Starts a discovery service",
        long: "Serves the paths of the public discovery service on top of a cluster with the v2 API: /new?size=N returns a URL for \
               --discovery.",
        flags: FLAGS,
        args: PositionalArgs::AtMost(0),
        run: Some(start),
        ..Command::DEFAULT
    }],
    ..Command::DEFAULT
};

cli::flags! {
    FLAGS:
    LISTEN_ADDR: String = "listen-addr", "127.0.0.1:8087", "listen address";
    ENDPOINTS: Vec<String> = "endpoints", "127.0.0.1:2379", "client URLs of the cluster that stores the tokens";
    ADVERTISE_URL: String = "advertise-url", "",
        "URL of the service in its responses; if empty, the URL of the request";
    TOKEN_TTL: Duration = "token-ttl", "168h0m0s", "time to live of a token, 0 for no limit";
    CERT_FILE: String = "cert-file", "", "server certificate; enables HTTPS";
    KEY_FILE: String = "key-file", "", "key of the server certificate";
    CERT: String = "cert", "", "client certificate for connections to the cluster";
    KEY: String = "key", "", "key of the client certificate";
    CACERT: String = "cacert", "", "CA certificates that verify the cluster";
    INSECURE_SKIP_TLS_VERIFY: bool = "insecure-skip-tls-verify", "false",
        "skip verification of the cluster's certificates";
}

fn start(call: &Invocation) -> Result<(), Exit> {
    let options = options(call)?;
    log(false)?;
    match discovery_server::serve(&options).map_err(refused)? {
        Ended::By(signal) => exit::exit_by_signal(signal),
        Ended::Removed => Ok(()),
    }
}

fn options(call: &Invocation) -> Result<DiscoveryServerOptions, Exit> {
    let flags = &call.flags;
    let server_tls = tls::Settings {
        cert: flags.get(CERT_FILE).into(),
        key: flags.get(KEY_FILE).into(),
        ..tls::Settings::default()
    };
    let cluster_tls = tls::Settings {
        cert: flags.get(CERT).into(),
        key: flags.get(KEY).into(),
        trusted_ca: flags.get(CACERT).into(),
        skip_verify: flags.get(INSECURE_SKIP_TLS_VERIFY),
        ..tls::Settings::default()
    };
    let scheme = if server_tls.has_no_cert() { "http" } else { "https" };
    let endpoints = usertext::split_endpoints(flags.get(ENDPOINTS));
    let advertised = flags.get(ADVERTISE_URL);
    if !(advertised.is_empty() || advertised.starts_with("http://") || advertised.starts_with("https://")) {
        return Err(refused(format!("--advertise-url {} is not an http or https URL", gotext::quote(advertised))));
    }
    Ok(DiscoveryServerOptions {
        listen: usertext::parse_url(&format!("{scheme}://{}", flags.get(LISTEN_ADDR))).map_err(refused)?,
        endpoints: endpoints
            .iter()
            .map(|endpoint| usertext::parse_endpoint(endpoint, false).map_err(refused))
            .collect::<Result<_, _>>()?,
        advertise_url: (!advertised.is_empty()).then(|| advertised.to_owned()),
        token_ttl: Some(flags.get(TOKEN_TTL)).filter(|ttl| !ttl.is_zero()),
        server_tls,
        cluster_tls,
    })
}
