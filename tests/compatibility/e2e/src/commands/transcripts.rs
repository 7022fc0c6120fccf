//! See [`testkit::transcripts`] and `tests/compatibility/transcripts/README.md`.

use super::arguments::{Arguments, list, option, port, suite, switch};
use e2e::BoxError;
use std::path::PathBuf;
use testkit::transcripts::{Comparison, Programs, Suite, record, replay};

/// The number of steps that a replay of all v3 scenarios must exceed.
const V3_STEPS: usize = 700;

pub fn command() -> clap::Command {
    suite("transcripts", "Replays recorded sessions of etcd's programs, and compares the output")
        .args([
            option("suite", "API", "The scenarios to run; v2 needs curl and openssl")
                .value_parser(["v3", "v2"])
                .default_value("v3"),
            list("only", "NAME,...", "Runs only these scenarios"),
            switch("record", "Writes new recordings; give etcd's folder as --ours"),
            switch("strict", "For v2: also compares soft steps and the order of JSON fields"),
            option("folder", "DIR", "The scenarios and recordings").default_value("tests/compatibility/transcripts"),
            port("23400"),
        ])
        .after_help(
            "Fails if a step differs that expected-differences.json does not list, or if a listed one does not.",
        )
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let ours = arguments.our_folder()?;
    let programs = Programs { etcd: ours.join("etcd"), etcdctl: ours.join("etcdctl"), etcdutl: ours.join("etcdutl") };
    let suite = match (arguments.text("suite") == Some("v2"), arguments.is_set("strict")) {
        (true, false) => Suite::V2(Comparison::Normal),
        (true, true) => Suite::V2(Comparison::Strict),
        (false, false) => Suite::V3,
        (false, true) => return Err("--strict needs --suite v2".into()),
    };
    let (folder, port) = (arguments.value::<PathBuf>("folder")?, arguments.value("port")?);
    let only: Vec<String> = arguments.values("only")?;
    let names: Vec<&str> = only.iter().map(String::as_str).collect();
    if arguments.is_set("record") {
        println!("transcripts: {} steps recorded", record(&folder, suite, &programs, port, &names)?);
        return Ok(0);
    }
    let report = replay(&folder, suite, &programs, port, &names)?;
    report.wrong.iter().for_each(|error| println!("{error}"));
    let (same, expected, wrong) = (report.same, report.expected, report.wrong.len());
    println!("transcripts: {same} steps as recorded, {expected} expected differences, {wrong} failures");
    let is_all_of_v3 = matches!(suite, Suite::V3) && names.is_empty();
    if wrong == 0 && (same + expected == 0 || (is_all_of_v3 && same <= V3_STEPS)) {
        return Err(format!("only {same} steps were compared").into());
    }
    Ok(wrong)
}
