//! How services use the member: requests to the driver and the applier, linearizable reads, views, response headers.

use super::active_calls::ActiveCalls;
use super::applier::ApplierItem;
use super::cleanups::Cleanups;
use super::context::MemberContext;
use super::failure::Failure;
use super::outbox::Outbox;
use super::replies::Reply;
use admission::semaphore::{Capacity, FairSemaphore};
use bytes::Bytes;
use config::Gate;
use futures_util::future::{Either, TryFutureExt};
use integrity::RequestKind;
use node::loops::ApplierMessage;
use node::{Event, NodeResponse, Proposal, ProposalKind, Ticket};
use proto::errors::ClientError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, InternalRaftRequest, RequestHeader, ResponseHeader};
use proto::raftpb::Snapshot;
use state::command::Caller;
use state::{EntryRequest, LocalReader, StateView};
use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::metrics::Op;
use tokio::sync::watch;
use watchers::hub::WatchHub;
use watchers::key_watchers::KeyWatchers;

/// Election timeouts without a leader after which streams that require one are cancelled.
const LEADERLESS_TIMEOUTS_MAX: u32 = 3;

/// The member as one client thread uses it. It dereferences to the [`MemberContext`] that all threads share.
#[derive(Clone)]
pub struct MemberHandle {
    shared: Arc<MemberContext>,
    number: usize,
    outbox: Arc<Outbox>,
    reader: Arc<LocalReader>,
    active_calls: ActiveCalls,
    piece_turns: FairSemaphore,
    cleanups: Cleanups,
    key_watchers: KeyWatchers,
    watch_hub: WatchHub,
    stop: watch::Receiver<bool>,
}

impl Deref for MemberHandle {
    type Target = MemberContext;

    #[inline]
    fn deref(&self) -> &MemberContext {
        &self.shared
    }
}

impl MemberHandle {
    pub fn new(
        shared: Arc<MemberContext>,
        number: usize,
        watch_hub: WatchHub,
        key_watchers: KeyWatchers,
        stop: watch::Receiver<bool>,
    ) -> MemberHandle {
        let active_calls = ActiveCalls::default();
        MemberHandle {
            outbox: Outbox::new(shared.clone(), number, active_calls.clone()),
            reader: Arc::new(shared.reader().local()),
            shared,
            number,
            active_calls,
            piece_turns: FairSemaphore::new(Capacity::Total(1)),
            cleanups: Cleanups::default(),
            key_watchers,
            watch_hub,
            stop,
        }
    }

    /// For work that moves to another thread.
    pub fn shared(&self) -> &Arc<MemberContext> {
        &self.shared
    }

    /// The number of its thread.
    pub fn number(&self) -> usize {
        self.number
    }

    pub fn active_calls(&self) -> &ActiveCalls {
        &self.active_calls
    }

    /// The large responses of this thread take turns to send a piece.
    pub fn piece_turns(&self) -> &FairSemaphore {
        &self.piece_turns
    }

    pub fn cleanups(&self) -> &Cleanups {
        &self.cleanups
    }

    pub fn key_watchers(&self) -> &KeyWatchers {
        &self.key_watchers
    }

    pub fn watch_hub(&self) -> &WatchHub {
        &self.watch_hub
    }

    /// The header field of a response that contains no keys.
    pub fn latest_header(&self) -> Option<ResponseHeader> {
        let view = self.view();
        Some(self.header(&view, view.kv().revision()))
    }

    /// Resolves when the process is asked to end. Streams must end then.
    pub async fn stopped(&self) {
        drop(self.stop.clone().wait_for(|stop| *stop).await);
    }

    /// Resolves once no leader has been known for the time after which streams that require a leader are cancelled.
    pub async fn leaderless(&self) {
        let mut leader = self.leader_changes();
        let timeout = self.limits().election_timeout * LEADERLESS_TIMEOUTS_MAX;
        // This fails if the driver has ended; then the end of the process cancels the streams.
        while leader.wait_for(|leader| *leader == 0).await.is_ok() {
            if tokio::time::timeout(timeout, leader.wait_for(|leader| *leader != 0)).await.is_err() {
                return;
            }
        }
        std::future::pending().await
    }

    /// Resolves when there is a leader, or when the last one has been gone for an election timeout.
    pub async fn election_ended(&self) {
        let (status, mut leader) = (self.status(), self.leader_changes());
        let Some(lost_at) = status.leader_lost_at() else { return };
        let end = lost_at + self.limits().election_timeout;
        // The status changes before the channel does.
        drop(tokio::time::timeout_at(end.into(), leader.wait_for(|_| status.has_leader())).await);
    }

    /// Waits for `work`, or fails with `Stopped` if the process is asked to end first.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
        tokio::select! {
            outcome = work => outcome,
            () = self.stopped() => Err(ClientError::Stopped.into()),
        }
    }

    /// A number that no other request of this member has.
    pub fn next_ticket(&self) -> Ticket {
        self.outbox.next_ticket()
    }

    /// Whether a stream may send further events before its earlier ones have their replies.
    pub fn has_spare_room(&self) -> bool {
        self.outbox.has_spare_room()
    }

    /// Sends an event and waits for the reply to `ticket`.
    pub fn ask(&self, ticket: Ticket, event: Event) -> impl Future<Output = Result<Reply, ClientError>> {
        self.outbox.ask(ticket, event)
    }

    /// Proposes a write again for as long as it is proven lost, within one request timeout. The caller is left with
    /// [`Reply::Applied`] or an error.
    pub(crate) async fn propose(
        &self,
        ticket: Ticket,
        data: &Bytes,
        kind: ProposalKind,
        began: Instant,
    ) -> Result<Reply, ClientError> {
        let attempt = || self.ask(ticket, Event::Propose(Proposal { ticket, data: data.clone(), kind }));
        let mut reply = attempt().await?;
        while matches!(reply, Reply::Node(NodeResponse::Lost)) {
            let deadline = began + self.limits().request_timeout;
            if crate::caller_gone::has_caller_gone() || Instant::now() >= deadline {
                return Err(ClientError::TimeoutDueToLeaderFail);
            }
            // Boxed, so that the timer does not become part of every write.
            let again = Box::pin(tokio::time::timeout_at(deadline.into(), attempt()));
            reply = again.await.unwrap_or(Err(ClientError::TimeoutDueToLeaderFail))?;
        }
        Ok(reply)
    }

    /// Proposes a request for `caller` and waits until it is applied. `fill` sets the field of the request; the header
    /// is set here. Also returns the entry's data, for the log line of a slow request.
    pub async fn propose_as<R: EntryRequest>(
        &self,
        op: Op,
        caller: Caller,
        fill: impl FnOnce(&mut R),
    ) -> Result<(state::ApplyResponse, Bytes), Failure> {
        self.check_request(match op {
            Op::Authenticate => RequestKind::Login,
            Op::Alarm => RequestKind::Alarm,
            _ => RequestKind::Write,
        })?;
        let began = Instant::now();
        let ticket = self.next_ticket();
        let data = encode(ticket, caller, fill);
        if data.len() > self.limits().request_bytes_max {
            self.metrics().requests.observe(op, true, began.elapsed());
            return Err(ClientError::RequestTooLarge.into());
        }
        let kind = match op {
            Op::LeaseRevoke if self.gates().enabled(Gate::PriorityRequest) => ProposalKind::LeaseExpiry,
            _ => ProposalKind::Client,
        };
        let outcome = match self.propose(ticket, &data, kind, began).await {
            Ok(Reply::Applied(Ok(outcome))) => Ok((outcome, data)),
            Ok(Reply::Applied(Err(error))) => Err(error.into()),
            Err(error) => Err(error.into()),
            Ok(_) => Err(Failure::wrong_reply()),
        };
        let took = began.elapsed();
        if let Some(success) = label_of(&outcome) {
            self.metrics().requests.observe(op, success, took);
        }
        if let Some(slow) = self.limits().slow(took, Duration::ZERO)
            && let Ok((outcome, data)) = &outcome
        {
            slow.log_change(data, outcome.outline());
        }
        outcome
    }

    /// Fails with `NoSpace` if the backend has no space for a request of this cost. The first such request raises the
    /// alarm and fails only once that is applied, so that its client finds the alarm.
    pub async fn check_quota(&self, cost_bytes: u64) -> Result<(), Failure> {
        let view = self.view();
        if self.fits_quota(view.kv(), cost_bytes) {
            return Ok(());
        }
        let member_id = self.member_id();
        let raised = view.alarms().of_type(AlarmType::Nospace as i32).iter().any(|alarm| alarm.member_id == member_id);
        drop(view);
        if !raised {
            let (action, alarm) = (AlarmAction::Activate as i32, AlarmType::Nospace as i32);
            let request = AlarmRequest { action, member_id, alarm };
            // The request fails either way. If the alarm could not be raised, the next request tries again.
            let raising = self.propose_as(Op::Alarm, Caller::default(), |entry: &mut InternalRaftRequest| {
                entry.alarm = Some(request)
            });
            let _raised = Box::pin(raising).await;
        }
        Err(ClientError::NoSpace.into())
    }

    /// Sends an item to the applier and waits for the reply to `ticket`.
    pub async fn ask_applier(&self, ticket: Ticket, item: impl Into<ApplierItem>) -> Result<Reply, ClientError> {
        let waiting = self.queues.pending_replies.wait(self.number, ticket);
        self.queues.applier.push(item.into()).map_err(|_| ClientError::Stopped)?;
        self.queues.applier.wake();
        waiting.await.ok_or(ClientError::Stopped)
    }

    /// The database as of the last entry applied now.
    pub async fn snapshot_source(&self) -> Result<mvcc::SnapshotSource, Failure> {
        let ticket = self.next_ticket();
        match self.ask_applier(ticket, ApplierMessage::Snapshot(ticket)).await? {
            Reply::Snapshot(source) => Ok(source),
            Reply::Applied(Err(error)) => Err(error.into()),
            _ => Err(Failure::wrong_reply()),
        }
    }

    /// The same for another member's repair. Also returns the snapshot that belongs to the database.
    pub async fn donation(&self) -> Result<(Snapshot, mvcc::SnapshotSource), Failure> {
        let ticket = self.next_ticket();
        match self.ask_applier(ticket, ApplierMessage::Donate(ticket)).await? {
            Reply::Donation(snapshot, source) => Ok((*snapshot, source)),
            Reply::Applied(Err(error)) => Err(error.into()),
            _ => Err(Failure::wrong_reply()),
        }
    }

    /// Waits until a view taken afterwards is linearizable. Fails if this member's data differs from the cluster's,
    /// because then no view is.
    pub fn read_index(&self) -> impl Future<Output = Result<(), ClientError>> {
        match self.check_request(RequestKind::LinearizableRead) {
            Ok(()) => Either::Right(self.catch_up()),
            Err(error) => Either::Left(std::future::ready(Err(error))),
        }
    }

    /// Fails if this member must not answer such a request for the cluster.
    pub(crate) fn check_request(&self, kind: RequestKind) -> Result<(), ClientError> {
        let gauges = self.gauges();
        integrity::check_request(kind, gauges.is_data_overruled())?;
        // Its writes would be discarded when it joins the right cluster, whose writes it lacks.
        integrity::check_request(kind, gauges.is_outnumbered()).map_err(|_| ClientError::OtherCluster)
    }

    /// Like [`MemberHandle::read_index`], but also works if this member's data differs. Use it for what an operator
    /// needs to investigate and repair that: logins, the member list, and the state of the cluster.
    pub fn catch_up(&self) -> impl Future<Output = Result<(), ClientError>> {
        self.outbox.read_index()
    }

    /// The newest published state.
    pub fn view(&self) -> StateView {
        self.reader.view()
    }

    /// The header of a response from this view.
    pub fn header(&self, view: &StateView, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster_id(),
            member_id: self.member_id(),
            revision,
            raft_term: view.applied_entry().term,
        }
    }

    /// Sets the member's identity in a header that apply has made.
    pub fn fill_header_ids(&self, header: &mut Option<ResponseHeader>) {
        if let Some(header) = header {
            header.cluster_id = self.cluster_id();
            header.member_id = self.member_id();
        }
    }
}

/// The label `success` of the request metric: the proposal entered the log, whatever its outcome there. `None` if it
/// was rejected before, since such requests are not counted.
fn label_of<T>(outcome: &Result<T, Failure>) -> Option<bool> {
    match outcome {
        Err(Failure::Client(ClientError::RequestTooManyRequests)) => None,
        Err(Failure::Client(ClientError::ContextDeadlineExceeded)) => Some(false),
        _ => Some(true),
    }
}

/// Encodes an entry. A function of its own, so that the large request does not become part of the caller's future.
fn encode<R: EntryRequest>(id: Ticket, caller: Caller, fill: impl FnOnce(&mut R)) -> Bytes {
    let header = RequestHeader { id, username: caller.username, auth_revision: caller.auth_revision };
    let mut request = R::with_header(header);
    fill(&mut request);
    Bytes::from(request.encode_to_vec())
}

/// Runs blocking work on a thread for disk reads; skips it if the caller gives up before its turn.
pub fn on_reader_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, Failure>> {
    runtime::run_blocking(work).map_err(|_| Failure::Client(ClientError::Stopped))
}
