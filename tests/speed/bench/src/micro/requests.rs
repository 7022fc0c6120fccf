//! Raft and the encoding of requests.

use super::{BoxError, Round};
use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader};
use proto::raftpb::{ConfState, Message, MessageType};
use raft::{Config, MemoryStorage, RawNode};

/// The log is compacted each time it has grown by this number of entries.
const KEPT: u64 = 1000;

fn request() -> InternalRaftRequest {
    let put = PutRequest { key: "bench/0000000001".into(), value: vec![b'v'; 256].into(), ..Default::default() };
    let header = RequestHeader { id: 1 << 60, ..Default::default() };
    InternalRaftRequest { header: Some(header), put: Some(put), ..Default::default() }
}

pub fn protobuf() -> Result<Round, BoxError> {
    let request = request();
    Ok(Box::new(move || {
        let entry = Bytes::from(request.encode_to_vec());
        let decoded = InternalRaftRequest::decode(entry)?;
        if decoded.put.is_some() { Ok(()) } else { Err("the put is gone".into()) }
    }))
}

pub fn raft_step() -> Result<Round, BoxError> {
    let voters = ConfState { voters: vec![1, 2, 3], ..Default::default() };
    let config = Config { id: 1, pre_vote: false, ..Config::default() };
    let mut raw = RawNode::new(config, MemoryStorage::with_conf_state(voters))?;
    raw.campaign();
    carry_out(&mut raw)?;
    let term = raw.basic_status().hard_state.term;
    let from_peer = move |msg_type: MessageType, index| Message {
        msg_type: msg_type as i32,
        from: 2,
        to: 1,
        term,
        index,
        ..Default::default()
    };
    raw.step_peer(from_peer(MessageType::MsgVoteResp, 0))?;
    carry_out(&mut raw)?;
    let data = Bytes::from(request().encode_to_vec());
    Ok(Box::new(move || {
        raw.propose(data.clone())?;
        carry_out(&mut raw)?;
        let last = raw.basic_status().last_index;
        raw.step_peer(from_peer(MessageType::MsgAppResp, last))?;
        carry_out(&mut raw)?;
        if last % KEPT == 0 {
            raw.storage_mut().compact(last)?;
        }
        if raw.basic_status().hard_state.commit == last { Ok(()) } else { Err("it is not committed".into()) }
    }))
}

fn carry_out(raw: &mut RawNode<MemoryStorage>) -> Result<(), BoxError> {
    while raw.has_ready() {
        let ready = raw.ready();
        let storage = raw.storage_mut();
        if let Some(hard_state) = ready.hard_state {
            storage.set_hard_state(hard_state);
        }
        storage.append(&ready.entries)?;
        raw.advance();
    }
    Ok(())
}
