//! Scenarios of the v2 API and its command line. `tests/compatibility/transcripts/v2/README.md` describes the formats.

mod commands;
mod compare;
mod files;
mod json;
mod members;
mod normalise;
mod requests;
mod runner;
mod scenario;
mod stub;
mod tls;

use std::path::{Path, PathBuf};

use super::{Programs, StepDifferences, check_step_count, read, recording, text};
pub use compare::Comparison;
use compare::Tolerance;
use json::{Json, object};
use runner::Runner;
use scenario::Scenario;

/// The number of ports per scenario: two for each of up to eight hosts.
pub const PORTS: u16 = 16;

/// Runs a scenario. Returns the number of each compared step with its differences from the recording.
pub fn compare(
    folder: &Path,
    name: &str,
    programs: &Programs,
    port: u16,
    comparison: Comparison,
) -> Result<StepDifferences, String> {
    let scenario = read_scenario(folder, name)?;
    let recorded: Json = read(&transcript_path(folder, name))?;
    let mut runner = Runner::start(&scenario, programs, port)?;
    let stopped_by = runner.run().err();
    let wanted = recorded["steps"].items();
    check_step_count(runner.steps.len(), wanted.len(), stopped_by.as_deref())?;
    let mut found = Vec::new();
    for (at, want) in wanted.iter().enumerate() {
        let mut differences = match runner.steps.get(at) {
            None => vec![format!("not reached: {}", stopped_by.as_deref().unwrap_or("the scenario has ended"))],
            Some(_) if want["soft"] == true.into() && comparison == Comparison::Normal => continue,
            Some(got) => Tolerance { comparison, busy_secs: runner.busy[at].as_secs() }.differences(
                "result",
                &want["result"],
                &got["result"],
            ),
        };
        if !differences.is_empty() {
            differences.insert(0, want["do"].text());
        }
        found.push(((at + 1).to_string(), differences));
    }
    Ok(found)
}

/// Runs a scenario and writes its transcript. Returns the number of steps.
pub fn write(folder: &Path, name: &str, programs: &Programs, port: u16) -> Result<usize, String> {
    let scenario = read_scenario(folder, name)?;
    let mut runner = Runner::start(&scenario, programs, port)?;
    runner.run()?;
    let transcript = object! {
        "scenario": scenario.name.as_str(),
        "about": scenario.about.as_str(),
        "recorded_from": release(&programs.etcd)?,
        "steps": runner.steps.clone(),
    };
    std::fs::write(transcript_path(folder, name), recording::indented(&transcript)? + "\n").map_err(text)?;
    Ok(runner.steps.len())
}

fn read_scenario(folder: &Path, name: &str) -> Result<Scenario, String> {
    read(&folder.join(format!("v2/scenarios/{name}.json")))
}

fn transcript_path(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("v2/transcripts/{name}.transcript.json"))
}

/// For example `etcd 3.4.23`.
fn release(etcd: &Path) -> Result<String, String> {
    let output = crate::process::command(etcd).arg("--version").output().map_err(text)?;
    Ok(lossy(&output.stdout).lines().next().ok_or("the server prints no version")?.replace(" Version:", ""))
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
