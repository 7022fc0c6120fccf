//! What all threads that serve clients and other members share.

use crate::applier::ApplierItem;
use crate::driver::SharedStatus;
use crate::granted_locks::GrantedLocks;
use crate::inbox::Inbox;
use crate::limits::Limits;
use crate::monitor::gauges::Gauges;
use crate::pins::Pins;
use crate::replies::PendingReplies;
use admission::Overload;
use admission::reservations::Reservations;
use admission::rules::SharedRules;
use auth::{Guard, Passwords, TokenOptions, bcrypt_cost};
use config::{ChecksConfig, Config, Gates};
use disk::{Disk, RealDisk};
use node::loops::ApplierMessage;
use node::{Applier, Event, Node, RequestIds, Ticket};
use peer::{Dialing, PeerClient};
use proto::errors::ClientError;
use runtime::combiner::Combiner;
use state::quota::Quota;
use state::{StateReader, StateView, Version};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use telemetry::logging;
use telemetry::metrics::Metrics;
use tokio::sync::{oneshot, watch};
use watchers::hub::Hubs;

/// The member as all services see it. They read its parts, but change the member only through requests.
pub struct MemberContext {
    pub(crate) identity: Identity,
    pub(crate) settings: Settings,
    pub(crate) published: Published,
    pub(crate) auth: Authentication,
    pub(crate) sharing: Sharing,
    pub(crate) hubs: Arc<Hubs>,
    pub(crate) granted_locks: GrantedLocks,
    pub(crate) forwarding: Forwarding,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gauges: Arc<Gauges>,
    pub(crate) was_verified_at_start: bool,
    pub(crate) queues: RequestQueues,
}

/// What is fixed while the member runs.
impl MemberContext {
    pub fn identity(&self) -> Identity {
        self.identity
    }

    pub fn member_id(&self) -> u64 {
        self.identity.member_id
    }

    pub fn cluster_id(&self) -> u64 {
        self.identity.cluster_id
    }

    /// The release of etcd that the member reports.
    pub fn version(&self) -> Version {
        self.identity.version
    }

    pub fn gates(&self) -> &Gates {
        &self.settings.gates
    }

    pub fn limits(&self) -> &Limits {
        &self.settings.limits
    }

    /// The effective `--quota-backend-bytes`; negative if the quota is off.
    pub fn quota_bytes(&self) -> i64 {
        self.settings.quota_bytes
    }

    /// How to connect to other members. Requests go through [`MemberContext::peer_client`].
    pub fn dialing(&self) -> &Dialing {
        &self.settings.dialing
    }

    /// `None` if the member runs no health checks of services.
    pub fn service_checks(&self) -> Option<&ChecksConfig> {
        self.settings.service_checks.as_ref()
    }

    /// Whether `--enable-auth` is set.
    pub fn enables_auth(&self) -> bool {
        self.auth.is_enabled_by_member
    }

    /// Other members must not mistake this one for unverified while its applier is too busy to answer.
    pub fn was_verified_at_start(&self) -> bool {
        self.was_verified_at_start
    }
}

/// What the applier and the driver have published last.
impl MemberContext {
    /// The newest state. A client thread gets it more cheaply from its [`crate::handle::MemberHandle`].
    pub fn view(&self) -> StateView {
        self.published.reader.view()
    }

    pub fn reader(&self) -> &StateReader {
        &self.published.reader
    }

    pub fn status(&self) -> &Arc<SharedStatus> {
        &self.published.status
    }

    /// 0 if there is no leader.
    pub fn leader_id(&self) -> u64 {
        *self.published.leader.borrow()
    }

    /// Follows [`MemberContext::leader_id`].
    pub fn leader_changes(&self) -> watch::Receiver<u64> {
        self.published.leader.clone()
    }

    /// Whether a request of this cost fits into the quota. Free pages count only if the disk is nearly full.
    pub fn fits_quota(&self, keys: &mvcc::Image, cost_bytes: u64) -> bool {
        let fits = |bytes: u64| self.settings.quota.fits(bytes, cost_bytes);
        let needed_bytes = || keys.needed_size() + keys.unwritten_data_bytes();
        fits(keys.expected_size()) || (fits(needed_bytes()) && self.settings.has_room_for_spare_pages())
    }

    /// Whether `--enable-auth` or a lone `ETCD_ENABLE_AUTH` asks for authentication, and it is still off.
    pub fn awaits_auth(&self) -> bool {
        self.auth.is_wanted && !self.auth.guard.is_enabled()
    }
}

/// What the services of all threads use together.
impl MemberContext {
    /// Verifies tokens, and knows whether authentication is on.
    pub fn guard(&self) -> &Arc<Guard> {
        &self.auth.guard
    }

    pub fn passwords(&self) -> &Arc<Passwords> {
        &self.auth.passwords
    }

    pub fn overload(&self) -> &Overload {
        &self.sharing.overload
    }

    /// The limits that are set at run time.
    pub fn rules(&self) -> &Arc<SharedRules> {
        &self.sharing.rules
    }

    /// The space that writes in progress hold within the quotas on prefixes.
    pub fn reservations(&self) -> &Arc<Reservations> {
        &self.sharing.reservations
    }

    pub fn hubs(&self) -> &Arc<Hubs> {
        &self.hubs
    }

    pub fn granted_locks(&self) -> &GrantedLocks {
        &self.granted_locks
    }

    /// Sends requests to other members, on connections that all parts of the member share.
    pub fn peer_client(&self) -> &PeerClient {
        &self.forwarding.client
    }

    pub fn forwarding(&self) -> &Forwarding {
        &self.forwarding
    }

    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    pub fn gauges(&self) -> &Gauges {
        &self.gauges
    }

    /// The responses that hold a view.
    pub fn pins(&self) -> &Arc<Pins> {
        &self.gauges.pins
    }
}

/// Requests to the member's threads.
impl MemberContext {
    /// A number that no other request of this member has.
    #[inline]
    pub fn next_id(&self) -> u64 {
        self.queues.ids.next()
    }

    /// Sends the node an event that gets no reply.
    pub fn notify(&self, event: Event) {
        self.queues.inbox.send(event);
    }

    /// Makes responses that wait for their clients release their old views. Never ends.
    pub async fn refresh_views(self: Arc<Self>) {
        let (mut lacked_room, mut defragmentations) = (false, self.gauges.defragmentations());
        loop {
            let is_defragmenting = self.gauges.is_defragmenting();
            let pause = if is_defragmenting { crate::defrag::REFRESH_INTERVAL } else { crate::pins::REFRESH_INTERVAL };
            drop(tokio::time::timeout(pause, defragmentations.changed()).await);
            let view = self.published.reader.view();
            self.gauges.pins.refresh(
                std::time::Instant::now(),
                view.kv(),
                view.kv().size(),
                self.gauges.is_defragmenting(),
            );
            self.hubs.move_views(view.kv());
            if self.gauges.is_defragmenting() {
                for (load, account) in self.hubs.begin_loads() {
                    crate::defrag::load_events(&self, load, &account);
                }
            }
            // Writes that come through other members are checked against this member's quota only in the applier.
            let lacks_room =
                !self.settings.quota.fits(view.kv().size(), 1) && !self.settings.has_room_for_spare_pages();
            drop(view);
            if std::mem::replace(&mut lacked_room, lacks_room) || lacks_room {
                let call = self.call_applier(move |applier| applier.count_spare_pages(lacks_room));
                // The call is queued, and the views must not wait for an applier that hangs.
                drop(tokio::time::timeout(crate::pins::REFRESH_INTERVAL, call).await);
            }
        }
    }

    /// Asks the applier for the database, which it passes to the [`crate::archive_feed::ArchiveFeed`] with this ticket.
    pub fn request_snapshot(&self, ticket: Ticket) -> Result<(), ClientError> {
        self.queues.applier.push(ApplierMessage::Snapshot(ticket).into()).map_err(|_| ClientError::Stopped)?;
        self.queues.applier.wake();
        Ok(())
    }

    /// Runs a function on the node, between two of its events.
    pub fn inspect_node(&self, inspect: impl FnOnce(&Node) + Send + 'static) {
        self.queues.inbox.inspect(inspect);
    }

    /// Runs a function on the applier, between two batches. `None` once the member stops.
    pub async fn call_applier<T: Send + 'static>(
        &self,
        function: impl FnOnce(&mut Applier) -> T + Send + 'static,
    ) -> Option<T> {
        let (sender, result) = oneshot::channel();
        let call = Box::new(move |applier: &mut Applier| drop(sender.send(function(applier))));
        self.queues.applier.push(ApplierMessage::Call(call).into()).ok()?;
        self.queues.applier.wake();
        result.await.ok()
    }
}

/// The member's identity.
#[derive(Clone, Copy, Debug)]
pub struct Identity {
    pub member_id: u64,
    pub cluster_id: u64,
    /// The release of etcd that the member reports.
    pub version: Version,
}

/// What the configuration has fixed until the process ends.
pub(crate) struct Settings {
    pub gates: Gates,
    pub limits: Limits,
    pub quota: Quota,
    pub quota_bytes: i64,
    /// The database's file, as log lines name it.
    pub database: PathBuf,
    pub dialing: Dialing,
    pub service_checks: Option<ChecksConfig>,
}

impl Settings {
    pub(crate) fn of(config: &Config, dialing: Dialing) -> Settings {
        Settings {
            gates: config.gates.clone(),
            limits: Limits::of(config),
            quota: Quota::from_flag(config.quota_backend_bytes),
            quota_bytes: config.quota_bytes(),
            database: crate::startup::options::member_dir(config).db(),
            dialing,
            service_checks: config.services.checks.clone(),
        }
    }

    /// Whether the disk can afford a file beyond the quota, for pages that no current data needs.
    fn has_room_for_spare_pages(&self) -> bool {
        const FREE_BYTES_MIN: u64 = 256 << 20;
        RealDisk.free_bytes(&self.database).is_none_or(|free| free > FREE_BYTES_MIN)
    }
}

/// Where the applier and the driver publish.
pub(crate) struct Published {
    pub reader: StateReader,
    pub status: Arc<SharedStatus>,
    pub leader: watch::Receiver<u64>,
}

/// What is needed to identify callers.
pub(crate) struct Authentication {
    pub guard: Arc<Guard>,
    pub passwords: Arc<Passwords>,
    is_enabled_by_member: bool,
    is_wanted: bool,
}

impl Authentication {
    pub(crate) fn start(config: &Config, tokens: TokenOptions, view: &StateView) -> io::Result<Authentication> {
        let guard = Arc::new(Guard::new(tokens, view)?);
        Ok(Authentication {
            guard,
            passwords: Arc::new(Passwords::with_cost(bcrypt_cost(config.bcrypt_cost))?),
            is_enabled_by_member: config.automation.enables_auth,
            is_wanted: config.automation.wants_auth,
        })
    }
}

/// How callers share the member (`docs/overload.md`).
pub(crate) struct Sharing {
    pub overload: Overload,
    pub rules: Arc<SharedRules>,
    reservations: Arc<Reservations>,
}

impl Sharing {
    pub(crate) fn start(config: &Config, metrics: &Arc<Metrics>, view: &StateView) -> io::Result<Sharing> {
        let overload = Overload::start(&config.overload, metrics.clone())?;
        let rules = Arc::new(SharedRules::default());
        match rules.load(view.kv()) {
            // The member must start, or it could not be repaired.
            Err(error) if error.is_damage() => {
                logging::error("the limits are damaged, and not in effect", &[("error", error.to_string().into())]);
            }
            outcome => outcome.map_err(io::Error::other)?,
        }
        Ok(Sharing { overload, rules, reservations: Arc::default() })
    }
}

/// The way of calls to other members.
pub struct Forwarding {
    /// One for all threads, so that the connections to a member don't multiply with them.
    client: PeerClient,
    /// The leader that the last forwarded call could not reach; 0 if it could.
    pub unreachable_leader: AtomicU64,
    /// The position among the leader's URLs of the one that has answered last.
    pub working_url: AtomicUsize,
    /// The number of forwarded calls that a leader has answered.
    pub answers: AtomicU64,
    /// Whether the leader has answered the last probe. Calls that wait for long share it.
    pub does_leader_answer: runtime::latest::Latest<bool>,
}

impl Forwarding {
    pub(crate) fn new(client: PeerClient) -> Forwarding {
        Forwarding {
            client,
            unreachable_leader: AtomicU64::new(0),
            working_url: AtomicUsize::new(0),
            answers: AtomicU64::new(0),
            does_leader_answer: Default::default(),
        }
    }
}

/// The queues that carry requests to the driver and the applier, and replies back.
pub(crate) struct RequestQueues {
    pub inbox: Inbox,
    pub applier: Arc<Combiner<ApplierItem>>,
    pub pending_replies: Arc<PendingReplies>,
    pub ids: Arc<RequestIds>,
}
