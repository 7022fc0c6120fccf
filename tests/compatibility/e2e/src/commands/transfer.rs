//! See [`e2e::cluster::transfer`], whose limits are the same for all sizes.

use super::arguments::{Arguments, count, port, suite};
use e2e::BoxError;
use e2e::cluster::bounded;
use e2e::cluster::transfer::{self, Memory, RANGE_KIB, RECEIVER_KIB, SENDER_KIB};
use std::time::Duration;

/// The time limit: a constant part, and a part per MiB.
const RUN_SECS: u64 = 300;
const SECS_PER_MIB: u64 = 1;
/// With a smaller database, the test would not notice that a member reads the whole into memory.
const MIB_MIN: u64 = 256;

pub fn command() -> clap::Command {
    suite("transfer", "Sends a large database to a new member and to a client; the members' memory must stay bounded")
        .args([count("mib", "256", "The size of the database, at least 256"), port("22800")])
        .after_help("Needs setpriv, and space for three times the database in the directory for temporary files.")
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let mib = arguments.value::<u64>("mib")?.max(MIB_MIN);
    let limit = Duration::from_secs(RUN_SECS + SECS_PER_MIB * mib);
    let done = bounded(limit, transfer::run(&arguments.ours()?, mib, arguments.value("port")?)).await?;
    println!(
        "a database of {} MiB reached a new member, a voter after {:.1} s",
        done.bytes >> 20,
        done.took.as_secs_f64()
    );
    let judge = |end: &str, memory: Memory, bound: u64| {
        let Memory { idle, peak } = memory;
        let (idle, peak, above, bound) = (idle / 1024, peak / 1024, memory.above() / 1024, bound / 1024);
        println!(
            "{end}: {peak} MiB at most, {above} MiB above the {idle} MiB of an idle member; the limit is {bound} MiB"
        );
        usize::from(above > bound)
    };
    let ends = judge("sender", done.sender, SENDER_KIB) + judge("receiver", done.receiver, RECEIVER_KIB);
    Ok(ends + judge("a range of 256 MiB", done.range, RANGE_KIB))
}
