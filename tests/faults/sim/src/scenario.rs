//! Scripted scenarios: a cluster without random events that a test controls step by step, with all checkers active.

use std::time::Duration;

use bytes::Bytes;
use node::loops::ApplierMessage;
use node::{Event, NodeResponse, Role};
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest, PutRequest, RangeRequest,
    RangeResponse,
};
use state::{ApplyError, ApplyResponse, StateView};

use crate::check::{WatchCheck, WatchFilter};
use crate::operator::Change;
use crate::options::Options;
use crate::simulation::{Requester, Simulation};
use crate::watcher::SimulatedWatcher;

/// The result of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum CallResult {
    Applied(Result<ApplyResponse, ApplyError>),
    Node(NodeResponse),
    /// The linearizable read can be served.
    ReadReady,
}

/// A call in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call(u64);

/// The longest time that a scenario waits for a condition.
const LONG: Duration = Duration::from_mins(1);

/// A scripted simulation.
pub struct Scenario {
    simulation: Simulation,
}

impl Scenario {
    /// Creates a cluster with this number of members. Returns after all members have started and there is a leader.
    pub fn new(members: usize, tune: impl FnOnce(&mut Options)) -> Self {
        let mut options = Options::scripted(1, members);
        tune(&mut options);
        let mut simulation = Simulation::new(options);
        simulation.start_members();
        let mut scenario = Self { simulation };
        scenario.until("all members are started and know the cluster version", |scenario| {
            (0..members).all(|member| {
                scenario.running(member) && {
                    let view = scenario.view(member);
                    view.versions().cluster.is_some() && view.members().iter().all(|m| m.is_started())
                }
            })
        });
        scenario
    }

    /// Advances the simulated time.
    pub fn pass(&mut self, time: Duration) {
        let end = self.simulation.schedule.now() + time;
        self.simulation.run_until(end);
    }

    /// Advances the simulated time until a condition is true.
    pub fn until(&mut self, condition: &str, holds: impl Fn(&Scenario) -> bool) {
        let end = self.now() + LONG;
        while !holds(self) {
            assert!(self.now() < end && self.simulation.step_once(), "timeout while waiting until {condition}");
        }
    }

    /// The true time.
    pub fn now(&self) -> Duration {
        self.simulation.schedule.now()
    }

    /// Whether the member is running.
    pub fn running(&self, member: usize) -> bool {
        self.simulation.hosts[member].running.is_some()
    }

    /// The status of the member's node.
    pub fn status(&self, member: usize) -> node::Status {
        let running = self.simulation.hosts[member].running.as_ref();
        running.unwrap_or_else(|| panic!("m{member} does not run")).booted.node.status()
    }

    /// The state of the member.
    pub fn view(&self, member: usize) -> StateView {
        let running = self.simulation.hosts[member].running.as_ref();
        running.unwrap_or_else(|| panic!("m{member} does not run")).booted.reader.view()
    }

    /// The id of a member.
    pub fn id(&self, member: usize) -> u64 {
        self.simulation.hosts[member].id
    }

    /// The number of members so far, including removed ones.
    pub fn host_count(&self) -> usize {
        self.simulation.hosts.len()
    }

    /// The current leader. Waits for one if necessary.
    pub fn leader(&mut self) -> usize {
        self.until("there is a leader", |scenario| scenario.simulation.current_leader().is_some());
        self.simulation.current_leader().expect("just found")
    }

    /// A running member that is not the leader.
    pub fn follower(&mut self) -> usize {
        let leader = self.leader();
        (0..self.host_count()).find(|member| *member != leader && self.running(*member)).expect("more than one member")
    }

    /// The number of snapshots whose transfer has begun.
    pub fn snapshots_sent(&self) -> u64 {
        self.simulation.statistics.snapshots_sent
    }

    /// The number of the member's log segments.
    pub fn segments(&self, member: usize) -> usize {
        let host = &self.simulation.hosts[member];
        let running = host.running.as_ref().unwrap_or_else(|| panic!("m{member} does not run"));
        running.booted.dir.segments_around(&host.disk, 0).expect("a readable disk").1
    }

    /// The number of installed snapshots.
    pub fn snapshots_installed(&self) -> u64 {
        self.simulation.statistics.snapshots_installed
    }

    /// Whether the member considers itself leader.
    pub fn is_leader(&self, member: usize) -> bool {
        self.running(member) && self.status(member).role == Role::Leader
    }

    fn ticket(&mut self, member: usize) -> u64 {
        let running = self.simulation.hosts[member].running.as_mut();
        let running = running.unwrap_or_else(|| panic!("m{member} does not run"));
        let ticket = running.booted.ids.next();
        running.waiting.insert(ticket, Requester::Scenario);
        ticket
    }

    /// Proposes a request on a member.
    pub fn propose(&mut self, member: usize, request: InternalRaftRequest) -> Call {
        let ticket = self.ticket(member);
        if request.lease_revoke.is_some() {
            self.simulation.leases.client_revokes(ticket);
        }
        self.simulation.propose(member, ticket, request);
        Call(ticket)
    }

    /// Requests a linearizable read on a member.
    pub fn request_read(&mut self, member: usize) -> Call {
        let ticket = self.ticket(member);
        self.simulation.handle(member, Event::ReadIndex { ticket });
        Call(ticket)
    }

    /// The result of a call, if available.
    pub fn result(&self, call: Call) -> Option<&CallResult> {
        self.simulation.scenario_results.get(&call.0)
    }

    /// Waits for the result of a call.
    pub fn wait(&mut self, call: Call) -> CallResult {
        self.until("the call is answered", |scenario| scenario.result(call).is_some());
        self.result(call).cloned().expect("just found")
    }

    fn applied(&mut self, member: usize, request: InternalRaftRequest) -> ApplyResponse {
        let call = self.propose(member, request);
        match self.wait(call) {
            CallResult::Applied(Ok(outcome)) => outcome,
            other => panic!("refused: {other:?}"),
        }
    }

    /// Puts a key. Returns the revision.
    pub fn put(&mut self, member: usize, key: &str, value: &str, lease: i64) -> i64 {
        let put = PutRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Bytes::copy_from_slice(value.as_bytes()),
            lease,
            ..PutRequest::default()
        };
        match self.applied(member, InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() }) {
            ApplyResponse::Put(put) => put.header.map_or(0, |header| header.revision),
            other => panic!("unexpected response to a put: {other:?}"),
        }
    }

    /// Deletes one key. Returns the revision.
    pub fn delete(&mut self, member: usize, key: &str) -> i64 {
        let delete =
            DeleteRangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..DeleteRangeRequest::default() };
        let request = InternalRaftRequest { delete_range: Some(delete), ..InternalRaftRequest::default() };
        match self.applied(member, request) {
            ApplyResponse::DeleteRange(delete) => delete.header.map_or(0, |header| header.revision),
            other => panic!("unexpected response to a deletion: {other:?}"),
        }
    }

    /// Compacts the history.
    pub fn compact(&mut self, member: usize, revision: i64) {
        let compaction = Some(CompactionRequest { revision, physical: false });
        self.applied(member, InternalRaftRequest { compaction, ..InternalRaftRequest::default() });
    }

    /// Requests a compaction without waiting for the response.
    pub fn compact_without_waiting(&mut self, member: usize, revision: i64) {
        let compaction = Some(CompactionRequest { revision, physical: false });
        self.propose(member, InternalRaftRequest { compaction, ..InternalRaftRequest::default() });
    }

    /// Grants a lease.
    pub fn grant(&mut self, member: usize, id: i64, ttl: i64) {
        let lease_grant = Some(LeaseGrantRequest { id, ttl });
        self.applied(member, InternalRaftRequest { lease_grant, ..InternalRaftRequest::default() });
    }

    /// Applies a request, which must succeed.
    pub fn apply(&mut self, member: usize, request: InternalRaftRequest) -> ApplyResponse {
        self.applied(member, request)
    }

    /// Sends a keep-alive for a lease to this member.
    pub fn keep_alive(&mut self, member: usize, lease: i64) -> NodeResponse {
        let ticket = self.ticket(member);
        self.simulation.handle(member, Event::LeaseKeepAlive { ticket, lease });
        match self.wait(Call(ticket)) {
            CallResult::Node(outcome) => {
                if let NodeResponse::LeaseRenewed { ttl_secs: Some(ttl_secs) } = outcome {
                    let now = self.now();
                    self.simulation.leases.renewed_by_client(lease, ttl_secs, now);
                }
                outcome
            }
            other => panic!("unexpected response to a keep-alive: {other:?}"),
        }
    }

    /// Reads all keys on a member with a linearizable read.
    pub fn read(&mut self, member: usize) -> RangeResponse {
        let call = self.request_read(member);
        assert_eq!(self.wait(call), CallResult::ReadReady);
        self.read_now(member)
    }

    /// Reads all keys on a member with a serializable read.
    pub fn read_now(&self, member: usize) -> RangeResponse {
        let request =
            RangeRequest { key: b"\0".as_slice().into(), range_end: b"\0".as_slice().into(), ..Default::default() };
        self.view(member).range_response(&request).expect("a readable database").expect("a valid range")
    }

    /// Transfers leadership to another member.
    pub fn move_leader(&mut self, to: usize) {
        let (leader, target) = (self.leader(), self.id(to));
        let ticket = self.ticket(leader);
        self.simulation.handle(leader, Event::MoveLeader { ticket, target });
        assert_eq!(self.wait(Call(ticket)), CallResult::Node(NodeResponse::LeaderMoved));
    }

    /// Changes the membership.
    pub fn change(&mut self, member: usize, change: &Change) -> NodeResponse {
        let ticket = self.ticket(member);
        self.simulation.propose_change(member, change, ticket);
        match self.wait(Call(ticket)) {
            CallResult::Node(outcome) => outcome,
            other => panic!("unexpected response to a membership change: {other:?}"),
        }
    }

    /// Isolates a member from all others.
    pub fn isolate(&mut self, member: usize) {
        let members = self.host_count();
        self.simulation.network.split(&[member].into(), members, false);
    }

    /// Drops the messages from one member to another.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.simulation.network.cut.insert((from, to));
    }

    /// Removes all network partitions.
    pub fn heal(&mut self) {
        self.simulation.network.heal();
    }

    /// Pauses a member's process for some time.
    pub fn pause(&mut self, member: usize, time: Duration) {
        self.simulation.hosts[member].paused_until = Some(self.now() + time);
    }

    /// Whether a member's process is paused.
    pub fn is_paused(&self, member: usize) -> bool {
        self.simulation.hosts[member].is_paused(self.now())
    }

    /// Stalls a member's disk for some time.
    pub fn stall_disk(&mut self, member: usize, time: Duration) {
        self.simulation.hosts[member].sync_stalled_until = self.now() + time;
    }

    /// Makes each later sync of a member take this much longer.
    pub fn slow_disk(&mut self, member: usize, sync_time: Duration) {
        self.simulation.hosts[member].sync_time = sync_time;
    }

    /// Kills a member's process, or with `power` its machine. It restarts after `back_after`.
    pub fn crash(&mut self, member: usize, power: bool, back_after: Duration) {
        self.simulation.crash_for(member, power, back_after);
    }

    /// Cuts the power of a member's machine after this number of disk operations.
    pub fn cut_power_after(&mut self, member: usize, operations: u64) {
        self.simulation.hosts[member].disk.cut_after(operations);
    }

    /// The number of starts of a member.
    pub fn starts(&self, member: usize) -> u32 {
        self.simulation.hosts[member].incarnation
    }

    /// Requests a defragmentation of a member.
    pub fn defragment(&mut self, member: usize) -> Call {
        let ticket = self.ticket(member);
        if let Some(running) = &mut self.simulation.hosts[member].running {
            running.queues.tell_applier(ApplierMessage::Defragment(ticket));
        }
        self.simulation.step(member);
        Call(ticket)
    }

    /// Whether a job on the member's backend is running.
    pub fn is_committing(&self, member: usize) -> bool {
        self.simulation.hosts[member].running.as_ref().is_some_and(|running| running.queues.is_committing())
    }

    /// Creates a watcher that starts at this revision, without a connection.
    pub fn watcher(&mut self, filter: WatchFilter, from: i64) -> usize {
        self.simulation.watchers.push(SimulatedWatcher::new(WatchCheck::new(filter, from)));
        self.simulation.watchers.len() - 1
    }

    /// Connects a watcher to a member. It continues at its next revision.
    pub fn attach(&mut self, watcher: usize, member: usize) {
        self.simulation.detach(watcher);
        assert!(self.simulation.attach(watcher, member), "m{member} does not accept connections");
    }

    /// Requests the progress of a watcher's stream.
    pub fn request_progress(&mut self, watcher: usize) {
        self.simulation.request_progress(watcher);
    }

    /// Lets a watcher read its stream. Returns its total numbers of events and progress notifications.
    pub fn drain(&mut self, watcher: usize) -> (u64, u64) {
        self.simulation.read_watcher(watcher);
        let check = &self.simulation.watchers[watcher].check;
        (check.events, check.progress_notifications)
    }

    /// Lets a watcher read until it has received everything.
    pub fn drain_all(&mut self, watcher: usize) -> u64 {
        let end = self.now() + LONG;
        while self.simulation.watchers[watcher].check.next_missing(&self.simulation.consensus.model).is_some() {
            assert!(self.now() < end, "the watcher has not received all events");
            self.pass(Duration::from_millis(10));
            self.drain(watcher);
        }
        self.simulation.watchers[watcher].check.events
    }

    /// The newest revision according to the log.
    pub fn revision(&self) -> i64 {
        self.simulation.consensus.model.revision
    }

    /// Whether the lease exists according to the log.
    pub fn has_lease(&self, id: i64) -> bool {
        self.simulation.consensus.model.leases.contains_key(&id)
    }

    /// Waits until the cluster has settled, and then runs the final checks.
    pub fn check_final_state(mut self) {
        self.heal();
        self.until("all members have applied everything", |scenario| scenario.simulation.is_applied());
        for watcher in 0..self.simulation.watchers.len() {
            if self.simulation.watchers[watcher].is_attached() {
                self.drain_all(watcher);
            }
        }
        self.simulation.check_members();
    }
}
