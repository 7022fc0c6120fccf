//! Proposes a lease checkpoint in the name of a follower: no client can request one, and a leader creates one only
//! every five minutes.

use super::members::{RunningMember, limited};
use crate::BoxError;
use crate::cluster::hostile::http;
use client::methods;
use prost::Message as _;
use proto::etcdserverpb::{
    InternalRaftRequest, LeaseCheckpoint, LeaseCheckpointRequest, MemberListRequest, RequestHeader,
};
use proto::raftpb::{Entry, Message, MessageType};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Makes the leader append a checkpoint that one of its followers proposes. Returns the HTTP status.
pub async fn checkpoint(
    leader: &RunningMember,
    follower: u64,
    id: u64,
    remaining: LeaseCheckpoint,
) -> Result<u16, BoxError> {
    let known = limited(&leader.client).call(&methods::MEMBER_LIST, MemberListRequest::default()).await?;
    let cluster = known.header.map_or(0, |header| header.cluster_id);
    let request = InternalRaftRequest {
        header: Some(RequestHeader { id, ..RequestHeader::default() }),
        lease_checkpoint: Some(LeaseCheckpointRequest { checkpoints: vec![remaining] }),
        ..InternalRaftRequest::default()
    };
    let proposal = Message {
        msg_type: MessageType::MsgProp.into(),
        to: leader.id,
        from: follower,
        entries: vec![Entry { data: request.encode_to_vec().into(), ..Entry::default() }],
        ..Message::default()
    };
    let headers = [
        ("X-Server-From", format!("{follower:x}")),
        ("X-Server-Version", "3.5.0".to_owned()),
        ("X-Min-Cluster-Version", "3.0.0".to_owned()),
        ("X-Etcd-Cluster-ID", format!("{cluster:x}")),
        ("X-Raft-To", format!("{:x}", leader.id)),
    ];
    let address = &leader.process.listen;
    let bytes = http::request("POST", "/raft", &headers, &proposal.encode_to_vec());
    let address = format!("{}:{}", address.host, address.peer_port);
    Ok(http::exchange(&address, &bytes, false, TIMEOUT).await?.status)
}
