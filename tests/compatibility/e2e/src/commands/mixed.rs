//! See [`e2e::cluster::mixed`].

use super::arguments::{Arguments, Reference, list, option, port, reference, suite, switch};
use e2e::BoxError;
use e2e::auth::FAST_PASSWORDS;
use e2e::cluster::bounded;
use e2e::cluster::mixed::{self, Program, Scenario, program};
use std::time::Duration;

/// The time limit of a scenario.
const LIMIT: Duration = Duration::from_mins(15);
const COMPAT: &str = "--compat-version";
const V2: &str = "--enable-v2=true";

const SCENARIOS: &str = "\
A scenario is KIND-VERSION, and needs the reference of that version:
  replace-3.4, replace-3.5.1    new members of Quorate replace those of etcd
  return-3.4, return-3.5.1      the same, and new members of etcd replace them again; with 3.4 under v2 load too
  in-place-3.4, in-place-3.5.1  Quorate, etcd and Quorate again run on the members' directories, under v2 load too
  found-3.4                     a member of Quorate without special flags founds a cluster with two of etcd
  auth-3.5, auth-3.6, auth-3.7  there and back with new members and in place, with logins, leases and updated learners
Needs curl and setpriv.";

pub fn command() -> clap::Command {
    suite("mixed", "Replaces the members of a cluster of etcd by Quorate and back, under load")
        .arg(reference("See the scenarios").required(true))
        .args([
            list("scenarios", "NAME,...", "The scenarios to run [default: all for the given references]"),
            option("pause-ms", "N", "How long clients run between two steps, at least").default_value("1000"),
            switch("no-compat-version", "Omits that flag and the steps that need it, to test another etcd as --ours"),
            port("22600"),
        ])
        .after_help(SCENARIOS)
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let mut names: Vec<String> = arguments.values("scenarios")?;
    if names.is_empty() {
        for Reference { version, .. } in arguments.references()? {
            names.extend(kinds(&version).iter().map(|kind| format!("{kind}-{version}")));
        }
    }
    let scenarios = names.iter().map(|name| scenario(name, arguments)).collect::<Result<Vec<_>, _>>()?;
    let mut violations = 0;
    for scenario in &scenarios {
        violations += bounded(LIMIT, mixed::run(scenario)).await?;
    }
    Ok(violations)
}

fn kinds(version: &str) -> &'static [&'static str] {
    match version {
        "3.4" => &["replace", "return", "in-place", "found"],
        "3.5.1" => &["replace", "return", "in-place"],
        _ => &["auth"],
    }
}

fn scenario(name: &str, arguments: &Arguments) -> Result<Scenario, BoxError> {
    let known = name.rsplit_once('-').filter(|(kind, version)| kinds(version).contains(kind));
    let (kind, version) = known.ok_or_else(|| format!("unknown scenario {name}"))?;
    let reference = arguments.reference(version)?;
    let (minor, has_compat) = (reference.minor(), !arguments.is_set("no-compat-version"));
    let (binary, compat) = (arguments.ours()?, if has_compat { vec![COMPAT, &minor] } else { vec![] });
    let our_program = |flags: &[&str]| program("ours", &binary, &[&compat, flags].concat(), flags.contains(&V2));
    let their_program = |flags: &[&str]| program(&reference.label(), &reference.etcd(), flags, flags.contains(&V2));
    let (ours, ours_with_v2, theirs) = (our_program(&[]), our_program(&[V2]), their_program(&[V2]));
    let removed_flag = has_compat.then_some((COMPAT, "3.7.0"));
    let base = Scenario {
        name: name.to_owned(),
        first: theirs.clone(),
        other_founder: None,
        replacements: vec![],
        programs_on_same_data: vec![],
        last_member: None,
        removed_flag: None,
        auth_enabled: false,
        rest: Duration::from_millis(arguments.value("pause-ms")?),
        port: arguments.value("port")?,
    };
    Ok(match (kind, version) {
        ("replace", _) => {
            let last_member = (has_compat || version != "3.4").then_some(theirs);
            Scenario { replacements: vec![ours], last_member, removed_flag, ..base }
        }
        ("return", "3.4") => Scenario { replacements: vec![ours_with_v2, theirs], ..base },
        ("return", _) => Scenario { replacements: vec![ours, theirs.clone()], last_member: Some(theirs), ..base },
        ("in-place", _) => {
            Scenario { programs_on_same_data: vec![ours_with_v2.clone(), theirs, ours_with_v2], removed_flag, ..base }
        }
        ("found", _) => Scenario { other_founder: Some(Program { flags: vec![], ..ours }), ..base },
        _ => {
            let turns = vec![our_program(FAST_PASSWORDS), their_program(FAST_PASSWORDS)];
            let first = their_program(FAST_PASSWORDS);
            Scenario { first, replacements: turns.clone(), programs_on_same_data: turns, auth_enabled: true, ..base }
        }
    })
}
