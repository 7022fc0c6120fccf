//! `check perf`

use std::time::Duration;

use cli::exit::{ERROR, Exit};
use cli::{Invocation, print};

use super::load::{self, Load, WriteRate};
use super::progress_bar::Bar;
use super::report::Report;
use super::{DURATION, PREFIX, cleanup, workload};
use crate::context;

/// For each workload, the writes per second and the number of clients.
const WORKLOADS: [(u64, usize); 4] = [(150, 50), (1000, 200), (8000, 500), (15_000, 1000)];
/// The minimum ratio between the reached and the requested rate.
const SHARE_MIN: f64 = 0.9;
const SLOWEST_MAX: f64 = 0.5;
const DEVIATION_MAX: f64 = 0.1;
const KEY_BYTES: usize = 256;

pub fn run(invocation: &Invocation) -> Result<(), Exit> {
    let (rate, clients) = WORKLOADS[workload(invocation)?];
    let prefix = invocation.flags.get(PREFIX).to_owned();
    let duration = Some(invocation.flags.get(DURATION)).filter(|duration| !duration.is_zero());
    let duration = duration.ok_or_else(|| Exit::bad_args("--duration must be above zero"))?;
    context::run_with_login(invocation, async |ctx| {
        cleanup::ensure_no_keys(ctx, &prefix).await?;
        let bar = Bar::new(duration.as_secs());
        let load = Load {
            clients,
            prefix: prefix.clone(),
            key_bytes: KEY_BYTES,
            writes: u64::MAX,
            pace: Some(WriteRate { rate, duration }),
        };
        let report = load::run(ctx, load, bar, |_, elapsed| elapsed.as_secs()).await;
        // Delete the keys even if the load has failed.
        cleanup::delete_keys(ctx, invocation, &prefix).await?;
        let (verdict, good) = judge(&report?, rate, duration);
        print(&verdict)?;
        if good { Ok(()) } else { Err(Exit::silent(ERROR)) }
    })
}

/// Returns the result as text, and whether the cluster has passed.
fn judge(report: &Report, rate: u64, duration: Duration) -> (String, bool) {
    let failures = report.failures();
    let mut good = failures.is_empty();
    let mut text = failures;
    let mut line = |fits: bool, pass: String, fail: String| {
        good &= fits;
        text.push_str(if fits { &pass } else { &fail });
        text.push('\n');
    };
    // The load may end early, after its last write, or late, because of slow requests.
    let reached = report.writes() as f64 / report.elapsed.max(duration).as_secs_f64();
    let shown = reached as u64 + 1;
    line(
        reached / rate as f64 > SHARE_MIN,
        format!("PASS: Throughput is {shown} writes/s"),
        format!("FAIL: Throughput too low: {shown} writes/s"),
    );
    let (slowest, deviation) = (report.slowest(), report.deviation());
    line(
        slowest <= SLOWEST_MAX,
        format!("PASS: Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    line(
        deviation <= DEVIATION_MAX,
        format!("PASS: Stddev is {deviation:.6}s"),
        format!("Stddev too high: {deviation:.6}s"),
    );
    text.push_str(if good { "PASS\n" } else { "FAIL\n" });
    (text, good)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(writes: u64, slowest: Duration) -> Report {
        let mut report = Report::default();
        report.elapsed = Duration::from_secs(10);
        (0..writes).for_each(|_| report.add(Duration::from_millis(1), None));
        report.add(slowest, None);
        report
    }

    #[test]
    fn verdicts() {
        let second = Duration::from_secs(10);
        let (text, good) = judge(&report(1498, Duration::from_millis(1)), 150, second);
        let passed =
            "PASS: Throughput is 150 writes/s\nPASS: Slowest request took 0.001000s\nPASS: Stddev is 0.000000s\nPASS\n";
        assert_eq!((text.as_str(), good), (passed, true));
        let (text, good) = judge(&report(9, Duration::from_secs(1)), 150, second);
        let failed = "FAIL: Throughput too low: 2 writes/s\nSlowest request took too long: 1.000000s\nStddev too high: \
                      0.299700s\nFAIL\n";
        assert_eq!((text.as_str(), good), (failed, false));
        let mut broken = report(1498, Duration::from_millis(1));
        broken.add(Duration::ZERO, Some("etcdserver: too many requests".into()));
        let (text, good) = judge(&broken, 150, second);
        assert!(
            !good && text.starts_with("FAIL: too many errors\nFAIL: ERROR(etcdserver: too many requests) -> 1\nPASS: ")
        );
        assert!(text.ends_with("\nFAIL\n"));
    }
}
