//! Starts the client threads, runs their tasks, and stops them.

use super::listen::{self, Assigned, ConnectionSettings, ListenerRoutes};
use super::status::MemberStatus;
use crate::clients::Routes;
use activity::usage::Accounting;
use activity::{Activity, Recorder};
use archive_driver::SharedArchiveState;
use config::Config;
use diagnosis_driver::Doctor;
use grpc::Services;
use member::context::MemberContext;
use member::handle::MemberHandle;
use member::monitor::v2_stats::V2Stats;
use member::replies::{ReplyBatch, deliver_batches};
use runtime::{failed, fatal};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use telemetry::metrics::Metrics;
use telemetry::traces::Tracer;
use tokio::sync::{mpsc, watch};
use watchers::feeds::FeedEnd;
use watchers::hub::WatchHub;
use watchers::key_watchers::KeyWatchers;
use web::gateway::Gateway;
use web::v2::V2;
use web::{Apis, DebugPages, HttpSd, LogLevelPage};

/// Blocking threads for reads that wait for the disk. The client threads divide them, and each gets two at least, so
/// that one long read doesn't hold up the others.
const READERS_MAX: usize = 32;

/// The client threads.
pub struct ClientThreads {
    threads: Vec<JoinHandle<()>>,
    connection_queues: Vec<mpsc::UnboundedSender<Assigned>>,
    stop: watch::Sender<bool>,
}

/// What the HTTP handlers of every thread need.
#[derive(Clone)]
pub struct HttpServices {
    pub metrics: Arc<Metrics>,
    pub config: Arc<Config>,
    pub activity: Arc<Activity>,
    pub accounting: Arc<Accounting>,
    /// Only if the member has an archive.
    pub archive: Option<Arc<SharedArchiveState>>,
    pub doctor: Arc<Doctor>,
    pub autopilot: Arc<autopilot_driver::AutopilotDriver>,
    /// Only if the v2 API is served.
    pub v2_stats: Option<Arc<V2Stats>>,
    /// The command line without secrets.
    pub args: Arc<[String]>,
    /// Only if the console is served.
    pub console: Option<Arc<console::Shared>>,
    /// Only if calls are traced.
    pub tracer: Option<Arc<Tracer>>,
}

/// The resources of one thread.
struct ThreadStart {
    handle: MemberHandle,
    batches: mpsc::UnboundedReceiver<ReplyBatch>,
    feed: FeedEnd,
    connections: mpsc::UnboundedReceiver<Assigned>,
    http: HttpServices,
    stop: watch::Receiver<bool>,
}

impl ClientThreads {
    /// Starts one thread for each pair of receivers.
    pub fn start(
        shared: &Arc<MemberContext>,
        receivers: Vec<(mpsc::UnboundedReceiver<ReplyBatch>, FeedEnd)>,
        http: &HttpServices,
    ) -> io::Result<ClientThreads> {
        let (stop, stopping) = watch::channel(false);
        let mut threads = ClientThreads { threads: Vec::new(), connection_queues: Vec::new(), stop };
        let readers = (READERS_MAX / receivers.len()).max(2);
        for (number, (batches, feed)) in receivers.into_iter().enumerate() {
            let progress_every = http.config.watch_progress_notify_interval;
            let watch_hub = WatchHub::new(shared.hubs(), progress_every, feed.route());
            let key_watchers = KeyWatchers::new(feed.route());
            let handle = MemberHandle::new(shared.clone(), number, watch_hub, key_watchers, stopping.clone());
            let (sender, connections) = mpsc::unbounded_channel();
            let start = ThreadStart { handle, batches, feed, connections, http: http.clone(), stop: stopping.clone() };
            threads.threads.push(runtime::spawn(&format!("client-{number}"), move || start.run(readers))?);
            threads.connection_queues.push(sender);
        }
        Ok(threads)
    }

    /// A handle for the thread of the peer protocol.
    pub fn for_peers(&self, shared: &Arc<MemberContext>) -> MemberHandle {
        let watch_hub = WatchHub::new(shared.hubs(), runtime::NEVER, Default::default());
        MemberHandle::new(shared.clone(), self.threads.len(), watch_hub, KeyWatchers::default(), self.stop.subscribe())
    }

    /// The queues to which connections are assigned.
    pub fn connection_queues(&self) -> Vec<mpsc::UnboundedSender<Assigned>> {
        self.connection_queues.clone()
    }

    /// True once the process is asked to end.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Asks all threads to end.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Waits until all threads have ended.
    pub fn join(self) -> io::Result<()> {
        let failed = |_| io::Error::other("a client thread has failed");
        self.threads.into_iter().try_for_each(|thread| thread.join().map_err(failed))
    }
}

impl ThreadStart {
    fn run(self, readers: usize) {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_all().max_blocking_threads(readers).thread_name("reader");
        let runtime = builder.on_thread_start(allocator::close_thread_cache).build();
        let runtime = runtime.unwrap_or_else(|failure| fatal("failed to start a client thread", &failure));
        runtime.block_on(self.serve());
        // No client waits any more for reads in progress.
        runtime.shutdown_background();
    }

    async fn serve(self) {
        let ThreadStart { handle, batches, feed, connections, http, stop } = self;
        http.metrics.runtimes.add_own();
        tokio::spawn(memory_budget::empty_thread_cache());
        let delivering = tokio::spawn(deliver_batches(batches));
        let feeding = tokio::spawn(handle.watch_hub().clone().feed(feed, handle.key_watchers().clone()));
        let serving = listen::serve(
            connections,
            http.routes(&handle),
            connection_settings(&http.config),
            http.metrics.clone(),
            stop,
        );
        let serving = async {
            serving.await;
            // Cleanups need a majority, and the whole cluster may be stopping, so the wait is bounded.
            let cleanup_timeout = 2 * handle.limits().election_timeout;
            drop(tokio::time::timeout(cleanup_timeout, handle.cleanups().ended()).await);
        };
        tokio::select! {
            () = serving => {}
            // Without the first no request gets a reply, and without the second no watcher an event.
            outcome = failed(delivering) => fatal("a client thread has failed", &outcome),
            outcome = failed(feeding) => fatal("a watch hub has failed", &outcome),
        }
    }
}

impl HttpServices {
    fn routes(&self, handle: &MemberHandle) -> ListenerRoutes {
        let status = || {
            Arc::new(MemberStatus {
                handle: handle.clone(),
                metrics: self.metrics.clone(),
                activity: self.activity.clone(),
                accounting: self.accounting.clone(),
                archive: self.archive.clone(),
                doctor: self.doctor.clone(),
                autopilot: self.autopilot.clone(),
            })
        };
        let metrics = || self.metrics.clone();
        let recorder = Recorder::new(&self.activity, handle);
        let services = Services::new(
            handle,
            &recorder,
            &self.accounting,
            self.archive.clone(),
            &self.doctor,
            &self.autopilot,
            self.tracer.clone(),
        );
        let gateway = self.config.grpc_gateway.then(|| Gateway::new(&services, handle));
        let v2 = self.v2_stats.as_ref().map(|v2_stats| V2::new(handle, v2_stats.clone()));
        let debug = Some(DebugPages::new(handle, self.args.clone(), self.config.has_profiles()));
        let (log_level, http_sd) = (Some(LogLevelPage::new(handle)), gateway.as_ref().map(|_| HttpSd::new(handle)));
        let apis = Apis { recorder: Some(recorder), gateway, v2, debug, log_level, http_sd };
        ListenerRoutes {
            console: Routes::without_grpc(console::router(self.console.as_ref(), &services, handle, &self.doctor)),
            client: Routes::new(services, web::client_router(status(), metrics(), &self.config, apis.clone())),
            http: Routes::without_grpc(web::client_router(status(), metrics(), &self.config, apis)),
            metrics: Routes::without_grpc(web::metrics_router(status(), metrics(), &self.config)),
            active_calls: handle.active_calls().clone(),
        }
    }
}

fn connection_settings(config: &Config) -> ConnectionSettings {
    ConnectionSettings {
        // 0 means no limit, as in etcd.
        streams_max: if config.max_concurrent_streams == 0 { u32::MAX } else { config.max_concurrent_streams },
        ping_interval: config.grpc_keepalive_interval,
        ping_timeout: config.grpc_keepalive_timeout.unwrap_or(runtime::NEVER),
        client_ping_interval_min: config.grpc_keepalive_min_time,
        timeout: config.request_timeout(),
    }
}
