//! See [`e2e::auth::clusters`].

use super::arguments::{Arguments, Reference, list, port, reference, suite};
use e2e::BoxError;
use e2e::auth::clusters::{self, ClusterMembers};
use e2e::cluster::bounded;
use e2e::cluster::mixed::program;
use std::time::{Duration, Instant};

/// The time limit of a cluster.
const LIMIT: Duration = Duration::from_mins(10);
/// Members refuse tokens if they encode them differently, and only releases before 3.5.3 encode them like 3.4.
const THREE_PROGRAMS: &str = "3.4+3.5.1";

const CLUSTERS: &str = "\
The clusters:
  ours                three members of Quorate
  3.4, 3.5, 3.6, 3.7  one of Quorate and two of that reference; from 3.5 on, it must be the newest release
  3.4+3.5.1           one each of Quorate, 3.4 and 3.5.1
Needs curl and setpriv.";

pub fn command() -> clap::Command {
    suite("mixed-auth", "Tests users, roles and tokens in clusters with members of Quorate and etcd")
        .args([
            reference("See the clusters"),
            list("clusters", "NAME,...", "The clusters to test [default: all for the given references]"),
            list("stopped", "INDEX,...", "The member that is stopped until it needs a snapshot; one run for each")
                .value_parser(["0", "1", "2"])
                .default_value("2"),
            port("24300"),
        ])
        .after_help(CLUSTERS)
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let mut names: Vec<String> = arguments.values("clusters")?;
    if names.is_empty() {
        names.push("ours".to_owned());
        let name = |one: Reference| if one.version == "3.5.1" { THREE_PROGRAMS.to_owned() } else { one.version };
        names.extend(arguments.references()?.into_iter().map(name));
    }
    let mut violations = 0;
    for stopped in arguments.values("stopped")? {
        for name in &names {
            let (members, begun) = (members(name, stopped, arguments)?, Instant::now());
            let programs: Vec<&str> = members.programs.iter().map(|one| one.name.as_str()).collect();
            println!("{name}: {}; member {stopped} is stopped", programs.join(", "));
            match bounded(LIMIT, clusters::run(&members)).await {
                Ok(()) => println!("{name}: passed, {:.0} s", begun.elapsed().as_secs_f64()),
                Err(failure) => {
                    violations += 1;
                    println!("VIOLATION: {name}: {failure}");
                }
            }
        }
    }
    Ok(violations)
}

fn members(name: &str, stopped: usize, arguments: &Arguments) -> Result<ClusterMembers, BoxError> {
    let binary = arguments.ours()?;
    let ours = |minor: &str| program("ours", &binary, &["--compat-version", minor], false);
    let theirs = |reference: &Reference| program(&reference.label(), &reference.etcd(), &[], false);
    let (programs, creators) = match name {
        "ours" => (vec![program("ours", &binary, &[], false); 3], vec![0, 1, 2]),
        THREE_PROGRAMS => (
            vec![theirs(&arguments.reference("3.4")?), theirs(&arguments.reference("3.5.1")?), ours("3.4")],
            vec![0, 2],
        ),
        version => {
            let reference = arguments.reference(version)?;
            (vec![theirs(&reference), theirs(&reference), ours(&reference.minor())], vec![0, 1, 2])
        }
    };
    Ok(ClusterMembers { name: name.to_owned(), programs, creators, stopped, port: arguments.value("port")? })
}
