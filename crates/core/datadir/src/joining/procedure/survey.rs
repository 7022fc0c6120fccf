//! Turns the answers of some client URLs into a [`Survey`].

use autopilot::stored::{self, SettingKeys};
use proto::etcdserverpb::{Member, RangeResponse, StatusResponse};
use proto::quoratepb::AutopilotStatusResponse;

use super::{CallError, Host};
use crate::joining::{Answer, ClusterView, Survey};

/// Whom a survey asks. A URL stands for all addresses of its host name.
#[derive(Clone, Copy, Debug)]
pub enum Addresses<'a> {
    /// The URLs of `--join`.
    OfJoin,
    Urls(&'a [String]),
}

pub struct Asked<C> {
    pub address: String,
    pub answer: Answer,
    /// `None` if no member was reached.
    pub connection: Option<C>,
}

/// A survey, and the connection to each address that a member has answered at.
pub struct Found<C> {
    pub survey: Survey,
    connections: Vec<Option<C>>,
}

impl<C> Found<C> {
    /// [`Survey::cluster`], with the cluster's ID and a connection to the member that has answered.
    pub fn cluster(&self) -> Option<(u64, &ClusterView, &C)> {
        let (position, view) = self.survey.cluster()?;
        let (_, Answer::Member { cluster_id, .. }) = self.survey.answers[position] else { return None };
        Some((cluster_id, view, self.connections[position].as_ref()?))
    }
}

/// `turn` rotates the addresses, so that a member which refuses a change is not asked for ever.
pub async fn survey<H: Host>(host: &H, addresses: Addresses<'_>, turn: usize) -> Found<H::Connection> {
    let mut asked = host.ask(addresses).await;
    let first = turn.checked_rem(asked.len()).unwrap_or(0);
    asked.rotate_left(first);
    let (answers, connections) =
        asked.into_iter().map(|asked| ((asked.address, asked.answer), asked.connection)).unzip();
    Found { survey: Survey { answers, ..Survey::default() }, connections }
}

/// The calls of the client API by which a member shows its cluster.
pub trait MemberCalls {
    /// A linearizable read.
    async fn range(&self, key: &'static [u8], end: &'static [u8]) -> Result<RangeResponse, CallError>;

    /// A linearizable list, if the member's release has that.
    async fn members(&self) -> Result<Vec<Member>, CallError>;

    async fn autopilot_status(&self) -> Result<AutopilotStatusResponse, CallError>;
}

/// The answer of the member that has this status.
pub async fn ask_member(calls: &impl MemberCalls, status: StatusResponse) -> Answer {
    let read = match read_cluster(calls, &status).await {
        Err(NoView::Call(CallError::Denied(why))) => return Answer::Denied(why),
        read => read.map_err(|why| why.to_string()),
    };
    let header = status.header.unwrap_or_default();
    Answer::Member { cluster_id: header.cluster_id, member_id: header.member_id, read }
}

/// Why a member gives no view of its cluster.
#[derive(Debug, thiserror::Error)]
enum NoView {
    #[error("it has no leader")]
    NoLeader,
    #[error("it is a learner")]
    Learner,
    #[error("it is a proxy, which hides the members")]
    Proxy,
    #[error("{0}")]
    Settings(String),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The range comes first, because it makes the list linearizable also in etcd 3.4.
async fn read_cluster(calls: &impl MemberCalls, status: &StatusResponse) -> Result<ClusterView, NoView> {
    let leader = status.leader;
    if leader == 0 {
        return Err(NoView::NoLeader);
    }
    if status.is_learner {
        return Err(NoView::Learner);
    }
    let keys = calls.range(stored::PREFIX, stored::PREFIX_END).await?;
    let header = keys.header.unwrap_or_default();
    let resolved = SettingKeys::of_range(header.cluster_id, header.revision, &keys.kvs).resolve(None);
    let members = calls.members().await?;
    if members.is_empty() || members.iter().any(|member| member.peer_urls.is_empty()) {
        return Err(NoView::Proxy);
    }
    // Members of etcd have no such call.
    let status = calls.autopilot_status().await.unwrap_or_default();
    Ok(ClusterView::new(members, resolved.map_err(NoView::Settings)?.stored, leader, &status))
}
