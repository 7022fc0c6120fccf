//! The JSON bodies of member lists, versions and hashes.

use bytes::Bytes;
use proto::etcdserverpb::Member;
use serde::{Deserialize, Deserializer, Serialize};
use state::Version;

use crate::host::{HashKv, Versions};

#[derive(Serialize, Deserialize)]
struct MemberJson {
    id: u64,
    #[serde(rename = "peerURLs", default, deserialize_with = "null_as_empty")]
    peer_urls: Vec<String>,
    #[serde(rename = "isLearner", default, skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(rename = "clientURLs", default, deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    client_urls: Vec<String>,
}

fn null_as_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// The response to `/members` and `/members/promote`.
pub(crate) fn members(members: &[Member]) -> Bytes {
    let list = members.iter().map(|member| MemberJson {
        id: member.id,
        peer_urls: member.peer_urls.clone(),
        is_learner: member.is_learner,
        name: member.name.clone(),
        client_urls: member.client_urls.clone(),
    });
    to_json_line(&list.collect::<Vec<_>>())
}

/// Parses a member list.
pub(crate) fn read_members(text: &[u8]) -> Result<Vec<Member>, String> {
    let list: Vec<MemberJson> = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    let mut members: Vec<Member> = list
        .into_iter()
        .map(|json| Member {
            id: json.id,
            name: json.name,
            peer_urls: json.peer_urls,
            client_urls: json.client_urls,
            is_learner: json.is_learner,
        })
        .collect();
    members.sort_by_key(|member| member.id);
    if members.first().is_some_and(|member| member.id == 0) || members.windows(2).any(|two| two[0].id == two[1].id) {
        return Err("member IDs are zero or not unique".to_owned());
    }
    Ok(members)
}

#[derive(Serialize, Deserialize)]
struct VersionsJson {
    etcdserver: String,
    etcdcluster: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    storage: Option<String>,
}

/// The response to `/version`.
pub(crate) fn versions(versions: &Versions) -> Bytes {
    let text = |version: Option<Version>, none: &str| version.map_or_else(|| none.to_owned(), |v| v.to_string());
    let has_storage = versions.server >= Version::V3_6;
    let json = VersionsJson {
        etcdserver: versions.server.to_string(),
        etcdcluster: text(versions.cluster, "not_decided"),
        storage: has_storage.then(|| text(versions.storage, "unknown")),
    };
    // As in etcd, this response does not end with a line break.
    to_json(&json)
}

/// Parses a response to `/version`. Returns the server version and, if it is decided, the cluster version.
pub(crate) fn read_versions(text: &[u8]) -> Result<(Version, Option<Version>), String> {
    let json: VersionsJson = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    let server = json.etcdserver.parse().map_err(|error| format!("{:?}: {error}", json.etcdserver))?;
    Ok((server, json.etcdcluster.parse().ok()))
}

#[derive(Serialize, Deserialize, Default)]
struct HeaderJson {
    #[serde(default, skip_serializing_if = "is_zero")]
    cluster_id: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    member_id: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    revision: i64,
    #[serde(default, skip_serializing_if = "is_zero")]
    raft_term: u64,
}

#[derive(Serialize, Deserialize)]
struct HashKvJson {
    #[serde(default)]
    header: Option<HeaderJson>,
    #[serde(default, skip_serializing_if = "is_zero")]
    hash: u32,
    #[serde(default, skip_serializing_if = "is_zero")]
    compact_revision: i64,
    #[serde(default, skip_serializing_if = "is_zero")]
    hash_revision: i64,
}

#[derive(Serialize, Deserialize, Default)]
struct RevisionJson {
    #[serde(default, skip_serializing_if = "is_zero")]
    revision: i64,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// The response to `/members/hashkv`.
pub(crate) fn hash_kv(hash: &HashKv) -> Bytes {
    to_json(&HashKvJson {
        header: Some(HeaderJson { revision: hash.current_revision, ..HeaderJson::default() }),
        hash: hash.hash,
        compact_revision: hash.compact_revision,
        hash_revision: hash.hash_revision,
    })
}

/// Parses a response to `/members/hashkv`.
pub(crate) fn read_hash_kv(text: &[u8]) -> Result<HashKv, String> {
    let json: HashKvJson = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    Ok(HashKv {
        hash: json.hash,
        compact_revision: json.compact_revision,
        hash_revision: json.hash_revision,
        current_revision: json.header.unwrap_or_default().revision,
    })
}

/// The request for `/members/hashkv`.
pub(crate) fn revision(revision: i64) -> Bytes {
    to_json(&RevisionJson { revision })
}

/// Parses a request for `/members/hashkv`.
pub(crate) fn read_revision(text: &[u8]) -> Result<i64, String> {
    serde_json::from_slice::<RevisionJson>(text).map(|json| json.revision).map_err(|error| error.to_string())
}

/// Like [`to_json`], but ends with a line break.
fn to_json_line<T: Serialize>(value: &T) -> Bytes {
    let mut text = Vec::from(to_json(value));
    text.push(b'\n');
    text.into()
}

/// Serialization can't fail, because the types contain only strings, numbers and booleans.
fn to_json<T: Serialize>(value: &T) -> Bytes {
    serde_json::to_vec(value).map(Bytes::from).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_have_the_format_of_etcd() {
        let text = br#"[{"id":12575576836155971495,"peerURLs":["http://h:1"],"name":"a","clientURLs":["http://h:2"]},
            {"id":7,"peerURLs":["http://h:3"],"isLearner":true,"name":""}]"#;
        let read = read_members(text).unwrap();
        assert_eq!((read[0].id, read[0].is_learner, read[1].name.as_str()), (7, true, "a"));
        let written = String::from_utf8(members(&read).to_vec()).unwrap();
        let first = r#"[{"id":7,"peerURLs":["http://h:3"],"isLearner":true,"name":""},"#;
        let first = first.replace(r#","name":"""#, "");
        assert!(written.starts_with(&first), "{written}");
        assert!(written.ends_with("\"name\":\"a\",\"clientURLs\":[\"http://h:2\"]}]\n"), "{written}");
        assert!(read_members(br#"[{"id":0}]"#).is_err());
        assert!(read_members(br#"[{"id":1},{"id":1}]"#).is_err());
        assert!(read_members(b"{}").is_err());
    }

    #[test]
    fn the_storage_version_is_omitted_below_3_6() {
        let mut reported = Versions { server: Version::V3_7, cluster: None, storage: None };
        let text = |reported: &Versions| String::from_utf8(versions(reported).to_vec()).unwrap();
        assert_eq!(text(&reported), r#"{"etcdserver":"3.7.0","etcdcluster":"not_decided","storage":"unknown"}"#);
        reported = Versions { server: Version::V3_5, cluster: Some(Version::V3_5), storage: None };
        assert_eq!(text(&reported), r#"{"etcdserver":"3.5.0","etcdcluster":"3.5.0"}"#);
        assert_eq!(read_versions(text(&reported).as_bytes()), Ok((Version::V3_5, Some(Version::V3_5))));
        assert_eq!(read_versions(br#"{"etcdserver":"3.4.23","etcdcluster":"not_decided"}"#).map(|v| v.1), Ok(None));
        assert!(read_versions(br#"{"etcdserver":"x","etcdcluster":"3.5.0"}"#).is_err());
    }

    #[test]
    fn zeros_are_omitted() {
        let hash = HashKv { hash: 9, compact_revision: 0, hash_revision: 4, current_revision: 5 };
        let text = hash_kv(&hash);
        assert_eq!(&text[..], b"{\"header\":{\"revision\":5},\"hash\":9,\"hash_revision\":4}");
        assert_eq!(read_hash_kv(&text), Ok(hash));
        assert_eq!((&revision(0)[..], &revision(3)[..]), (&b"{}"[..], &b"{\"revision\":3}"[..]));
        assert_eq!((read_revision(b"{}"), read_revision(b"{\"revision\":3}")), (Ok(0), Ok(3)));
        assert!(read_revision(b"[").is_err());
    }
}
