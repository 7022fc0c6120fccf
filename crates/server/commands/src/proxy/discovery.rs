//! The `etcd discovery start` command.

use cli::exit::Exit;
use cli::{Command, Flag, FlagType, Invocation};

use super::discovery_server::{self, DiscoveryServerOptions};
use super::{log, refused};
use config::Url;
use runtime::exit;
use server::serve::Ended;

pub const COMMAND: Command = Command {
    name: "discovery",
    short: "Helps the members of new clusters find each other",
    subcommands: &[Command {
        name: "start",
        short: "Starts a discovery service",
        long: "Serves the paths of the public discovery service on top of a cluster with the v2 API: /new?size=N returns a URL for \
               --discovery.",
        flags: &[
            Flag::text("listen-addr", "127.0.0.1:8087", "listen address"),
            Flag::new(
                "endpoints",
                FlagType::List,
                "127.0.0.1:2379",
                "client URLs of the cluster that stores the tokens",
            ),
            Flag::text("advertise-url", "", "URL of the service in its responses; if empty, the URL of the request"),
            Flag::new("token-ttl", FlagType::Duration, "168h0m0s", "time to live of a token, 0 for no limit"),
            Flag::text("cert-file", "", "server certificate; enables HTTPS"),
            Flag::text("key-file", "", "key of the server certificate"),
            Flag::text("cert", "", "client certificate for connections to the cluster"),
            Flag::text("key", "", "key of the client certificate"),
            Flag::text("cacert", "", "CA certificates that verify the cluster"),
            Flag::bool("insecure-skip-tls-verify", "skip verification of the cluster's certificates"),
        ],
        run: Some(start),
        ..Command::DEFAULT
    }],
    ..Command::DEFAULT
};

fn start(call: &Invocation) -> Result<(), Exit> {
    let options = options(call).map_err(refused)?;
    log(false)?;
    match discovery_server::serve(&options).map_err(refused)? {
        Ended::By(signal) => exit::end_by(signal),
        Ended::Removed => Ok(()),
    }
}

fn options(call: &Invocation) -> Result<DiscoveryServerOptions, String> {
    let flags = &call.flags;
    let server_tls = tls::Settings {
        cert: flags.text("cert-file").into(),
        key: flags.text("key-file").into(),
        ..tls::Settings::default()
    };
    let cluster_tls = tls::Settings {
        cert: flags.text("cert").into(),
        key: flags.text("key").into(),
        trusted_ca: flags.text("cacert").into(),
        skip_verify: flags.bool("insecure-skip-tls-verify"),
        ..tls::Settings::default()
    };
    let scheme = if server_tls.has_no_cert() { "http" } else { "https" };
    let endpoints = gotext::split_endpoints(flags.list("endpoints"));
    let advertised = flags.text("advertise-url");
    if !(advertised.is_empty() || advertised.starts_with("http://") || advertised.starts_with("https://")) {
        return Err(format!("--advertise-url {} is not an http or https URL", gotext::quote(advertised)));
    }
    Ok(DiscoveryServerOptions {
        listen: Url::parse(&format!("{scheme}://{}", flags.text("listen-addr")))?,
        endpoints: endpoints.iter().map(|endpoint| Url::endpoint(endpoint, false)).collect::<Result<_, _>>()?,
        advertise_url: (!advertised.is_empty()).then(|| advertised.to_owned()),
        token_ttl: flags.duration("token-ttl").filter(|ttl| !ttl.is_zero()),
        server_tls,
        cluster_tls,
    })
}
