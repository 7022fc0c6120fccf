//! `mixed-auth --ours BINARY [--old-3.4 BINARY] … [--old-3.7 BINARY] [--casts ours,3.4,3.5,3.6,3.7,all] [--away MEMBER]
//! [--port N]`: tests users, roles and authentication in clusters of three; see [`e2e::auth::clusters`]. Needs curl.
//!
//! `--casts` selects the members of the clusters: `ours` has three of Quorate, `3.4` to `3.7` have one of Quorate and
//! two of that release, and `all` has one each of Quorate, 3.4 and 3.5. `--away` is the index of the member that is
//! stopped until it needs a snapshot; the default is the last one.
//!
//! Members refuse tokens if they encode them differently: `3.5` to `3.7` need the newest releases of these minor
//! versions, and `all` needs a release before 3.5.3, which encodes tokens like 3.4.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::auth::clusters::{self, ClusterMembers};
use e2e::cluster::mixed::{Program, program};
use e2e::cluster::{bounded, conclude};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(600);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["ours", "old-3.4", "old-3.5", "old-3.6", "old-3.7", "casts", "away", "port"])?;
    Ok(conclude("mixed-auth", run(&arguments).await))
}

async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let mut violations = 0;
    for name in arguments.text("casts").unwrap_or("ours,3.4,3.5,all").split(',') {
        let (cast, begun) = (cast(name, arguments)?, Instant::now());
        println!("{name}: {}", cast.programs.iter().map(|one| one.name.as_str()).collect::<Vec<_>>().join(", "));
        match bounded(LIMIT, clusters::run(&cast)).await {
            Ok(()) => println!("{name}: passed, {:.0} s", begun.elapsed().as_secs_f64()),
            Err(failure) => {
                violations += 1;
                println!("VIOLATION: {name}: {failure}");
            }
        }
    }
    Ok(violations)
}

fn cast(name: &str, arguments: &Arguments) -> Result<ClusterMembers, BoxError> {
    let ours = |cap: &[&str]| -> Result<Program, BoxError> {
        Ok(program("ours", Path::new(arguments.required("ours")?), cap, false))
    };
    let old = |version: &str| -> Result<Program, BoxError> {
        let binary = arguments.required(&format!("old-{version}"))?;
        Ok(program(&format!("v{}", version.replace('.', "")), Path::new(binary), &[], false))
    };
    let (programs, creators) = match name {
        "ours" => (vec![ours(&[])?, ours(&[])?, ours(&[])?], vec![0, 1, 2]),
        "3.4" | "3.5" | "3.6" | "3.7" => {
            (vec![old(name)?, old(name)?, ours(&["--compat-version", name])?], vec![0, 1, 2])
        }
        "all" => (vec![old("3.4")?, old("3.5")?, ours(&["--compat-version", "3.4"])?], vec![0, 2]),
        other => return Err(format!("unknown cluster {other}").into()),
    };
    let (stopped, port) = (arguments.or("away", 2)?, arguments.or("port", 24_300)?);
    Ok(ClusterMembers { name: name.to_owned(), programs, creators, stopped, port })
}
