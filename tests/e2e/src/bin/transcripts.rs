//! `transcripts --etcd BINARY [--etcdctl BINARY] [--etcdutl BINARY] [--suite v3|v2] [--only NAME,NAME] [--record true]
//! [--strict true] [--folder DIR] [--port N]`: runs the scenarios of a suite in `tests/transcripts` and compares the results
//! with the recordings of etcd. Fails if a step differs that `expected-differences.json` does not list, or if a listed step
//! does not differ. `tests/transcripts/README.md` describes the options.

use e2e::BoxError;
use e2e::arguments::Arguments;
use std::path::Path;
use std::process::ExitCode;
use testkit::transcripts::{Comparison, Programs, Suite, record, replay};

fn main() -> Result<ExitCode, BoxError> {
    let arguments =
        Arguments::parse(&["etcd", "etcdctl", "etcdutl", "suite", "only", "record", "strict", "folder", "port"])?;
    // Scenarios run in their own directories.
    let etcd = std::path::absolute(arguments.required("etcd")?)?;
    let program = |name: &str| arguments.text(name).map_or(Ok(etcd.with_file_name(name)), std::path::absolute);
    let programs = Programs { etcdctl: program("etcdctl")?, etcdutl: program("etcdutl")?, etcd };
    let suite = match (arguments.text("suite").unwrap_or("v3"), arguments.or("strict", false)?) {
        ("v2", false) => Suite::V2(Comparison::Normal),
        ("v2", true) => Suite::V2(Comparison::Strict),
        ("v3", false) => Suite::V3,
        ("v3", true) => return Err("--strict needs --suite v2".into()),
        (other, _) => return Err(format!("unknown suite {other}; the suites are v2 and v3").into()),
    };
    let folder = Path::new(arguments.text("folder").unwrap_or("tests/transcripts"));
    let (port, only) = (arguments.or("port", 23_400)?, arguments.text("only"));
    let names: Vec<&str> = only.into_iter().flat_map(|only| only.split(',')).collect();
    if arguments.or("record", false)? {
        println!("transcripts: {} steps recorded", record(folder, suite, &programs, port, &names)?);
        return Ok(ExitCode::SUCCESS);
    }
    let report = replay(folder, suite, &programs, port, &names)?;
    report.wrong.iter().for_each(|error| println!("{error}"));
    let (same, expected, wrong) = (report.same, report.expected, report.wrong.len());
    println!("transcripts: {same} steps as recorded, {expected} expected differences, {wrong} failures");
    Ok(if wrong == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
