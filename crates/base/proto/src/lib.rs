//! The messages of all wire and disk formats of etcd, and its client-visible errors.
//!
//! `cargo xtask codegen` generates the messages from the `.proto` files in `/proto`. The crate knows no transport:
//! [`calls`] only says what each call is.
//!
//! The packages `raftpb`, `walpb` and `snappb` are proto2 in etcd and proto3 here: fields that are zero are not
//! encoded, and missing fields are decoded as zero. All releases since 3.4 can read that. Where a release expects
//! fields that are always present, as in HardState, the crate `wal` encodes them.

pub mod calls;
pub mod errors;
mod holdings;
pub mod keys;
pub mod peer;
mod search;
mod secrets;
pub mod states;

macro_rules! packages {
    ($($(#[$doc:meta])* $name:ident, $file:literal;)*) => {
        $(
            $(#[$doc])*
            #[allow(clippy::all, reason = "generated code")]
            #[rustfmt::skip]
            pub mod $name {
                include!(concat!("generated/", $file));
            }
        )*
    };
}

packages! {
    /// Users, roles and permissions.
    authpb, "authpb.rs";
    /// Requests and responses of the v3 services, and the requests that raft entries carry.
    etcdserverpb, "etcdserverpb.rs";
    /// The gRPC health protocol.
    health, "grpc.health.v1.rs";
    /// Leases as stored, and the requests about them between members.
    leasepb, "leasepb.rs";
    /// Member attributes and the cluster version in raft entries.
    membershippb, "membershippb.rs";
    /// Key-value pairs and events.
    mvccpb, "mvccpb.rs";
    /// The calls that only Quorate has: usage, activity, the archive, `doctor` and the autopilot.
    quoratepb, "quoratepb.rs";
    /// Raft messages, entries and configurations.
    raftpb, "raftpb.rs";
    /// The format of snapshot files.
    snappb, "snappb.rs";
    /// The election service.
    v3electionpb, "v3electionpb.rs";
    /// The lock service.
    v3lockpb, "v3lockpb.rs";
    /// Records of the write-ahead log.
    walpb, "walpb.rs";
}

/// Another name for [`quoratepb`], which docs/rust-client.md shows.
pub use quoratepb as reports;

/// Messages up to this length are encoded on the stack first.
const SHORT_BYTES: usize = 128;

/// Encodes a message whose encoded length is `length`. Short messages are encoded on the stack and copied, which is
/// faster than a growable buffer that checks its capacity at each byte.
pub fn encode(message: &impl prost::Message, length: usize, out: &mut impl bytes::BufMut) {
    match [0; SHORT_BYTES].get_mut(..length) {
        Some(on_stack) => {
            message.encode_raw(&mut &mut *on_stack);
            out.put_slice(on_stack);
        }
        None => message.encode_raw(out),
    }
}

impl raftpb::ConfChange {
    /// The data of its log entry. ID, type and member are there even if they are zero, as in every release of etcd,
    /// whose tools rely on it.
    pub fn to_entry_data(&self) -> bytes::Bytes {
        use prost::encoding::{self, int32, uint64};
        let mut data = Vec::new();
        uint64::encode(1, &self.id, &mut data);
        int32::encode(2, &self.change_type, &mut data);
        uint64::encode(3, &self.node_id, &mut data);
        if !self.context.is_empty() {
            encoding::bytes::encode(4, &self.context, &mut data);
        }
        data.into()
    }
}

impl raftpb::MessageType {
    /// Whether members use this message only internally. Such messages are rejected if they arrive from a peer.
    pub fn is_local(self) -> bool {
        use raftpb::MessageType::*;
        match self {
            MsgHup | MsgBeat | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum | MsgStorageAppend
            | MsgStorageAppendResp | MsgStorageApply | MsgStorageApplyResp => true,
            MsgProp | MsgApp | MsgAppResp | MsgVote | MsgVoteResp | MsgSnap | MsgHeartbeat | MsgHeartbeatResp
            | MsgTransferLeader | MsgTimeoutNow | MsgReadIndex | MsgReadIndexResp | MsgPreVote | MsgPreVoteResp
            | MsgForgetLeader => false,
        }
    }
}
