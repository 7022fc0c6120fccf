//! Entries that write keys, without the other fields of an `InternalRaftRequest`. That message takes about 2 KiB in memory
//! whatever it contains, which costs more to clear and move than a small put takes to apply.

use bytes::Bytes;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;

/// The fields of an `InternalRaftRequest` that such entries have.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyRequest {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(message, optional, tag = "4")]
    pub put: Option<pb::PutRequest>,
    #[prost(message, optional, tag = "5")]
    pub delete_range: Option<pb::DeleteRangeRequest>,
    #[prost(message, optional, tag = "6")]
    pub txn: Option<pb::TxnRequest>,
    #[prost(message, optional, tag = "100")]
    pub header: Option<pb::RequestHeader>,
}

/// A message that a member proposes as an entry.
pub trait EntryRequest: prost::Message + Default {
    fn with_header(header: pb::RequestHeader) -> Self;
}

impl EntryRequest for KeyRequest {
    fn with_header(header: pb::RequestHeader) -> KeyRequest {
        KeyRequest { header: Some(header), ..KeyRequest::default() }
    }
}

impl EntryRequest for pb::InternalRaftRequest {
    fn with_header(header: pb::RequestHeader) -> pb::InternalRaftRequest {
        pb::InternalRaftRequest { header: Some(header), ..Default::default() }
    }
}

/// The most compares and operations of a small transaction.
const SMALL_TXN_PARTS_MAX: usize = 4;

impl KeyRequest {
    /// Whether an entry is a transaction of a few operations on single keys, like those of Kubernetes. It then takes
    /// about as long to apply as a put.
    pub fn is_small_txn(data: &Bytes) -> bool {
        let Ok(KeyRequest { txn: Some(txn), .. }) = prost::Message::decode(data.clone()) else { return false };
        let has_one_key = |op: &pb::RequestOp| match &op.request {
            Some(Request::RequestPut(_)) => true,
            Some(Request::RequestRange(range)) => range.range_end.is_empty(),
            Some(Request::RequestDeleteRange(delete)) => delete.range_end.is_empty(),
            Some(Request::RequestTxn(_)) | None => false,
        };
        txn.compare.len() + txn.success.len() + txn.failure.len() <= SMALL_TXN_PARTS_MAX
            && txn.compare.iter().all(|compare| compare.range_end.is_empty())
            && txn.success.iter().chain(&txn.failure).all(has_one_key)
    }

    /// Whether a valid `InternalRaftRequest` has no other fields than these.
    pub fn covers(mut data: &[u8]) -> bool {
        while !data.is_empty() {
            let Ok((tag, wire_type)) = decode_key(&mut data) else { return false };
            if !matches!(tag, 1 | 4..=6 | 100) {
                return false;
            }
            if skip_field(wire_type, tag, &mut data, DecodeContext::default()).is_err() {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    #[test]
    fn a_small_transaction_has_few_operations_and_no_ranges() {
        let is_small = |requests: Vec<Request>| {
            let failure = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
            let txn = pb::TxnRequest { compare: vec![Default::default()], failure, ..Default::default() };
            KeyRequest::is_small_txn(&KeyRequest { txn: Some(txn), ..Default::default() }.encode_to_vec().into())
        };
        let read =
            |end: &'static str| Request::RequestRange(pb::RangeRequest { range_end: end.into(), ..Default::default() });
        assert!(is_small(vec![Request::RequestPut(Default::default()), read("")]));
        assert!(!is_small(vec![read("z")]));
        assert!(!is_small(vec![read(""); 4]));
        assert!(!is_small(vec![Request::RequestTxn(Default::default())]));
    }

    #[test]
    fn both_messages_have_the_same_bytes() {
        let header = pb::RequestHeader { id: 7, username: "ann".into(), auth_revision: 3 };
        let put = pb::PutRequest { key: "a".into(), value: "b".into(), ..Default::default() };
        let short = KeyRequest { put: Some(put.clone()), ..KeyRequest::with_header(header.clone()) };
        let whole = pb::InternalRaftRequest { put: Some(put), ..pb::InternalRaftRequest::with_header(header) };
        let bytes = whole.encode_to_vec();
        assert_eq!(short.encode_to_vec(), bytes);
        assert!(KeyRequest::covers(&bytes) && size_of::<KeyRequest>() < size_of::<pb::InternalRaftRequest>() / 2);
        let other = pb::InternalRaftRequest { lease_revoke: Some(Default::default()), ..whole };
        assert!(!KeyRequest::covers(&other.encode_to_vec()));
        assert!(!KeyRequest::covers(&bytes[..bytes.len() - 1]));
    }
}
