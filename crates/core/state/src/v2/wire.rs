//! Encoding of v2 requests in entries. etcd does not require their strings to be UTF-8.

use bytes::Bytes;
use prost::encoding::{bool, int64, string, uint64};
use prost::{DecodeError, Message};
use proto::etcdserverpb::V2Request;

/// The string fields of a request as bytes.
#[derive(Clone, PartialEq, Message)]
struct TextFields {
    #[prost(bytes = "bytes", tag = "2")]
    method: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    val: Bytes,
    #[prost(bytes = "bytes", tag = "6")]
    prev_value: Bytes,
}

/// The other fields of a request.
#[derive(Clone, PartialEq, Message)]
struct OtherFields {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(bool, tag = "5")]
    dir: bool,
    #[prost(uint64, tag = "7")]
    prev_index: u64,
    #[prost(bool, optional, tag = "8")]
    prev_exist: Option<bool>,
    #[prost(int64, tag = "9")]
    expiration: i64,
    #[prost(bool, tag = "10")]
    wait: bool,
    #[prost(uint64, tag = "11")]
    since: u64,
    #[prost(bool, tag = "12")]
    recursive: bool,
    #[prost(bool, tag = "13")]
    sorted: bool,
    #[prost(bool, tag = "14")]
    quorum: bool,
    #[prost(int64, tag = "15")]
    time: i64,
    #[prost(bool, tag = "16")]
    stream: bool,
    #[prost(bool, optional, tag = "17")]
    refresh: Option<bool>,
}

/// Decodes a request. Each byte that is not UTF-8 becomes a replacement character, as in the JSON of etcd's snapshots
/// and responses.
pub fn decode_request(data: &Bytes) -> Result<V2Request, DecodeError> {
    if let Ok(request) = V2Request::decode(data.clone()) {
        return Ok(request);
    }
    let (texts, rest) = (TextFields::decode(data.clone())?, OtherFields::decode(data.clone())?);
    Ok(V2Request {
        id: rest.id,
        method: text(&texts.method),
        path: text(&texts.path),
        val: text(&texts.val),
        dir: rest.dir,
        prev_value: text(&texts.prev_value),
        prev_index: rest.prev_index,
        prev_exist: rest.prev_exist,
        expiration: rest.expiration,
        wait: rest.wait,
        since: rest.since,
        recursive: rest.recursive,
        sorted: rest.sorted,
        quorum: rest.quorum,
        time: rest.time,
        stream: rest.stream,
        refresh: rest.refresh,
    })
}

/// Encodes a request like etcd: all fields, including zero values, except absent optional ones.
pub fn encode_request(r: &V2Request) -> Vec<u8> {
    let mut out = Vec::with_capacity(96 + r.path.len() + r.val.len() + r.prev_value.len());
    uint64::encode(1, &r.id, &mut out);
    string::encode(2, &r.method, &mut out);
    string::encode(3, &r.path, &mut out);
    string::encode(4, &r.val, &mut out);
    bool::encode(5, &r.dir, &mut out);
    string::encode(6, &r.prev_value, &mut out);
    uint64::encode(7, &r.prev_index, &mut out);
    if let Some(prev_exist) = &r.prev_exist {
        bool::encode(8, prev_exist, &mut out);
    }
    int64::encode(9, &r.expiration, &mut out);
    bool::encode(10, &r.wait, &mut out);
    uint64::encode(11, &r.since, &mut out);
    bool::encode(12, &r.recursive, &mut out);
    bool::encode(13, &r.sorted, &mut out);
    bool::encode(14, &r.quorum, &mut out);
    int64::encode(15, &r.time, &mut out);
    bool::encode(16, &r.stream, &mut out);
    if let Some(refresh) = &r.refresh {
        bool::encode(17, refresh, &mut out);
    }
    out
}

/// Converts bytes to text. Each byte that is not UTF-8 becomes one replacement character.
pub fn text(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        out.push_str(chunk.valid());
        out.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `PUT /foo value=bar` as written by Debian's 3.4.23.
    #[test]
    fn zeros_are_written() {
        let request =
            V2Request { id: 5, method: "PUT".into(), path: "/1/foo".into(), val: "bar".into(), ..V2Request::default() };
        let mut want = vec![8, 5, 0x12, 3];
        want.extend(b"PUT\x1a\x06/1/foo\x22\x03bar\x28\0\x32\0\x38\0\x48\0\x50\0\x58\0\x60\0\x68\0\x70\0\x78\0");
        want.extend([0x80, 1, 0]);
        assert_eq!(encode_request(&request), want);
        assert_eq!(decode_request(&want.into()), Ok(request));
    }

    #[test]
    fn text_need_not_be_utf_8() {
        let request = V2Request {
            id: 7,
            method: "PUT".into(),
            path: "/1/a".into(),
            val: "x?\u{e9}??".into(),
            dir: true,
            prev_value: "old".into(),
            prev_index: 9,
            prev_exist: Some(false),
            expiration: 5,
            wait: true,
            since: 3,
            recursive: true,
            sorted: true,
            quorum: true,
            time: 11,
            stream: true,
            refresh: Some(true),
        };
        let data = Bytes::from(request.encode_to_vec());
        assert_eq!(decode_request(&data), Ok(request.clone()));
        // 0xe2 0x82 is an incomplete character.
        let broken: Vec<u8> = data.iter().map(|b| if *b == b'?' { 0xff } else { *b }).collect();
        let at = broken.iter().rposition(|b| *b == 0xff).unwrap();
        let mut broken = broken;
        broken[at - 1] = 0xe2;
        broken[at] = 0x82;
        let read = decode_request(&broken.into()).unwrap();
        assert_eq!(read, V2Request { val: "x\u{fffd}\u{e9}\u{fffd}\u{fffd}".into(), ..request });
        assert!(decode_request(&Bytes::from_static(b"\x0f")).is_err());
    }
}
