//! Sends random calls to our server and to etcd. `QUORATE_ETCD_3_5`, `QUORATE_ETCD_3_6` and `QUORATE_ETCD_3_7` are the
//! paths of its programs; missing ones are skipped. `QUORATE_GATEWAY_CALLS` is the number of calls for each.

use super::*;
use std::path::Path;
use testkit::gateway::differential;
use testkit::ports::free_ports;

#[test]
fn random_calls_get_the_same_responses_as_from_etcd_3_5() {
    compare_with("3.5");
}

#[test]
fn random_calls_get_the_same_responses_as_from_etcd_3_6() {
    compare_with("3.6");
}

#[test]
fn random_calls_get_the_same_responses_as_from_etcd_3_7() {
    compare_with("3.7");
}

fn compare_with(minor: &str) {
    let variable = format!("QUORATE_ETCD_{}", minor.replace('.', "_"));
    match std::env::var_os(&variable) {
        Some(binary) => beside(Path::new(&binary), minor),
        None => testkit::skip(&format!("random gateway calls, because {variable} does not name an etcd {minor}")),
    }
}

fn beside(binary: &Path, minor: &str) {
    let count = std::env::var("QUORATE_GATEWAY_CALLS").ok().and_then(|count| count.parse().ok()).unwrap_or(1800);
    for seed in 1..=3 {
        let ours = server(&["--compat-version", minor]);
        let reference = TempServer::start(binary, free_ports(2), &[]).expect("the reference starts");
        let report = differential::run(&ours.address, &reference.address, seed, count / 3).expect("both answer");
        println!("etcd {minor}, seed {seed}: {:?} {:?}", report.judged, report.statuses);
        assert!(report.wrong.is_empty(), "etcd {minor}, seed {seed}:\n{}", report.wrong.join("\n"));
        for status in [200, 400] {
            let calls = report.statuses.get(&status).copied().unwrap_or(0);
            assert!(calls > count / 60, "only {calls} calls with status {status}");
        }
        assert!(report.judged[&differential::Comparison::Same] > count / 30, "{:?}", report.judged);
    }
}
