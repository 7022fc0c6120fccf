//! `mixed --ours BINARY --old-3.4 BINARY --old-3.5 BINARY [--scenarios a,b,c,d,e,f,g] [--releases VERSION=BINARY,...]
//! [--rest MILLISECONDS] [--cap false] [--port N]`: replaces the members of a cluster by those of another program under
//! load; see [`e2e::cluster::mixed`]. Needs curl.
//!
//! Scenario a goes from 3.4 to Quorate, b from 3.5 to Quorate, and c from 3.5 to Quorate and back to 3.5, each with new
//! members. d and e go from 3.4 and from 3.5 to Quorate, back, and again to Quorate on the members' directories. f goes
//! from 3.4 to Quorate and back with new members. In g, a member of Quorate without special flags founds a cluster with
//! two of 3.4. In d, e and f all members serve the v2 API, with clients. `--cap false` omits `--compat-version` and the
//! steps that depend on it, so that another etcd can be tested in place of Quorate.
//!
//! With `--releases`, the members of each of these releases are replaced by Quorate and back instead, first with new
//! members and then on the members' directories, while authentication is on, leases expire and learners are updated.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::auth::FAST_PASSWORDS;
use e2e::cluster::mixed::{self, Program, Scenario, program};
use e2e::cluster::{bounded, conclude};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// The time limit of a scenario, in seconds.
const LIMIT_SECS: u64 = 900;
const CAP: &str = "--compat-version";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["ours", "old-3.4", "old-3.5", "scenarios", "releases", "rest", "cap", "port"])?;
    let names = arguments.text("scenarios").unwrap_or("a,b,c,d,e,f,g");
    let count = arguments.text("releases").unwrap_or(names).split(',').count();
    let limit = Duration::from_secs(LIMIT_SECS) * u32::try_from(count)?;
    Ok(conclude("mixed", bounded(limit, run(&arguments, names)).await))
}

async fn run(arguments: &Arguments, names: &str) -> Result<usize, BoxError> {
    let mut violations = 0;
    if let Some(releases) = arguments.text("releases") {
        for release in releases.split(',') {
            violations += mixed::run(&both_ways(release, arguments)?).await?;
        }
        return Ok(violations);
    }
    for name in names.split(',') {
        violations += mixed::run(&scenario(name, arguments)?).await?;
    }
    Ok(violations)
}

/// From this release to Quorate and back, twice.
fn both_ways(release: &str, arguments: &Arguments) -> Result<Scenario, BoxError> {
    let (version, binary) = release.split_once('=').ok_or("--releases wants VERSION=BINARY,...")?;
    let minor = version.splitn(3, '.').take(2).collect::<Vec<_>>().join(".");
    let theirs = program(&format!("v{}", minor.replace('.', "")), Path::new(binary), FAST_PASSWORDS, false);
    let ours =
        program("ours", Path::new(arguments.required("ours")?), &[FAST_PASSWORDS, &[CAP, &minor]].concat(), false);
    Ok(Scenario {
        name: version.to_owned(),
        first: theirs.clone(),
        other_founder: None,
        replacements: vec![ours.clone(), theirs.clone()],
        programs_on_same_data: vec![ours, theirs],
        last_member: None,
        removed_flag: None,
        auth_enabled: true,
        rest: Duration::from_millis(arguments.or("rest", 1000)?),
        port: arguments.or("port", 22_600)?,
    })
}

fn scenario(name: &str, arguments: &Arguments) -> Result<Scenario, BoxError> {
    let capped = arguments.or("cap", true)?;
    let ours = |version: &str| -> Result<Program, BoxError> {
        let flags: &[&str] = if capped { &[CAP, version] } else { &[] };
        Ok(program("ours", Path::new(arguments.required("ours")?), flags, false))
    };
    let old = |version: &str| -> Result<Program, BoxError> {
        let binary = arguments.required(&format!("old-{version}"))?;
        Ok(program(&format!("v{}", version.replace('.', "")), Path::new(binary), &["--enable-v2=true"], true))
    };
    let serving = |version: &str| -> Result<Program, BoxError> {
        let mut ours = ours(version)?;
        ours.flags.push("--enable-v2=true".to_owned());
        Ok(Program { v2: true, ..ours })
    };
    let removed_flag = capped.then_some((CAP, "3.7.0"));
    let (first, replacements, last_member, removed_flag) = match name {
        "a" => (old("3.4")?, vec![ours("3.4")?], capped.then(|| old("3.4")).transpose()?, removed_flag),
        "b" => (old("3.5")?, vec![ours("3.5")?], Some(old("3.5")?), removed_flag),
        "c" => (old("3.5")?, vec![ours("3.5")?, old("3.5")?], Some(old("3.5")?), None),
        "d" | "e" => (old(if name == "d" { "3.4" } else { "3.5" })?, vec![], None, removed_flag),
        "f" => (old("3.4")?, vec![serving("3.4")?, old("3.4")?], None, None),
        "g" => (old("3.4")?, vec![], None, None),
        other => return Err(format!("unknown scenario {other}").into()),
    };
    let alternating = |version: &str| -> Result<Vec<Program>, BoxError> {
        Ok(vec![serving(version)?, old(version)?, serving(version)?])
    };
    let programs_on_same_data = match name {
        "d" => alternating("3.4")?,
        "e" => alternating("3.5")?,
        _ => vec![],
    };
    let other_founder =
        (name == "g").then(|| Ok::<_, BoxError>(Program { flags: vec![], ..ours("3.4")? })).transpose()?;
    let rest = Duration::from_millis(arguments.or("rest", 1000)?);
    let (name, port) = (name.to_owned(), arguments.or("port", 22_600)?);
    Ok(Scenario {
        name,
        first,
        other_founder,
        replacements,
        programs_on_same_data,
        last_member,
        removed_flag,
        auth_enabled: false,
        rest,
        port,
    })
}
