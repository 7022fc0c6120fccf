//! The databases of members at the same applied index, compared record by record, so that a difference has a name.

use crate::BoxError;
use bytes::Bytes;
use client::{Client, streams};
use disk::RealDisk;
use prost::Message;
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

/// Records that may differ between members. etcd excludes them from its hash too.
const OWN: &[&[u8]] = &[b"consistent_index", b"term", b"storageVersion"];
const CONF_STATE: &[u8] = b"confState";
/// The number of bytes of a value that are printed.
const SHOWN_BYTES: usize = 200;

/// All records by bucket.
#[derive(Debug, Default)]
pub struct Contents(BTreeMap<Bytes, BTreeMap<Bytes, Bytes>>);

impl Contents {
    /// Downloads a snapshot of the member to this file and reads it.
    pub async fn take(client: &Client, file: &Path) -> Result<Contents, BoxError> {
        let mut parts = client.open_answers::<_, SnapshotResponse>(streams::SNAPSHOT, SnapshotRequest {}).await?;
        let mut database = std::fs::File::create(file)?;
        while let Some(part) = client.within(parts.message()).await? {
            database.write_all(&part.blob)?;
        }
        drop(database);
        let contents = Contents::read(file);
        std::fs::remove_file(file)?;
        contents
    }

    fn read(file: &Path) -> Result<Contents, BoxError> {
        let options = bolt::Options { read_only: true, ..bolt::Options::default() };
        let state = bolt::Db::open(Arc::new(RealDisk), file, options)?.read();
        let mut contents = Contents::default();
        for name in state.buckets()? {
            let bucket = state.bucket(&name)?.ok_or("a bucket has gone")?;
            let (mut pairs, mut cursor) = (BTreeMap::new(), bucket.cursor());
            let mut at = cursor.first()?;
            while let Some((key, value)) = at {
                pairs.insert(key, value);
                at = cursor.next()?;
            }
            contents.0.insert(name, pairs);
        }
        Ok(contents)
    }

    fn get(&self, bucket: &[u8], key: &[u8]) -> Option<&Bytes> {
        self.0.get(bucket)?.get(key)
    }

    /// Voters and learners as they are stored. etcd writes them in any order after a restart.
    pub fn conf_state(&self) -> Option<&Bytes> {
        self.get(b"meta", CONF_STATE)
    }

    /// The index of the last applied log entry.
    pub fn applied_index(&self) -> u64 {
        let index = self.get(b"meta", b"consistent_index").and_then(|value| value.as_ref().try_into().ok());
        index.map_or(0, u64::from_be_bytes)
    }

    /// Whether a compaction has not yet removed all old revisions.
    pub fn is_sweeping(&self) -> bool {
        self.get(b"meta", b"scheduledCompactRev") != self.get(b"meta", b"finishedCompactRev")
    }
}

/// A record that is not equal on all members.
#[derive(Debug, PartialEq)]
pub struct Difference {
    bucket: Bytes,
    key: Bytes,
    /// The value of each member; `None` if it lacks the record.
    values: Vec<Option<Bytes>>,
}

/// The differences between members, without the records that may differ.
pub fn differences(members: &[Contents]) -> Vec<Difference> {
    let mut records = BTreeSet::new();
    for (name, pairs) in members.iter().flat_map(|contents| &contents.0) {
        // A bucket without records counts for etcd's hash, so its name is compared too.
        records.insert((name, Bytes::new()));
        records.extend(pairs.keys().map(|key| (name, key.clone())));
    }
    let mut found = Vec::new();
    for (bucket, key) in records {
        let value = |contents: &Contents| match key.is_empty() {
            true => contents.0.get(bucket).map(|_| Bytes::new()),
            false => contents.get(bucket, &key).cloned(),
        };
        let values: Vec<_> = members.iter().map(value).collect();
        let is_own = bucket == "meta" && OWN.contains(&key.as_ref());
        let is_same_set =
            bucket == "meta" && key == CONF_STATE && values.windows(2).all(|pair| sorted(&pair[0]) == sorted(&pair[1]));
        if !is_own && !is_same_set && values.windows(2).any(|pair| pair[0] != pair[1]) {
            found.push(Difference { bucket: bucket.clone(), key, values });
        }
    }
    found
}

/// The fields of a configuration in sorted order.
fn sorted(conf_state: &Option<Bytes>) -> Vec<&[u8]> {
    let mut parts: Vec<&[u8]> = conf_state.iter().flat_map(|json| json.split(|byte| b"[],".contains(byte))).collect();
    parts.sort_unstable();
    parts
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "bucket {}, key {}:", self.bucket.escape_ascii(), key(&self.bucket, &self.key))?;
        let text =
            |bytes: &Option<Bytes>| bytes.as_ref().map_or("absent".to_owned(), |bytes| value(&self.bucket, bytes));
        let texts: Vec<String> = self.values.iter().map(text).collect();
        // Long values are printed from shortly before the first difference.
        let same =
            (0..).find(|at| texts.windows(2).any(|pair| pair[0].as_bytes().get(*at) != pair[1].as_bytes().get(*at)));
        let from = same.unwrap_or_default().saturating_sub(SHOWN_BYTES / 4);
        for (index, text) in texts.iter().enumerate() {
            let (from, to) = (text.floor_char_boundary(from), text.floor_char_boundary(from + SHOWN_BYTES));
            write!(f, "\n        {index}: {}{}", if from > 0 { "…" } else { "" }, &text[from..to])?;
        }
        Ok(())
    }
}

fn key(bucket: &[u8], key: &[u8]) -> String {
    let number = |bytes: &[u8]| bytes.try_into().map(u64::from_be_bytes);
    let revision = key.get(..8).zip(key.get(9..17)).map(|(main, sub)| (number(main), number(sub)));
    match (bucket, revision, number(key)) {
        (b"key", Some((Ok(main), Ok(sub))), _) => {
            format!("revision {main}.{sub}{}", if key.len() > 17 { " (deleted)" } else { "" })
        }
        (b"lease", _, Ok(id)) => format!("{id:x}"),
        _ => key.escape_ascii().to_string(),
    }
}

fn value(bucket: &[u8], value: &[u8]) -> String {
    let message = match bucket {
        b"key" => proto::mvccpb::KeyValue::decode(value).map(|pair| format!("{pair:?}")),
        b"lease" => proto::leasepb::Lease::decode(value).map(|lease| format!("{lease:?}")),
        b"authRoles" => proto::authpb::Role::decode(value).map(|role| format!("{role:?}")),
        _ => Ok(value.escape_ascii().to_string()),
    };
    message.unwrap_or_else(|_| value.escape_ascii().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contents(pairs: &[(&'static str, &'static str, &'static str)]) -> Contents {
        let mut contents = Contents::default();
        for (bucket, key, value) in pairs {
            let bucket = contents.0.entry(Bytes::from_static(bucket.as_bytes())).or_default();
            bucket.insert(Bytes::from_static(key.as_bytes()), Bytes::from_static(value.as_bytes()));
        }
        contents
    }

    #[test]
    fn a_difference_names_bucket_key_and_values() {
        let first =
            contents(&[("auth", "authEnabled", "1"), ("meta", "term", "2"), ("cluster", "clusterVersion", "3.5.0")]);
        let second = contents(&[("auth", "authEnabled", "0"), ("meta", "term", "3")]);
        let found: Vec<String> = differences(&[first, second]).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "bucket auth, key authEnabled:\n        0: 1\n        1: 0",
                "bucket cluster, key :\n        0: \n        1: absent",
                "bucket cluster, key clusterVersion:\n        0: 3.5.0\n        1: absent",
            ]
        );
    }

    #[test]
    fn voters_have_no_order() {
        let with = |voters| contents(&[("meta", "confState", voters)]);
        let first = || with(r#"{"voters":[1,2],"auto_leave":false}"#);
        assert!(differences(&[first(), with(r#"{"voters":[2,1],"auto_leave":false}"#)]).is_empty());
        assert_eq!(differences(&[first(), with(r#"{"voters":[2,3],"auto_leave":false}"#)]).len(), 1);
    }

    #[test]
    fn a_compaction_is_running_until_its_end_is_recorded() {
        let begun = contents(&[("meta", "scheduledCompactRev", "9"), ("meta", "finishedCompactRev", "5")]);
        let done = contents(&[("meta", "scheduledCompactRev", "9"), ("meta", "finishedCompactRev", "9")]);
        assert!(begun.is_sweeping() && !done.is_sweeping() && !contents(&[]).is_sweeping());
    }
}
