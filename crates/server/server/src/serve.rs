//! Starts the parts of a member in order, serves until the process is asked to end, and stops them.

use crate::clients::listen::{Dispatcher, Listener, ListenerTls};
use crate::clients::threads::{ClientThreads, HttpServices};
use crate::join::{self, Join};
use crate::peers::corruption;
use crate::peers::{self, PeerSetup, PeerThread, Running};
use ::peer::Dialing;
use activity::Activity;
use auth::TokenOptions;
use config::processors;
use config::{Config, Url};
use discovery::DiscoveryError;
use doctor::Doctor;
use member::archiver::Destination;
use member::driver::Phase;
use member::handle::MemberHandle;
use member::inbox::Queues;
use member::monitor::v2_stats::V2Stats;
use member::replies::PendingReplies;
use member::snapshots::SnapshotTimeout;
use member::start::{Member, Parts};
use member::startup::StartError;
use member::startup::{bootstrap_defrag, open, options};
use member::watch::feeds::feeds;
use net::SecurityError;
use net::dialing;
use net::security::{Security, TlsListener};
use net::sockets::{self, Bound, ConnectionLimits, ListenError};
use node::boot::BootError;
use runtime::clock::Clock;
use runtime::exit::{self, Signal, Signals};
use runtime::panics;
use runtime::service_manager;
use std::sync::Arc;
use telemetry::logging::{self, lines};
use telemetry::metrics::Metrics;
use telemetry::traces::Exporter;
use tokio::sync::watch;

/// Why the process ends with an error.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Boot(#[from] BootError),
    #[error(transparent)]
    Discovery(#[from] DiscoveryError),
    #[error("{0}")]
    Config(String),
    #[error(transparent)]
    Security(#[from] SecurityError),
    #[error("{0}")]
    Audit(String),
    #[error("{0}")]
    Join(String),
    #[error("failed to set up distributed tracing: {0}")]
    Tracing(std::io::Error),
    #[error("failed to start a thread: {0}")]
    Thread(#[from] std::io::Error),
}

impl From<StartError> for ServeError {
    fn from(error: StartError) -> ServeError {
        match error {
            StartError::Boot(error) => error.into(),
            StartError::Discovery(error) => error.into(),
            StartError::Config(text) => ServeError::Config(text),
            StartError::Thread(error) => error.into(),
        }
    }
}

/// Why the process ends without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    By(Signal),
    /// The member was removed from its cluster.
    Removed,
}

/// All bound listeners.
struct Listeners {
    clients: Vec<OpenListener>,
    /// Each with whether it uses TLS.
    peers: Vec<(Bound, bool)>,
    metrics: Vec<OpenListener>,
}

/// A listener for clients, or for metrics.
pub struct OpenListener {
    pub kind: Listener,
    pub tls: ListenerTls,
    pub bound: Bound,
}

/// Serves until a signal, or until the member is removed.
pub fn serve(config: &Config) -> Result<Ended, ServeError> {
    serve_with(config, SnapshotTimeout::default())
}

/// Like [`serve`], with another time limit for members that receive a database.
pub fn serve_with(config: &Config, timeout: SnapshotTimeout) -> Result<Ended, ServeError> {
    panics::end_process_if_a_member_thread_panics();
    if config.has_profiles() {
        profile::heap::enable();
        lines::profiles(web::PROFILES);
    }
    let tokens = TokenOptions::of(config).map_err(ServeError::Config)?;
    let archive = config.archive.as_ref().map(Destination::open).transpose().map_err(ServeError::Config)?;
    let clock = Clock::start();
    let security = Security::open(config, !options::has_log(config))?;
    let join = Join::open(config)?.map(Arc::new);
    let mut listeners = Listeners::bind(config, &security)?;
    let memory = ledger::process_bytes();
    let connections_max = ledger::connections_max(memory, config.overload.response_memory.bytes(memory));
    let limits = ConnectionLimits::measure().map_err(ServeError::Config)?.at_most(connections_max);
    let (services, limits) = services::Services::open(config, limits).map_err(ServeError::Config)?;
    let dialing = Dialing { connector: Some(security.connector.clone()), ..dialing::dialing(config) };
    lines::starting(
        config,
        dialing.local_address,
        &options::version(config.compat_version).to_string(),
        buildinfo::commit(),
        options::has_log(config),
    );
    let metrics = Arc::new(Metrics::new(config.metrics_extensive));
    let activity = Activity::start(config, &metrics).map_err(ServeError::Audit)?;
    let spans = config.tracing.as_ref().map(Exporter::start).transpose().map_err(ServeError::Tracing)?;
    let mut first_start = None;
    if let Some(join) = join.as_ref().filter(|_| !options::has_log(config)) {
        listeners.clients.append(&mut listeners.metrics);
        let peers = peer_listeners(listeners.peers, &security);
        first_start = Some(join.enter(listeners.clients, peers, &dialing, archive.clone())?);
        listeners = Listeners::bind(config, &security)?;
    }
    let booted = match open::open(config, first_start, &dialing, &metrics, clock) {
        Err(StartError::Boot(BootError::Removed)) => {
            // As etcd does: systemd must not take this for a failed start.
            service_manager::ready();
            log_removed(config);
            lines::closing(config, false);
            lines::closing(config, true);
            return Ok(Ended::Removed);
        }
        opened => opened?,
    };
    join.iter().try_for_each(|join| join.refuse_copy(&booted, &dialing))?;
    join::record::remove(config)?;
    if !booted.fresh && config.gates.enabled(config::Gate::InitialCorruptCheck) {
        corruption::check_before_serving(&booted, &dialing)?;
    }
    let count = processors::client_threads(limits.files);
    // The thread of the peer protocol waits for replies as well, but watches nothing.
    let (pending_replies, mut batches) = PendingReplies::new(count + 1);
    let (feeds, feed_ends) = feeds(count);
    let peer_batches = batches.split_off(count);
    let acceptor = security.peers.map(|acceptor| acceptor.with_handshakes_max(limits.peer_handshakes).for_http1());
    let v2_stats = config.enable_v2.then(|| Arc::new(V2Stats::new(&config.name)));
    let queues = Queues::default();
    let prepared = peers::prepare(PeerSetup {
        booted: &booted,
        is_forced_new: config.force_new_cluster,
        version: options::version(config.compat_version),
        peer_urls: config.initial_advertise_peer_urls.iter().map(ToString::to_string).collect(),
        dialing: dialing.clone(),
        acceptor,
        connections_max: limits.peers,
        inbox: queues.inbox.clone(),
        metrics: metrics.clone(),
        v2_stats: v2_stats.clone(),
    });
    let parts = Parts {
        booted,
        queues,
        transport: prepared.transport.clone(),
        pending_replies,
        feeds,
        metrics: metrics.clone(),
        clock,
        dialing,
        tokens,
        v2_stats: v2_stats.clone(),
        timeout,
        archive,
    };
    let member = Member::start(config, parts)?;
    let args = telemetry::logging::arguments().into();
    let tracer = spans.as_ref().map(|spans| spans.tracer.clone());
    let console = security.console.map(|tls| console::Shared::new(config, tls));
    let doctor = Doctor::new(config, &member.shared, &activity, security.certificate_files);
    let upkeep = upkeep::Upkeep::new(config, &member.shared, &doctor);
    let http = HttpServices {
        console,
        activity,
        doctor,
        upkeep,
        metrics,
        config: Arc::new(config.clone()),
        v2_stats,
        args,
        tracer,
    };
    let threads = ClientThreads::start(&member.shared, batches.into_iter().zip(feed_ends).collect(), &http, clock)?;
    let for_peers = threads.for_peers(&member.shared, clock);
    let service_checks = services.start(threads.for_peers(&member.shared, clock), &http.doctor)?;
    let (doctor, upkeep) = (http.doctor.clone(), http.upkeep.clone());
    let running = Running { handle: for_peers.clone(), doctor, upkeep, service_checks };
    let peering = prepared.start(running, peer_batches)?;
    if let Some(join) = join.clone() {
        peering.transport().spawn(Box::pin(join.follow_up(
            for_peers.clone(),
            http.upkeep.clone(),
            member.phase.clone(),
        )));
    }
    crate::jobs::start(config, &for_peers, &http.upkeep, peering.transport());
    lines::now_serving(config, member.shared.identity.member_id);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let dispatcher = Dispatcher::new(threads.connection_queues(), &limits, &member.shared);
    let ended = runtime.block_on(run(config, listeners, &member, dispatcher, &threads, &peering, &for_peers));
    let joined = stop_listening(config, threads, runtime, &ended);
    // A leader transfers its leadership over the peer connections, so they close last.
    let shared = member.shared.clone();
    member.stop();
    peering.stop();
    http.activity.stop();
    if let Some(spans) = spans {
        spans.stop();
    }
    joined?;
    let ended = ended?;
    lines::closing(config, true);
    match join {
        Some(join) if ended == Ended::Removed => join.confirm_removal(&shared),
        _ => Ok(ended),
    }
}

/// The listeners at which a member that waits to join hears who calls its peer URLs.
fn peer_listeners(bound: Vec<(Bound, bool)>, security: &Security) -> Vec<OpenListener> {
    let open = |(bound, is_secured): (Bound, bool)| {
        let tls = match security.peers.clone().filter(|_| is_secured) {
            Some(acceptor) => ListenerTls::Secured(TlsListener { acceptor, names_callers: false }),
            None => ListenerTls::Plain,
        };
        OpenListener { kind: Listener::Http, tls, bound }
    };
    bound.into_iter().map(open).collect()
}

/// Ends the client threads, and then the listeners for peers, which `runtime` has.
fn stop_listening(
    config: &Config,
    threads: ClientThreads,
    runtime: tokio::runtime::Runtime,
    ended: &Result<Ended, ServeError>,
) -> std::io::Result<()> {
    threads.stop();
    if let Ok(Ended::By(Signal::Interrupt)) = ended {
        // A second SIGINT means that the operator does not want to wait.
        exit::end_at_next_interrupt();
    }
    // Calls in progress may take seconds. Meanwhile the runtime accepts peers, which forward renewals to a leader.
    let joined = runtime.block_on(runtime.spawn_blocking(|| threads.join())).unwrap_or_else(|panic| Err(panic.into()));
    let log_peers_closed =
        |closed| config.listen_peer_urls.iter().for_each(|url| lines::peers_closed(&url.authority, closed));
    log_peers_closed(false);
    runtime.shutdown_background();
    log_peers_closed(true);
    joined
}

/// Accepts peers at once and clients as soon as the member is ready; returns when the process is to end.
async fn run(
    config: &Config,
    listeners: Listeners,
    member: &Member,
    dispatcher: Dispatcher,
    threads: &ClientThreads,
    peering: &PeerThread,
    handle: &MemberHandle,
) -> Result<Ended, ServeError> {
    let mut signals = Signals::listen()?;
    let stop = threads.stopping();
    dispatcher.start_reclaiming(&member.shared);
    let accept = |opened: Vec<OpenListener>| accept_all(opened, &dispatcher, &stop);
    for (bound, secured) in listeners.peers {
        tokio::spawn(peers::accept(bound.listen()?, secured, peering.transport().clone(), dispatcher.clone()));
    }
    config.listen_peer_urls.iter().for_each(|url| lines::serving_peers(&url.authority));
    accept(listeners.metrics)?;
    config.listen_metrics_urls.iter().for_each(|url| lines::serving_metrics(&url.authority));
    log_purging(config);
    let mut phase = member.phase.clone();
    let started = async {
        let ready = wait_until_published(config, member.shared.identity.member_id, &mut phase).await;
        if let Some(threshold) = config.bootstrap_defrag_bytes.filter(|_| ready) {
            bootstrap_defrag::defragment(handle, threshold).await;
        }
        ready
    };
    let ready = tokio::select! {
        ready = started => ready,
        signal = signals.caught() => {
            lines::received_signal(signal.name());
            lines::closing(config, false);
            return Ok(Ended::By(signal));
        }
    };
    if ready {
        let shared = &member.shared;
        lines::published(config, shared.identity.member_id, shared.identity.cluster_id, config.request_timeout());
        lines::ready();
        tokio::spawn(shared.clone().sample_revisions());
        accept(listeners.clients)?;
        lines::grpc_status("", "SERVING", "started to serve");
        service_manager::ready();
        let traffic = if config.listen_client_http_urls.is_empty() { "grpc+http" } else { "grpc" };
        config.listen_client_urls.iter().for_each(|url| lines::serving_clients(traffic, url));
        config.listen_client_http_urls.iter().for_each(|url| lines::serving_clients("http", url));
        config.console.urls.iter().for_each(|url| log_console(config, url));
    } else {
        // It was removed before it was ready, and learned that from its log.
        service_manager::ready();
    }
    tokio::spawn(member.shared.clone().refresh_views());
    let ended = tokio::select! {
        signal = signals.caught() => {
            lines::received_signal(signal.name());
            Ended::By(signal)
        }
        _ = phase.wait_for(|phase| matches!(phase, Phase::Stopped { .. })) => Ended::Removed,
    };
    if ended == Ended::Removed {
        log_removed(config);
    }
    lines::closing(config, false);
    Ok(ended)
}

/// Waits until the member is ready, with a warning after each request timeout. Returns false if it stops instead.
async fn wait_until_published(config: &Config, member_id: u64, phase: &mut watch::Receiver<Phase>) -> bool {
    let timeout = config.request_timeout();
    loop {
        match tokio::time::timeout(timeout, phase.wait_for(|phase| *phase != Phase::Starting)).await {
            Ok(reached) => return reached.is_ok_and(|phase| *phase == Phase::Ready),
            Err(_) => lines::not_published(config, member_id, timeout),
        }
    }
}

/// Logs the limits on old files. Databases received with snapshots have none: they are removed once they are of no use.
fn log_purging(config: &Config) {
    let (snap, interval) = (config.data_dir.join("member").join("snap"), node::Config::default().purge_interval);
    for (dir, suffix, max) in [(snap, "snap", config.max_snapshots), (config.wal_path(), "wal", config.max_wals)] {
        if max > 0 {
            lines::purging(&dir, suffix, max, interval);
        }
    }
}

fn log_console(config: &Config, url: &Url) {
    logging::info("serving the console", &[("url", url.to_string().into()), ("write", config.console.write.into())]);
}

fn log_removed(config: &Config) {
    logging::warn("server error", &[("error", BootError::Removed.to_string().into())]);
    if !config.upkeep.join_urls.is_empty() {
        return;
    }
    let remedy = "Keep the directory until the cluster is healthy. To use this machine again, run `etcdctl member add`, and \
                  start with an empty directory.";
    logging::warn("data-dir used by this member must be removed", &[("remedy", remedy.into())]);
}

fn accept_all(
    opened: Vec<OpenListener>,
    dispatcher: &Dispatcher,
    stop: &watch::Receiver<bool>,
) -> Result<(), ServeError> {
    for OpenListener { kind, tls, bound } in opened {
        tokio::spawn(dispatcher.clone().accept(kind, tls, bound.listen()?, stop.clone()));
    }
    Ok(())
}

impl Listeners {
    fn bind(config: &Config, security: &Security) -> Result<Listeners, ServeError> {
        lines::configuring_peer_listeners(&config.listen_peer_urls);
        let bind = |url: &Url| Ok((sockets::bind(url, config.socket_reuse_port)?, url.is_tls()));
        let peers: Result<_, ListenError> = config.listen_peer_urls.iter().map(bind).collect();
        if let Err(error) = &peers {
            logging::error("creating peer listener failed", &[("error", error.to_string().into())]);
        }
        lines::configuring_client_listeners(&config.listen_client_urls);
        let peers = peers?;
        let clients = security.clients.as_ref();
        let kind = if config.listen_client_http_urls.is_empty() { Listener::Client } else { Listener::Grpc };
        let mut all = bind_all(kind, &config.listen_client_urls, clients, config)?;
        all.extend(bind_all(Listener::Http, &config.listen_client_http_urls, clients, config)?);
        let console = security.console.as_ref().and_then(|tls| tls.listener.as_ref());
        all.extend(bind_all(Listener::Console, &config.console.urls, console, config)?);
        let metrics = bind_all(Listener::Metrics, &config.listen_metrics_urls, security.metrics.as_ref(), config)?;
        Ok(Listeners { clients: all, peers, metrics })
    }
}

/// Binds URLs of one kind. If `http` and `https` share an address, they share a listener too.
pub fn bind_all(
    kind: Listener,
    urls: &[Url],
    tls_listener: Option<&TlsListener>,
    config: &Config,
) -> Result<Vec<OpenListener>, ListenError> {
    let mut opened = Vec::new();
    for (index, url) in urls.iter().enumerate() {
        let same = |other: &&Url| other.authority == url.authority && other.path == url.path;
        if urls[..index].iter().any(|before| same(&before)) {
            continue;
        }
        let both: Vec<bool> = urls.iter().filter(same).map(Url::is_tls).collect();
        // Without TLS settings no URL is `https`.
        let tls = match tls_listener.filter(|_| both.contains(&true)).cloned() {
            None => ListenerTls::Plain,
            Some(tls_listener) if both.contains(&false) => ListenerTls::Either(tls_listener),
            Some(tls_listener) => ListenerTls::Secured(tls_listener),
        };
        opened.push(OpenListener { kind, tls, bound: sockets::bind(url, config.socket_reuse_port)? });
    }
    Ok(opened)
}
