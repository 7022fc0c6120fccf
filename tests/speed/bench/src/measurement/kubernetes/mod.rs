//! The requests of Kubernetes' API servers for a cluster of many nodes: renewed node leases, changed pods, events and
//! watches; then the start of another API server, which reads everything. [`sustained`] has much larger and longer loads.

mod api_server;
mod objects;
pub mod sustained;

use self::api_server::ApiServer;
use self::objects::{Kind, Objects};
use super::{MIB, ceiling};
use crate::BoxError;
use crate::cluster::{Cluster, Setup};
use crate::load::LATENCY_US_MAX;
use crate::table::Figures;
use hdrhistogram::Histogram;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// API servers of a cluster that tolerates a failure.
const API_SERVERS: usize = 3;
/// Each node renews its lease at this interval, as kubelets do.
const RENEWAL_INTERVAL_SECS: f64 = 10.0;
/// Changes of pods per second.
const POD_UPDATES_PER_SEC: f64 = 200.0;
/// For each change of a pod, as `tests/compatibility/kubernetes/measure` counts them in a rollout. Lists come from the API server's cache.
const GETS_PER_UPDATE: f64 = 0.43;
const EVENTS_PER_UPDATE: f64 = 0.43;
/// The time that caches and the allocator get after the objects are written.
const PAUSE: Duration = Duration::from_secs(2);
/// Concurrent changes of pods that keep a cluster busy.
const SATURATING_WRITERS: u64 = 300;

#[derive(Clone, Copy, Debug)]
pub struct Kubernetes {
    pub setup: Setup,
    pub nodes: u64,
    pub pods: u64,
    pub time: Duration,
}

struct ControlPlane {
    objects: Arc<Objects>,
    api_servers: Vec<Arc<ApiServer>>,
    /// Each returns the delays of its events, in microseconds.
    watches: JoinSet<Result<Histogram<u64>, BoxError>>,
}

/// The requests of the API servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    /// Renews a node's lease object.
    Renew,
    UpdatePod,
    GetPod,
    CreateEvent,
}

impl Kubernetes {
    pub async fn run(self, cluster: Cluster) -> Result<Figures, BoxError> {
        let ControlPlane { objects, api_servers, mut watches } = self.start(&cluster).await?;
        cluster.reset_peak()?;
        let (before, start) = (cluster.usage()?, Instant::now());
        let (renewals, updates, gets, events) = tokio::try_join!(
            self.send(&api_servers, Work::Renew, self.nodes as f64 / RENEWAL_INTERVAL_SECS),
            self.send(&api_servers, Work::UpdatePod, POD_UPDATES_PER_SEC),
            self.send(&api_servers, Work::GetPod, GETS_PER_UPDATE * POD_UPDATES_PER_SEC),
            self.send(&api_servers, Work::CreateEvent, EVENTS_PER_UPDATE * POD_UPDATES_PER_SEC),
        )?;
        let (after, took) = (cluster.usage()?, start.elapsed());
        let mut delays = histogram()?;
        while let Some(watch) = watches.join_next().await {
            delays.add(&watch??)?;
        }
        let another = ApiServer::connect(&cluster.urls(), API_SERVERS, objects).await?;
        let (began, start) = (cluster.usage()?, Instant::now());
        another.fill_caches(false).await?;
        let (pages_secs, middle, start_streamed) = (start.elapsed().as_secs_f64(), cluster.usage()?, Instant::now());
        // Servers before 3.7 have no such streams.
        let has_streams = another.fill_caches(true).await.inspect_err(|why| eprintln!("no streams: {why}")).is_ok();
        let (stream_secs, end) = (start_streamed.elapsed().as_secs_f64(), cluster.usage()?);
        let streamed = |value: f64| if has_streams { value } else { f64::NAN };
        let p99 = |latency_us: &Histogram<u64>| latency_us.value_at_quantile(0.99) as f64;
        Ok(vec![
            ("% of a core", (after.cpu - before.cpu).as_secs_f64() / took.as_secs_f64() * 100.0),
            ("resident MiB", after.resident_bytes as f64 / MIB),
            ("without mapped files MiB", after.anonymous_bytes as f64 / MIB),
            ("peak MiB", after.peak_bytes as f64 / MIB),
            ("renewal p99 us", p99(&renewals)),
            ("pod update p99 us", p99(&updates)),
            ("get p99 us", p99(&gets)),
            ("new event p99 us", p99(&events)),
            ("watch event p99 us", p99(&delays)),
            ("caches by pages s", pages_secs),
            ("caches by pages CPU s", (middle.cpu - began.cpu).as_secs_f64()),
            ("caches by stream s", streamed(stream_secs)),
            ("caches by stream CPU s", streamed((end.cpu - middle.cpu).as_secs_f64())),
            ("peak MiB at the end", end.peak_bytes as f64 / MIB),
        ])
    }

    /// Changes pods as quickly as the cluster allows, and reports what that costs each of its threads.
    pub async fn ceiling(self, cluster: Cluster) -> Result<Figures, BoxError> {
        let ControlPlane { api_servers, mut watches, .. } = self.start(&cluster).await?;
        let updates = async {
            let (end, mut writers) = (Instant::now() + self.time, JoinSet::new());
            for (first, api_server) in (0..SATURATING_WRITERS).zip(api_servers.iter().cycle().cloned()) {
                writers.spawn(async move {
                    let mut count = 0;
                    while Instant::now() < end {
                        api_server.send(Work::UpdatePod, first + count * SATURATING_WRITERS).await?;
                        count += 1;
                    }
                    Ok::<u64, BoxError>(count)
                });
            }
            let updates = writers.join_all().await.into_iter().sum::<Result<u64, _>>()?;
            // The cost of events counts only if the watches have kept up.
            let mut events = 0;
            while let Some(delays) = watches.join_next().await {
                events += delays??.len();
            }
            if events != updates * API_SERVERS as u64 {
                return Err(format!("{API_SERVERS} watches have got {events} events for {updates} writes").into());
            }
            Ok(updates as f64)
        };
        let stages = [&ceiling::SERIAL_STAGES[..], &[ceiling::CLIENT_STAGE]].concat();
        ceiling::measure(&cluster.pids(), &stages, updates).await
    }

    /// Writes the objects and opens the watches, which end a [`PAUSE`] after the measurement.
    async fn start(&self, cluster: &Cluster) -> Result<ControlPlane, BoxError> {
        let objects = Arc::new(Objects::new(self.nodes, self.pods));
        let mut api_servers = Vec::new();
        for number in 0..API_SERVERS {
            api_servers.push(Arc::new(ApiServer::connect(&cluster.urls(), number, objects.clone()).await?));
        }
        api_servers[0].write_all().await?;
        crate::quiet_disk::wait_for_purge(&cluster.log_dirs()).await?;
        crate::quiet_disk::wait().await?;
        let mut watches = JoinSet::new();
        for api_server in &api_servers {
            for watch in api_server.open_watches().await? {
                watches.spawn(watch.record_delays(self.time + 2 * PAUSE));
            }
        }
        tokio::time::sleep(PAUSE).await;
        Ok(ControlPlane { objects, api_servers, watches })
    }

    /// Sends requests at a constant rate, in turn through all API servers. Returns their latency, from when they were due.
    async fn send(&self, api_servers: &[Arc<ApiServer>], work: Work, per_sec: f64) -> Result<Histogram<u64>, BoxError> {
        let (mut calls, began, mut latency_us) = (JoinSet::new(), Instant::now(), histogram()?);
        let count = (per_sec * self.time.as_secs_f64()) as u64;
        for number in 0..count {
            let due = began + Duration::from_secs_f64(number as f64 / per_sec);
            tokio::time::sleep_until(due.into()).await;
            let api_server = api_servers[number as usize % api_servers.len()].clone();
            calls.spawn(async move { api_server.send(work, number).await.map(|()| due.elapsed()) });
            while let Some(done) = calls.try_join_next() {
                record(&mut latency_us, done??)?;
            }
        }
        while let Some(done) = calls.join_next().await {
            record(&mut latency_us, done??)?;
        }
        Ok(latency_us)
    }
}

fn histogram() -> Result<Histogram<u64>, BoxError> {
    Ok(Histogram::new_with_max(LATENCY_US_MAX, 3)?)
}

fn record(latency_us: &mut Histogram<u64>, latency: Duration) -> Result<(), BoxError> {
    Ok(latency_us.record(u64::try_from(latency.as_micros())?.clamp(1, LATENCY_US_MAX))?)
}
