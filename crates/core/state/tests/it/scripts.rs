//! The behaviour of the state machine as text. Every command runs on two states, one with a waiting client and one
//! without, and the results must be equal.

use crate::common::script::Session;

fn run(name: &str) {
    let mut session = Session::new();
    let path = format!("{}/tests/scripts/{name}", env!("CARGO_MANIFEST_DIR"));
    testkit::datadriven::run(path, |case| session.execute(case));
}

#[test]
fn kv() {
    run("kv.txt");
}

#[test]
fn txn() {
    run("txn.txt");
}

#[test]
fn lease() {
    run("lease.txt");
}

#[test]
fn alarm() {
    run("alarm.txt");
}

#[test]
fn auth() {
    run("auth.txt");
}

#[test]
fn members() {
    run("members.txt");
}

#[test]
fn releases() {
    run("releases.txt");
}

#[test]
fn limits() {
    run("limits.txt");
}
