//! The calls of a gateway that must change nothing.

use grpc::framing::PREFIX_BYTES;
use prost::Message;
use proto::calls::{Changes, Method};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, TxnRequest};
use tonic::Status;

pub fn refusal() -> Status {
    Status::permission_denied("the console is read-only: start etcd with --console-write")
}

/// Checks a call whose request is not known.
pub fn check_method(rpc: &str) -> Result<(), Status> {
    match Method::of_path(rpc).ok_or_else(refusal)?.row().changes {
        Changes::Nothing | Changes::Token => Ok(()),
        Changes::Storage | Changes::Clients | Changes::ByRequest | Changes::State => Err(refusal()),
    }
}

/// Checks a unary call. `frame` is what the service would get, so no spelling of the JSON can mislead the check.
pub fn check_request(rpc: &str, frame: &[u8]) -> Result<(), Status> {
    let message = frame.get(PREFIX_BYTES..).unwrap_or_default();
    let only_reads = match Method::of_path(rpc) {
        Some(Method::Txn) => TxnRequest::decode(message).is_ok_and(|txn| state::checks::is_read_only(&txn)),
        Some(Method::Alarm) => AlarmRequest::decode(message).is_ok_and(|alarm| alarm.action == AlarmAction::Get as i32),
        _ => return check_method(rpc),
    };
    if only_reads { Ok(()) } else { Err(refusal()) }
}
