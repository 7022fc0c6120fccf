//! The Cluster service: the member list and changes to it.

use super::call::admission::admit;
use crate::leader::promotion;
use bytes::Bytes;
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use member::replies::Reply;
use node::{Event, NodeResponse, Ticket, member_id};
use proto::calls::Method;
use proto::errors::ClientError;
use proto::etcdserverpb::*;
use proto::raftpb::{ConfChange, ConfChangeType};
use runtime::clock::unix_secs;
use state::members::{self, ChangeContext};
use state::{ApplyError, ApplyResponse};
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct ClusterService {
    pub handle: MemberHandle,
}

/// The result of an applied change: all members after it.
pub struct Changed {
    pub members: Vec<Member>,
}

/// Cancels the change in the node if the caller goes away before the response.
struct PendingChange<'a> {
    handle: &'a MemberHandle,
    change: Option<Ticket>,
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.change {
            self.handle.notify(Event::CancelConfChange { ticket });
        }
    }
}

/// Proposes a change and waits without a deadline of its own until it is applied. Sets the change's `id`.
pub async fn change(
    handle: &MemberHandle,
    kind: ConfChangeType,
    node_id: u64,
    context: Option<ChangeContext>,
) -> Result<Changed, Failure> {
    let ticket = handle.next_ticket();
    let context = context.map_or_else(Bytes::new, |context| context.to_json().into());
    let change = ConfChange { id: ticket, change_type: kind as i32, node_id, context };
    let mut pending = PendingChange { handle, change: Some(ticket) };
    let reply = handle.ask(ticket, Event::ProposeConfChange(change)).await;
    pending.change = None;
    match reply? {
        Reply::Node(NodeResponse::ConfChanged(Ok(ApplyResponse::Members { members, .. }))) => Ok(Changed { members }),
        Reply::Node(NodeResponse::ConfChanged(Err(ApplyError::Client(error)))) => Err(error.into()),
        Reply::Node(NodeResponse::ConfChanged(Err(other))) => Err(Failure::Other(other.to_string())),
        _ => Err(Failure::wrong_reply()),
    }
}

/// Waits until a view taken afterwards is linearizable. Like [`change`], it has no deadline of its own.
pub async fn wait_until_linearizable(handle: &MemberHandle) -> Result<(), ClientError> {
    loop {
        match handle.catch_up().await {
            Err(ClientError::Timeout) => {}
            outcome => return outcome,
        }
    }
}

/// Checks and normalizes peer URLs, and keeps their order. Refuses an empty list.
fn peer_urls(urls: &[String]) -> Result<Vec<String>, ClientError> {
    let parsed: Result<Vec<String>, _> =
        urls.iter().map(|url| usertext::parse_url(url).map(|url| url.to_string())).collect();
    parsed.ok().filter(|urls| !urls.is_empty()).ok_or(ClientError::MemberBadURLs)
}

impl ClusterService {
    /// The header of all responses about members, which carries no revision.
    fn header(&self) -> Option<ResponseHeader> {
        Some(self.handle.header(&self.handle.view(), 0))
    }
}

impl ClusterService {
    pub async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        if request.into_inner().linearizable {
            self.handle.catch_up().await.map_err(status)?;
        }
        credentials.require(&self.handle, Method::MemberList.privilege()).await.map_err(status)?;
        let view = self.handle.view();
        let header = Some(self.handle.header(&view, 0));
        Ok(Response::new(MemberListResponse { header, members: view.members().to_proto() }))
    }

    pub async fn member_add(&self, request: Request<MemberAddRequest>) -> Result<Response<MemberAddResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::MemberAdd.privilege()).await.map_err(status)?;
        let MemberAddRequest { peer_urls: urls, is_learner } = request.into_inner();
        let mut peer_urls = peer_urls(&urls).map_err(status)?;
        peer_urls.sort();
        let id = member_id(&peer_urls, "", Some(unix_secs()));
        let member = members::Member { id, peer_urls, is_learner, ..Default::default() };
        let kind = match is_learner {
            true => ConfChangeType::ConfChangeAddLearnerNode,
            false => ConfChangeType::ConfChangeAddNode,
        };
        let context = ChangeContext { member: member.clone(), is_promote: false };
        let changed = change(&self.handle, kind, id, Some(context)).await?;
        let (header, member) = (self.header(), Some(member.to_proto()));
        Ok(Response::new(MemberAddResponse { header, member, members: changed.members }))
    }

    pub async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::MemberRemove.privilege()).await.map_err(status)?;
        let id = request.into_inner().id;
        let changed = change(&self.handle, ConfChangeType::ConfChangeRemoveNode, id, None).await?;
        Ok(Response::new(MemberRemoveResponse { header: self.header(), members: changed.members }))
    }

    pub async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.require(&self.handle, Method::MemberUpdate.privilege()).await.map_err(status)?;
        let MemberUpdateRequest { id, peer_urls: urls } = request.into_inner();
        // Members of other releases would fail on an invalid URL.
        let peer_urls = peer_urls(&urls).map_err(status)?;
        // The change carries `is_learner`, so a promotion that this member has not applied yet would be reverted.
        wait_until_linearizable(&self.handle).await.map_err(status)?;
        let is_learner = self.handle.view().members().is_learner(id);
        let member = members::Member { id, peer_urls, is_learner, ..Default::default() };
        let context = ChangeContext { member, is_promote: false };
        let kind = ConfChangeType::ConfChangeUpdateNode;
        let changed = change(&self.handle, kind, id, Some(context)).await?;
        Ok(Response::new(MemberUpdateResponse { header: self.header(), members: changed.members }))
    }

    pub async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let credentials = admit(&self.handle, &request)?;
        credentials.promote(&self.handle).await.map_err(status)?;
        let members = promotion::promote(&self.handle, &credentials, request.into_inner().id).await?;
        Ok(Response::new(MemberPromoteResponse { header: self.header(), members }))
    }
}
