//! Runs the test scripts of etcd-io/raft, which are not part of this repository.
//!
//! `QUORATE_RAFT_SCRIPTS` names the folder of the Go module: the `Dir` that `go mod download -json go.etcd.io/raft/v3`
//! prints in `tests/support/references/3.7`. All output is compared, except lines that begin with a log level, because log
//! texts differ.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::harness::{Cluster, parse};
use proto::raftpb::ConfState;
use raft::confchange::{Changer, restore};
use raft::quorum::{JointConfig, MajorityConfig};
use raft::tracker::Inflights;
use testkit::datadriven::{self, Case};

/// The scripts in a folder of the module. Their number is checked, so that none is left out unnoticed.
fn scripts(folder: &str, count: usize) -> Vec<PathBuf> {
    let Some(module) = std::env::var_os("QUORATE_RAFT_SCRIPTS") else {
        testkit::skip(&format!("the {count} scripts of etcd-io/raft in {folder} need QUORATE_RAFT_SCRIPTS"));
        return Vec::new();
    };
    let dir = PathBuf::from(module).join(folder);
    assert!(dir.is_dir(), "QUORATE_RAFT_SCRIPTS must name the module go.etcd.io/raft/v3: no {}", dir.display());
    let scripts = datadriven::scripts(dir);
    assert_eq!(scripts.len(), count, "scripts in {folder}");
    scripts
}

/// Removes log lines. If nothing else was printed, the expected output is empty.
fn without_log_lines(expected: &str) -> String {
    const LEVELS: [&str; 6] = ["DEBUG ", "INFO ", "WARN ", "ERROR ", "FATAL ", "PANIC "];
    let is_log = |line: &str| LEVELS.iter().any(|level| line.trim_start().starts_with(level));
    let kept: String = expected.lines().filter(|line| !is_log(line)).map(|line| format!("{line}\n")).collect();
    if kept.is_empty() { "ok\n".into() } else { kept }
}

#[test]
fn interaction_scripts_of_etcd() {
    for path in scripts("testdata", 28) {
        let mut cluster = Cluster::default();
        datadriven::check(path, without_log_lines, |case| cluster.run(case));
    }
}

#[test]
fn confchange_scripts_of_etcd() {
    for path in scripts("confchange/testdata", 9) {
        let inflights = Inflights::new(10, u64::MAX);
        let (mut config, mut progress) = restore(&ConfState::default(), 0, &inflights).expect("an empty conf state");
        let mut last_index = 0;
        datadriven::check(path, str::to_string, |case| {
            let changer = Changer { config: &config, progress: &progress, last_index, inflights: &inflights };
            last_index += 1;
            let changes = parse::conf_changes(&case.input).expect("conf changes");
            let changed = match case.command.as_str() {
                "simple" => changer.simple(&changes),
                "enter-joint" => changer.enter_joint(case.parsed("autoleave").unwrap_or(false), &changes),
                "leave-joint" => changer.leave_joint(),
                other => panic!("unknown command {other}"),
            };
            match changed {
                Err(error) => error.to_string(),
                Ok(changed) => {
                    (config, progress) = changed;
                    let members = progress.iter().map(|(id, progress)| format!("{id}: {progress}\n"));
                    format!("{config}\n{}", members.collect::<String>())
                }
            }
        });
    }
}

#[test]
fn quorum_scripts_of_etcd() {
    for path in scripts("quorum/testdata", 4) {
        datadriven::check(path, str::to_string, |case| match case.command.as_str() {
            "committed" => committed(case),
            "vote" => vote(case),
            other => panic!("unknown command {other}"),
        });
    }
}

/// The voters of the case, and whether it uses a joint configuration.
fn voters(case: &Case) -> (JointConfig, Vec<u64>, bool) {
    let first: Vec<u64> = case.parsed_list("cfg");
    let second: Vec<u64> = if case.value_is("cfgj", "zero") { Vec::new() } else { case.parsed_list("cfgj") };
    let config = JointConfig { incoming: first.iter().copied().collect(), outgoing: second.iter().copied().collect() };
    let mut order = Vec::new();
    for id in first.into_iter().chain(second) {
        if !order.contains(&id) {
            order.push(id);
        }
    }
    (config, order, case.arg("cfgj").is_some())
}

/// The value for each voter, in the order of the configuration; `_` means none.
fn values_by_voter<T>(case: &Case, key: &str, order: &[u64], parse: impl Fn(&str) -> T) -> BTreeMap<u64, T> {
    let values = case.arg(key).map(|arg| arg.values.clone()).unwrap_or_default();
    assert_eq!(values.len(), order.len(), "line {}", case.line);
    let known = order.iter().zip(&values).filter(|(_, value)| *value != "_");
    known.map(|(&id, value)| (id, parse(value))).collect()
}

trait CaseExt {
    fn value_is(&self, key: &str, value: &str) -> bool;
}

impl CaseExt for Case {
    fn value_is(&self, key: &str, value: &str) -> bool {
        self.arg(key).is_some_and(|arg| arg.values == [value])
    }
}

fn committed(case: &Case) -> String {
    let (config, order, joint) = voters(case);
    let indexes = values_by_voter(case, "idx", &order, |value| value.parse::<u64>().expect("an index"));
    let acked = |id| indexes.get(&id).copied();
    let index = config.committed_index(acked);
    let swapped = JointConfig { incoming: config.outgoing.clone(), outgoing: config.incoming.clone() };
    assert_eq!(swapped.committed_index(acked), index, "the result depends on the order of the sets");
    if !joint {
        let majority = &config.incoming;
        let twice = JointConfig { incoming: majority.clone(), outgoing: majority.clone() };
        assert_eq!(majority.committed_index(acked), index, "joined with the empty set");
        assert_eq!(twice.committed_index(acked), index, "joined with itself");
        assert_eq!(by_definition(majority, acked), index, "by definition");
    }
    let index = if index == u64::MAX { "∞".to_string() } else { index.to_string() };
    format!("{}{index}", config.describe(acked))
}

/// The largest index acknowledged by more than half, determined by trying each one.
fn by_definition(config: &MajorityConfig, acked: impl Fn(u64) -> Option<u64>) -> u64 {
    if config.is_empty() {
        return u64::MAX;
    }
    let acked = |id| acked(id).unwrap_or(0);
    let quorum = |index| config.iter().filter(|&id| acked(id) >= index).count() > config.len() / 2;
    config.iter().map(acked).filter(|&index| quorum(index)).max().unwrap_or(0)
}

fn vote(case: &Case) -> String {
    let (config, order, _) = voters(case);
    let votes = values_by_voter(case, "votes", &order, |value| value == "y");
    let result = config.vote_result(&votes);
    let swapped = JointConfig { incoming: config.outgoing.clone(), outgoing: config.incoming.clone() };
    assert_eq!(swapped.vote_result(&votes), result, "the result depends on the order of the sets");
    result.to_string()
}
