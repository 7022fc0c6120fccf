//! Extracts what the applier needs to know about an entry before it is applied. Reads only the outermost fields.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use proto::raftpb::{ConfChange, Entry, EntryType};
use state::v2::CLUSTER_PREFIX;

/// The relevant fields of `InternalRaftRequest`.
const FIELD_ID: u32 = 1;
const FIELD_HEADER: u32 = 100;
const FIELD_USER_ADD: u32 = 1100;
const FIELD_USER_CHANGE_PASSWORD: u32 = 1103;
/// Lease checkpoint, auth status, cluster version, member attributes, downgrade info and test.
const NEWER_FIELDS: [u32; 6] = [11, 1013, 1300, 1301, 1302, 9900];
/// A v2 request as written by releases up to 3.5: its method (the same field number contains the v2 request in a v3
/// request) and its path.
const FIELD_V2: u32 = 2;
const FIELD_V2_PATH: u32 = 3;
/// The id in the header.
const FIELD_HEADER_ID: u32 = 1;

/// Whether and for what an entry contains a v2 request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum V2Form {
    #[default]
    None,
    /// Sets member attributes or the cluster version, as members up to cluster version 3.5 do.
    Cluster,
    Keys,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct EntrySummary {
    /// The ticket of the proposer; 0 = none.
    pub id: u64,
    /// Whether the entry may contain a plain password.
    pub may_hold_password: bool,
    /// Whether older releases may not know this kind of entry.
    pub may_need_newer: bool,
    pub v2: V2Form,
}

/// Summarizes an entry. Entries that are not v3 requests give the default, which requires nothing.
pub(super) fn summarize(entry: &Entry) -> EntrySummary {
    if entry.entry_type == EntryType::EntryNormal as i32 {
        peek_fields(&entry.data).unwrap_or_default()
    } else {
        let change = <ConfChange as prost::Message>::decode(entry.data.clone());
        EntrySummary { id: change.map_or(0, |change| change.id), ..EntrySummary::default() }
    }
}

/// Whether this is the data of an entry of the v2 API: a write, a quorum read or the time for expiry.
pub(crate) fn is_v2_key_request(data: &[u8]) -> bool {
    peek_fields(data).is_some_and(|summary| summary.v2 == V2Form::Keys)
}

fn peek_fields(mut data: &[u8]) -> Option<EntrySummary> {
    let mut summary = EntrySummary::default();
    while !data.is_empty() {
        let (tag, wire_type) = decode_key(&mut data).ok()?;
        match (tag, wire_type) {
            (FIELD_ID, WireType::Varint) => {
                let id = decode_varint(&mut data).ok()?;
                if id != 0 {
                    summary.id = id;
                }
            }
            (FIELD_HEADER, WireType::LengthDelimited) => {
                let header = take(&mut data)?;
                if summary.id == 0 {
                    summary.id = header_id(header)?;
                }
            }
            (FIELD_V2, WireType::LengthDelimited) => {
                take(&mut data)?;
                summary.v2 = V2Form::Keys;
            }
            (FIELD_V2_PATH, WireType::LengthDelimited) if summary.v2 != V2Form::None => {
                if take(&mut data)?.starts_with(CLUSTER_PREFIX.as_bytes()) {
                    summary.v2 = V2Form::Cluster;
                }
            }
            _ => {
                summary.may_hold_password |= matches!(tag, FIELD_USER_ADD | FIELD_USER_CHANGE_PASSWORD);
                summary.may_need_newer |= NEWER_FIELDS.contains(&tag);
                skip_field(wire_type, tag, &mut data, DecodeContext::default()).ok()?;
            }
        }
    }
    Some(summary)
}

fn header_id(mut header: &[u8]) -> Option<u64> {
    while !header.is_empty() {
        let (tag, wire_type) = decode_key(&mut header).ok()?;
        if (tag, wire_type) == (FIELD_HEADER_ID, WireType::Varint) {
            return decode_varint(&mut header).ok();
        }
        skip_field(wire_type, tag, &mut header, DecodeContext::default()).ok()?;
    }
    Some(0)
}

fn take<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(decode_varint(data).ok()?).ok()?;
    let (head, tail) = data.split_at_checked(len)?;
    *data = tail;
    Some(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::etcdserverpb::{AuthUserAddRequest, InternalRaftRequest, PutRequest, RequestHeader, V2Request};

    fn of(request: InternalRaftRequest) -> EntrySummary {
        summarize(&Entry { data: request.encode_to_vec().into(), ..Entry::default() })
    }

    #[test]
    fn finds_the_ticket() {
        let header = Some(RequestHeader { id: 77, ..RequestHeader::default() });
        let put = Some(PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() });
        let request = InternalRaftRequest { header, put, ..InternalRaftRequest::default() };
        assert_eq!(of(request.clone()), EntrySummary { id: 77, ..EntrySummary::default() });
        assert_eq!(of(InternalRaftRequest { id: 5, ..request.clone() }).id, 5);
        let auth_user_add = Some(AuthUserAddRequest::default());
        assert!(of(InternalRaftRequest { auth_user_add, ..request }).may_hold_password);
    }

    #[test]
    fn other_entries_ask_for_nothing_special() {
        assert_eq!(summarize(&Entry::default()), EntrySummary::default());
        for (path, form) in [("/1/a", V2Form::Keys), ("/0/version", V2Form::Cluster)] {
            let v2 = V2Request { id: 9, method: "PUT".into(), path: path.into(), ..V2Request::default() };
            let seen = summarize(&Entry { data: v2.encode_to_vec().into(), ..Entry::default() });
            assert_eq!(seen, EntrySummary { id: 9, v2: form, ..EntrySummary::default() });
        }
        assert_eq!(summarize(&Entry { data: vec![0xff; 30].into(), ..Entry::default() }), EntrySummary::default());
    }

    #[test]
    fn the_ticket_is_found_wherever_another_encoder_puts_it() {
        // The header, field 100, has a user name before its ID 7.
        let header = [0xa2, 0x06, 5, 0x12, 1, b'u', 0x08, 7];
        let id_of = |parts: &[&[u8]]| summarize(&Entry { data: parts.concat().into(), ..Entry::default() }).id;
        assert_eq!([id_of(&[&header]), id_of(&[&header, &[0x08, 0]]), id_of(&[&header, &[0x08, 5]])], [7, 7, 5]);
        assert_eq!(id_of(&[&[0xa2, 0x06, 0]]), 0);
    }

    #[test]
    fn newer_kinds_of_requests_are_noticed_and_a_range_is_no_v2_path() {
        let lease_checkpoint = Some(Default::default());
        let header = Some(RequestHeader { id: 1, ..RequestHeader::default() });
        assert!(of(InternalRaftRequest { header, lease_checkpoint, ..InternalRaftRequest::default() }).may_need_newer);
        let data = [&[0x1a, CLUSTER_PREFIX.len() as u8], CLUSTER_PREFIX.as_bytes()].concat().into();
        assert_eq!(summarize(&Entry { data, ..Entry::default() }).v2, V2Form::None);
    }
}
