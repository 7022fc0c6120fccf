//! Starts the threads of a member, connects them, and stops them in order.

use super::prepare::Prepared;
use super::{Ended, ServeError};
use crate::clients::threads::{ClientThreads, HttpServices};
use crate::peers::{self, PeerSetup, PeerThread, Running};
use activity::usage::Accounting;
use archive_driver::{Archiver, cluster_watch};
use autopilot_driver::AutopilotDriver;
use config::{Config, processors};
use datadir::boot::BootedMember;
use diagnosis_driver::{Certificates, Doctor};
use member::handle::MemberHandle;
use member::inbox::Queues;
use member::monitor::v2_stats::V2Stats;
use member::replies::PendingReplies;
use member::snapshots::SnapshotTimeout;
use member::start::{Member, Parts};
use member::startup::options;
use runtime::exit::{self, Signal};
use sockets::listen::ConnectionLimits;
use std::io;
use std::sync::Arc;
use telemetry::logging::{self, lines};
use tokio::runtime::Runtime;
use watchers::feeds::feeds;

pub(super) struct Threads {
    pub member: Member,
    archiver: Option<Archiver>,
    pub clients: ClientThreads,
    pub peers: PeerThread,
    /// Its replies arrive on the thread of the peer protocol.
    pub handle: MemberHandle,
    pub limits: ConnectionLimits,
    pub accounting: Arc<Accounting>,
    pub doctor: Arc<Doctor>,
}

impl Threads {
    pub fn start(
        config: &Config,
        prepared: &Prepared,
        booted: BootedMember,
        timeout: SnapshotTimeout,
    ) -> Result<Threads, ServeError> {
        let Prepared {
            tokens,
            archive,
            clock,
            security,
            join,
            limits,
            services,
            dialing,
            metrics,
            activity,
            spans,
            is_forced,
        } = prepared;
        let (clock, limits, security) = (*clock, *limits, security.clone());
        let count = processors::client_threads(limits.files);
        // The thread of the peer protocol waits for replies as well, but watches nothing.
        let (pending_replies, mut batches) = PendingReplies::new(count + 1);
        let (feeds, feed_ends) = feeds(count);
        let peer_batches = batches.split_off(count);
        let acceptor = security.peers.map(|acceptor| acceptor.with_handshakes_max(limits.peer_handshakes).for_http1());
        let v2_stats = config.enable_v2.then(|| Arc::new(V2Stats::new(&config.name)));
        let queues = Queues::default();
        let peers = peers::prepare(PeerSetup {
            booted: &booted,
            is_forced_new: config.force_new_cluster,
            version: options::version(config.compat_version),
            peer_urls: config.initial_advertise_peer_urls.iter().map(ToString::to_string).collect(),
            dialing: dialing.clone(),
            acceptor: acceptor.clone(),
            connections_max: limits.peers,
            inbox: queues.inbox.clone(),
            metrics: metrics.clone(),
            v2_stats: v2_stats.clone(),
        });

        let prepare_archiver = |destination| archive_driver::prepare(destination, booted.ids.next(), clock);
        let (archiver, archive_feed) = archive.clone().map(prepare_archiver).unzip();
        let transport = peers.transport.clone();
        let parts = Parts {
            booted,
            queues,
            transport,
            pending_replies,
            feeds,
            metrics: metrics.clone(),
            clock,
            dialing: dialing.clone(),
            tokens: tokens.clone(),
            v2_stats: v2_stats.clone(),
            timeout,
            archive: archive_feed,
        };
        let member = Member::start(config, parts)?;
        let archiver = archiver.map(|archiver| archiver.start(config, member.shared.clone())).transpose()?;
        let archive = archiver.as_ref().map(Archiver::state);

        let of_clients = security.clients.map(|listener| listener.acceptor);
        let certificates = Certificates { files: security.certificate_files, of_clients, of_peers: acceptor };
        let doctor = Doctor::new(config, &member.shared, activity, archive.clone(), certificates, *is_forced);
        let autopilot = AutopilotDriver::new(
            config,
            &member.shared,
            archive.clone(),
            doctor.conflicts.clone(),
            doctor.size.clone(),
        );
        let accounting = Accounting::new(&member.shared, config.prefix_metrics);
        let http = HttpServices {
            console: security.console.map(|tls| console::Shared::new(config, tls)),
            activity: activity.clone(),
            accounting: accounting.clone(),
            archive: archive.clone(),
            doctor: doctor.clone(),
            autopilot: autopilot.clone(),
            metrics: metrics.clone(),
            config: Arc::new(config.clone()),
            v2_stats,
            args: logging::arguments().into(),
            tracer: spans.as_ref().map(|spans| spans.tracer.clone()),
        };
        let clients = ClientThreads::start(&member.shared, batches.into_iter().zip(feed_ends).collect(), &http)?;

        let handle = clients.for_peers(&member.shared);
        let settings = autopilot.clone();
        let is_paused = move || settings.stored().is_ok_and(|stored| stored.is_paused);
        let service_checks =
            services.start(clients.for_peers(&member.shared), doctor.services.clone(), Box::new(is_paused.clone()))?;
        let integrity = doctor.integrity.clone();
        let running =
            Running { handle: handle.clone(), doctor: doctor.clone(), autopilot: autopilot.clone(), service_checks };
        let peers = peers.start(running, peer_batches)?;
        if let Some(join) = join.clone() {
            peers.transport().spawn(Box::pin(join.follow_up(handle.clone(), autopilot.clone(), member.phase.clone())));
        }
        peers.transport().spawn(Box::pin(integrity.start(handle.clone(), is_paused)?));
        if let Some(archive) = archive {
            peers.transport().spawn(Box::pin(cluster_watch::run(archive, handle.clone())));
        }
        crate::jobs::start(config, &handle, &autopilot, peers.transport());
        lines::now_serving(config, member.shared.member_id());
        Ok(Threads { member, archiver, clients, peers, handle, limits, accounting, doctor })
    }

    /// `runtime` has the listeners.
    pub fn stop(self, config: &Config, runtime: Runtime, ended: &Result<Ended, ServeError>) -> io::Result<()> {
        let clients = self.clients;
        clients.stop();
        if let Ok(Ended::By(Signal::Interrupt)) = ended {
            // A second SIGINT means that the operator does not want to wait.
            exit::exit_at_next_interrupt();
        }
        // Calls in progress may take seconds. Meanwhile the runtime accepts peers, which forward renewals to a leader.
        let joined =
            runtime.block_on(runtime.spawn_blocking(|| clients.join())).unwrap_or_else(|panic| Err(panic.into()));
        let log_peers_closed =
            |closed| config.listen_peer_urls.iter().for_each(|url| lines::peers_closed(&url.authority, closed));
        log_peers_closed(false);
        runtime.shutdown_background();
        log_peers_closed(true);
        // A leader transfers its leadership over the peer connections, so they close last.
        self.member.stop();
        self.archiver.into_iter().for_each(Archiver::stop);
        self.peers.stop();
        self.doctor.note_clean_stop();
        joined
    }
}
