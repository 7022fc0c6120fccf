//! `transfer --binary BINARY [--mib N] [--port N]`: sends a database of N MiB to a new member, then much of it to a
//! client in one response, and prints the additional memory of the members. Fails if it exceeds the limits of
//! [`e2e::cluster::transfer`], which are the same for all sizes. The directory for temporary files needs space for
//! three times the database.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::cluster::transfer::{self, Memory, RANGE_KIB, RECEIVER_KIB, SENDER_KIB};
use e2e::cluster::{bounded, conclude};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// The time limit: a constant part, and a part per MiB.
const RUN_SECS: u64 = 300;
const SECS_PER_MIB: u64 = 1;
/// With a smaller database, the test would not notice that a member reads the whole into memory.
const MIB_MIN: u64 = 256;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["binary", "mib", "port"])?;
    let mib = arguments.or("mib", MIB_MIN)?.max(MIB_MIN);
    let limit = Duration::from_secs(RUN_SECS + SECS_PER_MIB * mib);
    Ok(conclude("transfer", bounded(limit, run(&arguments, mib)).await))
}

async fn run(arguments: &Arguments, mib: u64) -> Result<usize, BoxError> {
    let binary = Path::new(arguments.required("binary")?);
    let done = transfer::run(binary, mib, arguments.or("port", 22_800)?).await?;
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
