//! The calls of a gateway that must change nothing. A call that is not listed here is refused.

use access::table::{self, Call};
use grpc::framing::PREFIX_BYTES;
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, TxnRequest};
use tonic::Status;

/// Calls that change nothing, whatever their request. A login only issues a token.
const READS: &[Call] = &[
    table::RANGE,
    table::RANGE_STREAM,
    table::WATCH,
    table::LEASE_TIME_TO_LIVE,
    table::LEASE_LEASES,
    table::MEMBER_LIST,
    table::STATUS,
    table::HASH,
    table::HASH_KV,
    table::SNAPSHOT,
    table::AUTH_STATUS,
    table::AUTHENTICATE,
    table::USER_GET,
    table::USER_LIST,
    table::ROLE_GET,
    table::ROLE_LIST,
    table::LEADER,
    table::OBSERVE,
    table::USAGE,
    table::TOP,
    table::AUDIT_STATUS,
    table::ARCHIVE_STATUS,
];

pub fn refusal() -> Status {
    Status::permission_denied("the console is read-only: start etcd with --console-write")
}

pub fn check_method(rpc: &str) -> Result<(), Status> {
    if READS.iter().any(|call| call.path == rpc) { Ok(()) } else { Err(refusal()) }
}

/// Checks a unary call. `frame` is what the service would get, so no spelling of the JSON can mislead the check.
pub fn check_request(rpc: &str, frame: &[u8]) -> Result<(), Status> {
    let message = frame.get(PREFIX_BYTES..).unwrap_or_default();
    let only_reads = if rpc == table::TXN.path {
        TxnRequest::decode(message).is_ok_and(|txn| state::checks::is_read_only(&txn))
    } else if rpc == table::ALARM_GET.path {
        AlarmRequest::decode(message).is_ok_and(|alarm| alarm.action == AlarmAction::Get as i32)
    } else {
        return check_method(rpc);
    };
    if only_reads { Ok(()) } else { Err(refusal()) }
}
