//! Records what the command-line programs print in given scenarios, and compares it with earlier recordings. The formats of
//! scenarios and transcripts are described in `tests/compatibility/transcripts/v3/README.md` and `tests/compatibility/transcripts/v2/README.md`.

mod logs;
mod normalise;
mod recording;
mod scenario;
mod show;
mod table;
mod v2;
mod wire;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use nonpoison::Mutex;
use serde_json::Value;

pub use v2::Comparison;

/// A set of scenarios with its own format.
#[derive(Clone, Copy, Debug)]
pub enum Suite {
    /// The v2 API and its command line.
    V2(Comparison),
    /// The command-line programs of the v3 API.
    V3,
}

/// The programs under test.
#[derive(Clone)]
pub struct Programs {
    pub etcd: PathBuf,
    pub etcdctl: PathBuf,
    pub etcdutl: PathBuf,
}

/// The result of a replay.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of steps that are equal to the recording.
    pub same: usize,
    /// The number of steps that differ and are listed as expected differences.
    pub expected: usize,
    /// The errors: steps that differ but are not listed, and listed steps that do not differ.
    pub wrong: Vec<String>,
}

/// The id of each step with its differences from the recording.
type StepDifferences = Vec<(String, Vec<String>)>;

/// The number of ports per v3 scenario.
const PORTS: u16 = 6;
/// The number of port ranges to try for each scenario.
const ALTERNATIVES: u16 = 8;
/// More than there are cores, since scenarios mostly wait.
const WORKERS: usize = 4;

/// Replays scenarios of `folder` (`tests/compatibility/transcripts`), on ports from `port` on. Without `names`, replays all.
pub fn replay(folder: &Path, suite: Suite, programs: &Programs, port: u16, names: &[&str]) -> Result<Report, String> {
    let listed: Value = read(&folder.join(match suite {
        Suite::V2(_) => "v2/expected-differences.json",
        Suite::V3 => "expected-differences.json",
    }))?;
    let expected: BTreeMap<String, String> = serde_json::from_value(listed["steps"].clone()).map_err(text)?;
    let report = Mutex::new(Report::default());
    for_each_scenario(folder, suite, port, names, |scenarios, name, port| {
        let found = port.and_then(|port| match suite {
            Suite::V2(comparison) => v2::compare(folder, name, programs, port, comparison),
            Suite::V3 => compare(scenarios, name, programs, port),
        });
        let mut report = report.lock();
        judge(name, found, &expected, &mut report);
    })?;
    Ok(report.into_inner())
}

/// Runs scenarios like [`replay`], but writes what they print as the new recordings. Returns the number of steps.
pub fn record(folder: &Path, suite: Suite, programs: &Programs, port: u16, names: &[&str]) -> Result<usize, String> {
    let (steps, errors) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    for_each_scenario(folder, suite, port, names, |scenarios, name, port| {
        let written = port.and_then(|port| match suite {
            Suite::V2(_) => v2::write(folder, name, programs, port),
            Suite::V3 => recording::write(scenarios, name, programs, port),
        });
        match written {
            Ok(count) => drop(steps.fetch_add(count, Ordering::Relaxed)),
            Err(error) => {
                errors.lock().push(format!("{name}: {error}"));
            }
        }
    })?;
    let errors = errors.into_inner();
    if errors.is_empty() { Ok(steps.into_inner()) } else { Err(errors.join("\n")) }
}

/// Calls `run` for each scenario, several at a time, with the directory of the scenarios, the name and the first port.
fn for_each_scenario(
    folder: &Path,
    suite: Suite,
    port: u16,
    chosen: &[&str],
    run: impl Fn(&Path, &str, Result<u16, String>) + Sync,
) -> Result<(), String> {
    let (scenarios, ports) = match suite {
        Suite::V2(_) => (folder.join("v2/scenarios"), v2::PORTS),
        Suite::V3 => (folder.join("v3"), PORTS),
    };
    let mut names = Vec::new();
    for entry in std::fs::read_dir(&scenarios).map_err(text)? {
        let name = entry.map_err(text)?.file_name().to_string_lossy().into_owned();
        names.extend(name.strip_suffix(".json").map(str::to_owned));
    }
    if let Some(unknown) = chosen.iter().find(|name| !names.iter().any(|known| known == *name)) {
        return Err(format!("unknown scenario {unknown}"));
    }
    names.retain(|name| chosen.is_empty() || chosen.contains(&name.as_str()));
    names.sort();
    let next = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..WORKERS {
            scope.spawn(|| {
                loop {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    let Some(name) = names.get(index) else { return };
                    run(&scenarios, name, free_from(port + index as u16 * ports, ports, names.len() as u16 * ports));
                }
            });
        }
    });
    Ok(())
}

/// The first of `count` free ports: the scenario's own, or others that no other scenario tries.
fn free_from(own: u16, count: u16, stride: u16) -> Result<u16, String> {
    let free = |port: &u16| (*port..port + count).all(crate::ports::is_free);
    let mut candidates = (0..ALTERNATIVES).map(|number| own + number * stride);
    candidates.find(free).ok_or_else(|| format!("ports from {own} on, and the {ALTERNATIVES} alternatives, are taken"))
}

/// A command that runs in `dir` and inherits no variable except `PATH`.
fn isolated_command(program: &Path, dir: &Path) -> Command {
    let mut command = crate::process::command(program);
    command.env_clear().env("PATH", std::env::var("PATH").unwrap_or_else(|_| "/usr/bin:/bin".into()));
    command.current_dir(dir).env("HOME", dir).env("TZ", "UTC").env("LC_ALL", "C.UTF-8").env("TERM", "dumb");
    command
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn read<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, String> {
    let json = std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))?;
    serde_json::from_str(&json).map_err(|error| format!("{}: {error}", path.display()))
}

/// Runs a v3 scenario and compares it with its recording.
fn compare(folder: &Path, name: &str, programs: &Programs, port: u16) -> Result<StepDifferences, String> {
    let scenario = read(&folder.join(format!("{name}.json")))?;
    let recorded: Value = read(&folder.join("recorded").join(format!("{name}.transcript.json")))?;
    let mut runner = scenario::Runner::new(programs, port)?;
    let stopped_by = runner.run(&scenario).err();
    let wanted = recorded["steps"].as_array().map_or(&[][..], Vec::as_slice);
    check_step_count(runner.steps.len(), wanted.len(), stopped_by.as_deref())?;
    let mut found = Vec::new();
    for (at, want) in wanted.iter().enumerate() {
        let id = want["id"].as_str().unwrap_or_default().to_owned();
        let differs = match runner.steps.get(at) {
            Some(got) => show::differences(want, got),
            None => vec![format!("not reached: {}", stopped_by.clone().unwrap_or_default())],
        };
        found.push((id, differs));
    }
    Ok(found)
}

/// Returns the errors that belong to no recorded step. The caller reports missing steps as not reached.
fn check_step_count(run: usize, recorded: usize, stopped_by: Option<&str>) -> Result<(), String> {
    match stopped_by {
        Some(error) if run >= recorded => Err(format!("after its last step: {error}")),
        None if run > recorded => Err(format!("{run} steps, of which {recorded} are recorded")),
        _ => Ok(()),
    }
}

fn judge(name: &str, found: Result<StepDifferences, String>, expected: &BTreeMap<String, String>, report: &mut Report) {
    let steps = match found {
        Ok(steps) => steps,
        Err(error) => return report.wrong.push(format!("{name}: {error}")),
    };
    for (id, differs) in &steps {
        let key = format!("{name}/{id}");
        match (differs.is_empty(), expected.contains_key(&key)) {
            (true, false) => report.same += 1,
            (false, true) => report.expected += 1,
            (true, true) => report.wrong.push(format!("no longer differs, remove it from the list: {key}")),
            (false, false) => report.wrong.push(format!("different {key}\n  {}", differs.join("\n  "))),
        }
    }
    for key in expected.keys().filter(|key| key.split('/').next() == Some(name)) {
        if !steps.iter().any(|(id, _)| *key == format!("{name}/{id}")) {
            report.wrong.push(format!("listed, but there is no such step: {key}"));
        }
    }
}
