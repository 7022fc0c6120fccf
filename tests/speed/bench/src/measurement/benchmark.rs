//! Loads of etcd's own program `benchmark`, whose clients batch less than those of this crate.

use super::cpu_us_per_op;
use crate::BoxError;
use crate::cluster::{Cluster, Setup, Target, Transport};
use crate::grpc::Connection;
use crate::table::Figures;
use proto::etcdserverpb::PutRequest;
use std::process::Command;
use std::time::Duration;

/// `benchmark watch` has 10 streams of 100 watches.
const WATCHES: u64 = 1000;
/// The key that ranges read.
const KEY: &str = "key";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Of 256 bytes, to 10,000 keys.
    Put,
    /// A linearizable read of one key.
    Range,
    /// A serializable one. No other member takes part, so it shows what the way to the client alone costs.
    LocalRange,
    /// A put that all watches receive.
    Watch,
}

/// The members that get the calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoints {
    All,
    Leader,
    Follower,
}

#[derive(Clone, Copy, Debug)]
pub struct Benchmark {
    pub members: u16,
    /// See [`Setup::round_trip`].
    pub round_trip: Option<Duration>,
    pub endpoints: Endpoints,
    pub call: Call,
    /// Ten of them share a connection to each endpoint.
    pub clients: u64,
    pub calls: u64,
    /// 0 means no limit.
    pub calls_per_sec: u64,
}

impl Benchmark {
    pub async fn run(self, target: &Target, transport: Transport, port: u16) -> Result<Figures, BoxError> {
        let setup = Setup { round_trip: self.round_trip, ..Setup::new(self.members, transport) };
        let cluster = Cluster::start_with(target, setup, port).await?;
        if matches!(self.call, Call::Range | Call::LocalRange) {
            let (connection, value) = (Connection::open(cluster.url()).await?, vec![b'v'; 256].into());
            let put = PutRequest { key: KEY.into(), value, ..PutRequest::default() };
            connection.call(&connection.route("/etcdserverpb.KV/Put")?, &put).await?;
        }
        let (before, syncs) = (cluster.usage()?, cluster.log_syncs().await?);
        let report = self.report(&cluster)?;
        let (after, syncs) = (cluster.usage()?, cluster.log_syncs().await? - syncs);
        let operations = (self.calls * if self.call == Call::Watch { WATCHES } else { 1 }) as f64;
        let mut figures = vec![
            ("operations/s", number_after(&report, "Requests/sec:")?),
            ("server CPU us/op", cpu_us_per_op(before, after, operations)),
            ("log syncs/1000 ops", syncs as f64 / operations * 1000.0),
        ];
        // For watches, the program reports the time of a loop of its own, in which no server takes part.
        if self.call != Call::Watch {
            let micros = |label: &str| number_after(&report, label).map(|secs| secs * 1e6);
            figures.extend([("p50 us", micros("50% in")?), ("p99 us", micros("99% in")?)]);
        }
        if let Some(round_trip) = self.round_trip {
            let limit = self.limit(cluster.log_sync_time().await?, crate::link::measure(round_trip)?);
            figures.push(("physical limit us", limit.as_secs_f64() * 1e6));
        }
        Ok(figures)
    }

    /// The least time of a call. The leader syncs while its followers do. A follower that asks it for a read index
    /// makes a quorum with it.
    fn limit(self, sync: Duration, round_trip: Duration) -> Duration {
        match (self.call, self.endpoints) {
            (Call::Range, _) => round_trip,
            (_, Endpoints::Follower) => 2 * round_trip + sync,
            _ => round_trip + sync,
        }
    }

    fn words(self, cluster: &Cluster) -> String {
        let Benchmark { clients, calls, calls_per_sec: rate, .. } = self;
        let mut urls = cluster.urls();
        match self.endpoints {
            Endpoints::All => {}
            Endpoints::Leader => urls.retain(|url| url == cluster.url()),
            Endpoints::Follower => urls = urls.into_iter().filter(|url| url != cluster.url()).take(1).collect(),
        }
        let call = match self.call {
            Call::Put => {
                format!("put --total={calls} --rate={rate} --val-size=256 --key-space-size=10000 --sequential-keys")
            }
            Call::Range => format!("range --total={calls} --rate={rate} {KEY}"),
            Call::LocalRange => format!("range --consistency=s --total={calls} --rate={rate} {KEY}"),
            Call::Watch => format!("watch --put-total={calls} --put-rate={rate}"),
        };
        format!("{call} --precise --endpoints={} --clients={clients} --conns={}", urls.join(","), clients.div_ceil(10))
    }

    /// Runs the program, and returns its last summary.
    fn report(self, cluster: &Cluster) -> Result<String, BoxError> {
        let mut command = Command::new("benchmark");
        command.args(self.words(cluster).split(' '));
        if let Some(files) = cluster.client_files() {
            command.arg("--cacert").arg(files.ca).arg("--cert").arg(files.cert).arg("--key").arg(files.key);
        }
        let output = command.output();
        let output = output.map_err(|error| format!("benchmark: {error}; `tests/install benchmark` builds it"))?;
        let text = String::from_utf8_lossy(&output.stdout);
        match text.rsplit_once("Summary:") {
            Some((_, summary)) if output.status.success() && !text.contains("Error distribution") => {
                Ok(summary.to_owned())
            }
            _ => Err(format!("benchmark has failed: {text}{}", String::from_utf8_lossy(&output.stderr)).into()),
        }
    }
}

fn number_after(report: &str, label: &str) -> Result<f64, BoxError> {
    let word = report.split_once(label).and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(word.ok_or_else(|| format!("benchmark has not reported {label:?}: {report}"))?.parse()?)
}
