//! How many writes a second three members could take with any number of cores: the busiest thread sets the limit. Has no
//! figures for etcd, whose threads have no fixed jobs.

use crate::BoxError;
use crate::cluster::Cluster;
use crate::load::{self, Load};
use crate::table::Figures;
use crate::usage::thread_times;
use std::collections::BTreeMap;
use std::time::Duration;

/// How the names of threads begin, and the figures of the busiest such thread in the leader and in the followers.
pub type Stage = (&'static str, [&'static str; 2]);

/// These have one thread each.
pub const SERIAL_STAGES: [Stage; 4] = [
    ("applier", ["leader: applier us/put", "follower: applier us/put"]),
    ("log", ["leader: log us/put", "follower: log us/put"]),
    ("peers", ["leader: peers us/put", "follower: peers us/put"]),
    ("committer", ["leader: committer us/put", "follower: committer us/put"]),
];
/// A limit only if the load has few connections, since each connection stays on one thread.
pub const CLIENT_STAGE: Stage = ("client-", ["leader: client thread us/put", "follower: client thread us/put"]);
const CEILINGS: [&str; 2] = ["leader: ceiling, puts/s", "follower: ceiling, puts/s"];

type ThreadTimes = BTreeMap<String, Duration>;

pub async fn run(cluster: Cluster, load: Load) -> Result<Figures, BoxError> {
    let connections = load::connect(cluster.url(), load.connections).await?;
    let puts = async { Ok(load::run(&connections, load).await?.require_success()?.requests as f64) };
    measure(&cluster.pids(), &SERIAL_STAGES, puts).await
}

/// The leader's process comes first in `pids`. `writes` keeps the cluster busy, and returns how many writes it has made.
pub async fn measure(
    pids: &[u32],
    stages: &[Stage],
    writes: impl Future<Output = Result<f64, BoxError>>,
) -> Result<Figures, BoxError> {
    let times = || pids.iter().map(|pid| thread_times(*pid)).collect::<Result<Vec<_>, _>>();
    let before = times()?;
    let writes = writes.await?;
    let spans: Vec<(ThreadTimes, ThreadTimes)> = before.into_iter().zip(times()?).collect();
    let (leader, followers) = spans.split_at(1);
    let mut figures = Vec::new();
    for (role, spans) in [leader, followers].into_iter().enumerate() {
        let stage = |(prefix, names): &Stage| Some((names[role], busiest(spans, prefix)?.as_secs_f64() * 1e6 / writes));
        let stages: Figures = stages.iter().filter_map(stage).collect();
        let slowest = stages.iter().map(|(_, micros)| *micros).reduce(f64::max);
        figures.extend(stages.into_iter().chain(slowest.map(|micros| (CEILINGS[role], 1e6 / micros))));
    }
    Ok(figures)
}

/// The longest time that one thread with this prefix has run. A span has a member's times before and after.
fn busiest(spans: &[(ThreadTimes, ThreadTimes)], prefix: &str) -> Option<Duration> {
    let threads = spans.iter().flat_map(|(before, after)| after.iter().map(move |thread| (before, thread)));
    threads
        .filter(|(_, (name, _))| name.starts_with(prefix))
        .map(|(before, (name, time))| time.saturating_sub(before.get(name).copied().unwrap_or_default()))
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_thread_of_any_member_counts_and_not_the_sum() {
        let times = |seconds: [u64; 3]| {
            let names = ["client-0", "client-1", "log"].map(String::from);
            names.into_iter().zip(seconds.map(Duration::from_secs)).collect()
        };
        let spans = [(times([9, 1, 0]), times([11, 4, 20])), (times([0, 0, 0]), times([5, 1, 0]))];
        assert_eq!(busiest(&spans[..1], "client-"), Some(Duration::from_secs(3)));
        assert_eq!(busiest(&spans, "client-"), Some(Duration::from_secs(5)));
        assert_eq!(busiest(&spans, "applier"), None);
    }
}
