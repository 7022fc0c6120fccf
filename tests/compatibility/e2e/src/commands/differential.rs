//! See [`e2e::differential`].

use super::arguments::{Arguments, count, port, reference, seeds, suite};
use e2e::BoxError;
use e2e::differential::Server;
use testkit::TempDir;
use testkit::server::ServerConfig;

pub fn command() -> clap::Command {
    suite("differential", "Sends the same random requests of the v3 API to Quorate and etcd, and compares the results")
        .arg(reference("Any releases, at least one").required(true))
        .args([count("count", "20000", COUNT_HELP), seeds(), port("22400")])
}

pub const COUNT_HELP: &str = "The number of requests. A run goes on until a request of each kind has succeeded";

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    // Only with this check does a single member remember the hashes of its compactions, as etcd always does.
    let flags = |reference: Option<&str>| {
        Vec::from_iter(reference.is_none().then_some("--feature-gates=CompactHashCheck=true"))
    };
    compare(arguments, flags, e2e::differential::run).await
}

/// For each seed, starts a new server of each program and runs `requests` on them, with ours as the last one. `flags`
/// gets the minor version of a reference, or `None` for our server. Returns the number of runs with differences.
pub async fn compare(
    arguments: &Arguments,
    flags: impl Fn(Option<&str>) -> Vec<&'static str>,
    requests: impl AsyncFn(&[Server], u64, usize) -> Result<bool, BoxError>,
) -> Result<usize, BoxError> {
    let references = arguments.references()?;
    let mut programs: Vec<_> =
        references.iter().map(|one| (one.version.as_str(), one.etcd(), flags(Some(&one.minor())))).collect();
    programs.push(("ours", arguments.ours()?, flags(None)));
    let mut violations = 0;
    for seed in arguments.values("seeds")? {
        let scratch = TempDir::new("differential");
        let (mut processes, mut servers) = (Vec::new(), Vec::new());
        for ((name, binary, flags), port) in programs.iter().zip((arguments.value::<u16>("port")?..).step_by(2)) {
            let data = scratch.path().join(format!("{name}.etcd"));
            let config = ServerConfig::new(binary, data, port).with(flags.iter().copied());
            processes.push(config.start()?);
            servers.push(Server { name: (*name).to_owned(), url: config.url() });
        }
        violations += usize::from(!requests(&servers, seed, arguments.value("count")?).await?);
        // The clients' connections close while this thread is free, and etcd waits for them.
        for process in processes {
            tokio::task::spawn_blocking(|| process.stop()).await??;
        }
    }
    Ok(violations)
}
