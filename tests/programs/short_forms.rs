//! Short forms of the tests in `.ci/run`, with the built programs, real sockets and real disks. Tests that need a
//! missing program are skipped with a message.

use crate::programs;
use std::path::PathBuf;

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime")
}

#[test]
fn acknowledged_writes_survive_kills() {
    let outcome = runtime().block_on(e2e::crash::run(&programs().join("etcd"), 4, 1, 23_100));
    println!("{}", outcome.expect("every promise is kept"));
}

#[test]
fn bad_input_is_refused_and_loses_nothing() {
    let outcome = runtime().block_on(e2e::hostile::run(&programs().join("etcd"), 12, 23_200));
    assert!(outcome.expect("every case passes") >= 12);
}

#[test]
fn recorded_command_lines_replay() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let [etcd, etcdctl, etcdutl] = ["etcd", "etcdctl", "etcdutl"].map(|name| programs().join(name));
    let programs = testkit::transcripts::Programs { etcd, etcdctl, etcdutl };
    let report = testkit::transcripts::replay(&folder, testkit::transcripts::Suite::V3, &programs, 23_400, &[])
        .expect("the scenarios can be read");
    assert!(report.wrong.is_empty(), "{}", report.wrong.join("\n"));
    assert!(report.same > 700, "only {} steps were compared", report.same);
}
