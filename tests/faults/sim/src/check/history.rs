//! The responses that clients received. Every response contains a revision, and revisions order the changes. So the
//! history is linearizable if each response agrees with the model at its revision, and if revisions never contradict
//! real time: a request that began after a response must see at least its revision, and a write must get a higher one.

use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

use crate::model::Model;

/// A request in progress.
#[derive(Clone, Debug)]
pub struct Invocation {
    /// The highest revision in any response before the request began.
    floor: i64,
}

/// A response that can be checked.
#[derive(Clone, Debug)]
pub enum Response {
    /// A read at the header's revision or an older one. Only a serializable read may be stale.
    Range { request: RangeRequest, kvs: Vec<KeyValue>, revision: i64 },
    /// A put, or a successful transaction with one.
    Put { key: Bytes, value: Bytes, revision: i64 },
    /// A deletion of one key, which may not exist.
    Delete { key: Bytes, deleted: i64, revision: i64 },
    /// A transaction whose comparison with `seen` failed, and the pairs that it found instead.
    ComparisonFailed { key: Bytes, seen: i64, found: Vec<KeyValue>, revision: i64 },
}

/// All responses so far.
#[derive(Debug, Default)]
pub struct History {
    highest: i64,
    pub writes: u64,
    pub reads: u64,
}

impl History {
    pub fn invoke(&self) -> Invocation {
        Invocation { floor: self.highest }
    }

    /// Checks a response that has just arrived.
    pub fn check_response(&mut self, invocation: &Invocation, response: &Response, model: &Model) {
        let mut floor = invocation.floor;
        let (revision, wrote) = match response {
            Response::Range { request, kvs, revision } => {
                let at = if request.revision > 0 { request.revision } else { *revision };
                assert!(at <= *revision, "a read at {at} with header revision {revision}");
                check_range(request, kvs, at, model);
                if request.serializable {
                    floor = 0;
                }
                (*revision, false)
            }
            Response::Put { key, value, revision } => {
                let found = model.changes_at(*revision).iter().any(|c| c.key == key && c.value.as_ref() == Some(value));
                assert!(found, "lost write: put {key:?}={value:?} was acknowledged at revision {revision}");
                (*revision, true)
            }
            Response::Delete { key, deleted, revision } => {
                let found = model.changes_at(*revision).iter().any(|c| c.key == key && c.value.is_none());
                assert!(*deleted == 0 || found, "lost write: deletion of {key:?} was acknowledged at {revision}");
                assert!(
                    *deleted > 0 || model.mod_revision(key, *revision) == 0,
                    "nothing was deleted, but {key:?} exists at {revision}"
                );
                (*revision, *deleted > 0)
            }
            Response::ComparisonFailed { key, seen, found, revision } => {
                let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
                check_range(&request, found, *revision, model);
                let mod_revision = model.mod_revision(key, *revision);
                assert_ne!(mod_revision, *seen, "a comparison failed that is true at revision {revision}");
                (*revision, false)
            }
        };
        assert!(
            revision >= floor,
            "stale: answered at revision {revision}, {floor} was seen before the request: {response:?}"
        );
        assert!(!wrote || revision > floor, "a write got revision {revision} after {floor} was seen: {response:?}");
        assert!(revision <= model.revision, "revision {revision} is ahead of what is committed, {}", model.revision);
        self.highest = self.highest.max(revision);
        if wrote {
            self.writes += 1;
        } else {
            self.reads += 1;
        }
    }
}

fn check_range(request: &RangeRequest, kvs: &[KeyValue], revision: i64, model: &Model) {
    let expected = model.range(request, revision);
    let got: Vec<_> = kvs
        .iter()
        .map(|kv| (kv.key.clone(), kv.mod_revision, kv.value.clone(), kv.create_revision, kv.version))
        .collect();
    let expected: Vec<_> = expected
        .into_iter()
        .map(|(key, v)| (key, v.revision, v.value.unwrap_or_default(), v.create, v.version))
        .collect();
    assert_eq!(got, expected, "range {:?} at revision {revision} (left: actual, right: expected)", request.key);
}
