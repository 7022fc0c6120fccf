//! How many puts a second three members could take with any number of cores: the busiest of the stages that have one
//! thread each sets the limit.

use crate::BoxError;
use crate::cluster::Cluster;
use crate::load::{self, Load};
use crate::table::Figures;
use crate::usage::thread_times;

/// The names of the threads, with their figures for a leader and a follower.
const STAGES: [(&str, [&str; 2]); 4] = [
    ("applier", ["leader: applier us/put", "follower: applier us/put"]),
    ("log", ["leader: log us/put", "follower: log us/put"]),
    ("peers", ["leader: peers us/put", "follower: peers us/put"]),
    ("committer", ["leader: committer us/put", "follower: committer us/put"]),
];
const CEILINGS: [&str; 2] = ["leader: ceiling, puts/s", "follower: ceiling, puts/s"];

/// Has no figures for etcd, whose threads have no fixed jobs.
pub async fn run(cluster: Cluster, load: Load) -> Result<Figures, BoxError> {
    let (connections, mut members) = (load::connect(cluster.url(), load.connections).await?, cluster.pids());
    members.sort_by_key(|(url, _)| url != cluster.url());
    let times = || members.iter().map(|(_, pid)| thread_times(*pid)).collect::<Result<Vec<_>, _>>();
    let before = times()?;
    let puts = load::run(&connections, load).await?.require_success()?.requests as f64;
    let (after, mut figures) = (times()?, Vec::new());
    for (role, ceiling) in CEILINGS.into_iter().enumerate() {
        let stage = |(thread, names): &(&str, [&'static str; 2])| {
            let took = *after[role].get(*thread)? - *before[role].get(*thread)?;
            Some((names[role], took.as_secs_f64() * 1e6 / puts))
        };
        let stages: Figures = STAGES.iter().filter_map(stage).collect();
        let slowest = stages.iter().map(|(_, micros)| *micros).reduce(f64::max);
        figures.extend(stages.into_iter().chain(slowest.map(|micros| (ceiling, 1e6 / micros))));
    }
    Ok(figures)
}
