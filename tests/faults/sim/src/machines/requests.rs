//! Requests to a process, and what its handlers ask of its member. An error is the text that the caller would log.

use std::time::Duration;

use datadir::boot::BootedMember;
use node::{Event, NodeResponse, Proposal, ProposalKind, Status};
use operator::Machine;
use prost::Message;
use proto::etcdserverpb::{InternalRaftRequest, Member, RangeRequest, RangeResponse, RequestHeader};
use state::{ApplyResponse, StateView};

use super::tasks::Tasks;
use super::world::Pid;
use crate::member::UNIX_MILLIS_AT_START;
use crate::operator::Change;
use crate::scenario::CallResult;

/// For an answer that needs no other member.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);
/// A waiting request looks for its result at intervals that grow from the first to the second.
const POLL_INTERVALS: [Duration; 2] = [Duration::from_millis(4), Duration::from_millis(100)];

pub const NO_MEMBER: &str = "no member runs there";
pub const NO_RESPONSE: &str = "no response";

pub type Response<T> = Result<T, String>;

impl Tasks {
    /// Sends a request to whatever process runs on a machine. No partition affects a client, which has no `from`.
    pub async fn request<T>(
        &self,
        from: Option<Pid>,
        to: Machine,
        handler: impl AsyncFnOnce(Pid) -> Response<T>,
    ) -> Response<T> {
        let pid = self.travel(from, to).await?;
        let response = handler(pid).await;
        if self.travel(from, to).await? == pid { response } else { Err("connection reset".to_owned()) }
    }

    /// One way of a request. Returns the process at the server's end.
    async fn travel(&self, from: Option<Pid>, to: Machine) -> Response<Pid> {
        let delay = self.world().delay();
        self.sleep(delay).await;
        let server = self.world().processes.get(&to).map(|process| (process.pid, process.frozen.is_some()));
        let is_cut_off = from.is_some_and(|from| !self.world().passes(from.machine, to));
        let is_frozen = server.is_some_and(|(_, is_frozen)| is_frozen);
        // TCP repeats a lost packet, so only a request that loses several times out.
        let is_lost = from.is_some_and(|from| from.machine != to) && self.world().is_unlucky();
        if is_cut_off || is_frozen || (is_lost && self.world().rng.permille(200)) {
            self.sleep(ANSWER_TIMEOUT).await;
            return Err(NO_RESPONSE.to_owned());
        }
        server.map(|(pid, _)| pid).ok_or_else(|| "connection refused".to_owned())
    }

    pub async fn request_at<T>(
        &self,
        from: Pid,
        url: &str,
        handler: impl AsyncFnOnce(Pid) -> Response<T>,
    ) -> Response<T> {
        let to = self.resolve(from, url)?;
        self.request(Some(from), to, handler).await
    }

    pub fn resolve(&self, from: Pid, url: &str) -> Response<Machine> {
        let world = self.world();
        Ok(world.resolve(world.processes.get(&from.machine).ok_or(NO_MEMBER)?, url))
    }

    /// Passes a request on to the member that `from` takes for the leader.
    pub async fn request_leader<T>(&self, from: Pid, handler: impl AsyncFnOnce(Pid) -> Response<T>) -> Response<T> {
        let Status { id, leader, .. } = self.status(from)?;
        if leader == id {
            return handler(from).await;
        }
        let cluster_id = self.cluster_id(from)?;
        let url = self.view(from)?.members().get(leader).ok_or("there is no leader")?.peer_urls[0].clone();
        self.request_at(from, &url, async |pid| {
            self.require_cluster(pid, cluster_id)?;
            handler(pid).await
        })
        .await
    }

    pub fn inspect<T>(&self, pid: Pid, read: impl FnOnce(&BootedMember) -> T) -> Response<T> {
        Ok(read(&self.world().member(pid).ok_or(NO_MEMBER)?.booted))
    }

    pub fn view(&self, pid: Pid) -> Response<StateView> {
        self.inspect(pid, |booted| booted.reader.view())
    }

    pub fn status(&self, pid: Pid) -> Response<Status> {
        self.inspect(pid, |booted| booted.node.status())
    }

    pub fn members(&self, pid: Pid) -> Response<Vec<Member>> {
        Ok(self.view(pid)?.members().to_proto())
    }

    pub fn cluster_id(&self, pid: Pid) -> Response<u64> {
        self.inspect(pid, |booted| booted.cluster_id)
    }

    pub fn require_cluster(&self, pid: Pid, cluster_id: u64) -> Response<()> {
        if self.cluster_id(pid)? == cluster_id { Ok(()) } else { Err("it is of another cluster".to_owned()) }
    }

    /// Gives the node an event with a new ticket, and waits for the result.
    pub async fn ask(&self, pid: Pid, timeout: Duration, event: impl FnOnce(u64) -> Event) -> Response<CallResult> {
        let deadline = self.now() + timeout;
        let ticket = self.inspect(pid, |booted| booted.ids.next())?;
        let event = event(ticket);
        let is_change = matches!(event, Event::ProposeConfChange(_));
        self.world().member(pid).ok_or(NO_MEMBER)?.results.insert(ticket, None);
        self.world().notify(pid, event);
        let [mut interval, interval_max] = POLL_INTERVALS;
        while self.now() < deadline && self.world().member(pid).ok_or(NO_MEMBER)?.results[&ticket].is_none() {
            self.sleep(interval).await;
            interval = interval_max.min(interval * 2);
        }
        let result = self.world().member(pid).ok_or(NO_MEMBER)?.results.remove(&ticket).flatten();
        if result.is_none() && is_change {
            self.world().notify(pid, Event::CancelConfChange { ticket });
        }
        match result.ok_or(NO_RESPONSE)? {
            CallResult::Node(NodeResponse::Failed(error)) => Err(error.text().to_owned()),
            result => Ok(result),
        }
    }

    /// A view after a read index.
    pub async fn current_view(&self, pid: Pid, timeout: Duration) -> Response<StateView> {
        self.ask(pid, timeout, |ticket| Event::ReadIndex { ticket }).await?;
        self.view(pid)
    }

    /// A linearizable read. An `end` of one zero byte stands for the end of all keys.
    pub async fn range(&self, pid: Pid, key: &'static [u8], end: &'static [u8]) -> Response<RangeResponse> {
        Ok(range_of(&self.current_view(pid, REQUEST_TIMEOUT).await?, key, end))
    }

    pub async fn propose(&self, pid: Pid, request: InternalRaftRequest) -> Response<ApplyResponse> {
        let event = |ticket| {
            let header = Some(RequestHeader { id: ticket, ..RequestHeader::default() });
            let data = InternalRaftRequest { header, ..request.clone() }.encode_to_vec().into();
            Event::Propose(Proposal { ticket, data, kind: ProposalKind::Client })
        };
        let deadline = self.now() + REQUEST_TIMEOUT;
        loop {
            match self.ask(pid, deadline.saturating_sub(self.now()), event).await? {
                CallResult::Applied(result) => return result.map_err(|error| error.to_string()),
                CallResult::Node(NodeResponse::Lost) => {}
                other => panic!("the response to a proposal is {other:?}"),
            }
        }
    }

    /// Returns the members after the change.
    pub async fn change_members(&self, pid: Pid, change: Change) -> Response<Vec<Member>> {
        let unix_secs = UNIX_MILLIS_AT_START / 1000 + self.now().as_secs();
        let event = |ticket| Event::ProposeConfChange(change.request(ticket, unix_secs as i64));
        match self.ask(pid, REQUEST_TIMEOUT, event).await? {
            CallResult::Node(NodeResponse::ConfChanged(Ok(ApplyResponse::Members { members, .. }))) => Ok(members),
            CallResult::Node(NodeResponse::ConfChanged(Err(error))) => Err(error.to_string()),
            other => panic!("the response to a change of members is {other:?}"),
        }
    }
}

pub fn range_of(view: &StateView, key: &'static [u8], end: &'static [u8]) -> RangeResponse {
    let request = RangeRequest { key: key.into(), range_end: end.into(), ..RangeRequest::default() };
    view.range_response(&request).expect("a readable database").expect("the newest revision can be read")
}
