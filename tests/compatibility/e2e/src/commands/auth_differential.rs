//! See [`e2e::differential::run_auth`].

use super::arguments::{Arguments, count, port, reference, seeds, suite};
use super::differential::{COUNT_HELP, compare};
use e2e::BoxError;

pub fn command() -> clap::Command {
    suite("auth-differential", "Like differential, with random users, roles and permissions")
        .arg(reference("Any releases, at least one").required(true))
        .args([count("count", "5000", COUNT_HELP), seeds(), port("22500")])
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    compare(arguments, flags, e2e::differential::run_auth).await
}

fn flags(minor: Option<&str>) -> Vec<&'static str> {
    let mut flags = vec!["--bcrypt-cost=4"];
    // etcd 3.5 looks up users in its buffer of uncommitted writes, and reads one slot beyond its end
    // (`bucketBuffer.Range`; 3.6 checks the index). So it may find an older record of a user, depending on when its timer
    // has committed. If it commits each write, that slot can only hold the newest record.
    flags.extend((minor == Some("3.5")).then_some("--backend-batch-limit=1"));
    flags
}
