//! The service registry (docs/services.md): its records, the state of health checks, and the answers of DNS.
//!
//! This crate has no sockets, no clock and no randomness of its own. An instance is one ordinary key, which also holds
//! its health. Members change it only by a comparison with its revision, so any number of them may try at once.

mod catalog;
mod check;
pub mod checker;
pub mod dns;
pub mod export;
mod instance;
mod mass_failure;
mod messages;
mod names;
mod networks;
pub mod prometheus;

pub use catalog::Catalog;
pub use check::{Check, CheckSpec, Endpoint, Probe, Protocol};
pub use instance::{Change, Instance, OUTPUT_BYTES_MAX, Record, Status};
pub use messages::read_file;
pub use names::{Host, InstanceId, Key, PREFIX, ServiceFilter, check_name, key_range, split_address};
pub use networks::Networks;

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, compare};

/// A put or a deletion that applies only while some keys are unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Keys with their `mod_revision`; 0 for one that must not exist.
    pub unchanged: Vec<(String, i64)>,
    pub key: String,
    /// `None` deletes the key.
    pub value: Option<Vec<u8>>,
    pub lease: i64,
}

impl Write {
    pub fn into_txn(self) -> TxnRequest {
        let compare = |(key, revision): (String, i64)| Compare {
            key: key.into(),
            result: compare::CompareResult::Equal as i32,
            target: compare::CompareTarget::Mod as i32,
            target_union: Some(compare::TargetUnion::ModRevision(revision)),
            ..Compare::default()
        };
        let (key, lease) = (self.key.into(), self.lease);
        let request = Some(match self.value {
            Some(value) => Request::RequestPut(PutRequest { key, value: value.into(), lease, ..Default::default() }),
            None => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        });
        let compare = self.unchanged.into_iter().map(compare).collect();
        TxnRequest { compare, success: vec![RequestOp { request }], failure: Vec::new() }
    }
}

/// A hash that must be the same on all members and in all releases, because they use it to divide the checks.
fn hash(parts: &[&[u8]]) -> u64 {
    use std::hash::Hasher;
    let mut hasher = fnv::FnvHasher::default();
    parts.iter().for_each(|part| hasher.write(part));
    // The last bytes hardly reach the high bits of FNV.
    let mixed = (hasher.finish() ^ (hasher.finish() >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

/// Other people's text in a message.
fn quoted(text: &str) -> String {
    gotext::quote(&text[..text.floor_char_boundary(100)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_a_transaction_on_unchanged_keys() {
        let txn = |value| Write { unchanged: vec![("a".into(), 5)], key: "b".into(), value, lease: 7 }.into_txn();
        let put = PutRequest { key: "b".into(), value: "v".into(), lease: 7, ..PutRequest::default() };
        let delete = DeleteRangeRequest { key: "b".into(), ..DeleteRangeRequest::default() };
        let cases = [(Some(b"v".to_vec()), Request::RequestPut(put)), (None, Request::RequestDeleteRange(delete))];
        for (value, request) in cases {
            let compare = vec![proto::keys::equals("a".into(), compare::TargetUnion::ModRevision(5))];
            let success = vec![proto::keys::operation(request)];
            assert_eq!(txn(value), TxnRequest { compare, success, failure: Vec::new() });
        }
    }
}
