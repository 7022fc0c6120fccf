//! Checks the responses that clients received with [`testkit::history`]. The model knows the changes.

use bytes::Bytes;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;
use testkit::history::{Access, Invocation, Outcome, RevisionOrder};

use crate::model::Model;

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
    order: RevisionOrder,
    pub writes: u64,
    pub reads: u64,
}

impl History {
    pub fn invoke(&self) -> Invocation {
        self.order.invoke()
    }

    /// Checks a response that has just arrived.
    pub fn check_response(&mut self, invocation: &Invocation, response: &Response, model: &Model) {
        let check_key = |key: &Bytes, outcome: Outcome<Bytes>, revision: i64| {
            let checked = outcome.check(revision, |at| model.last_change(key, at));
            checked.unwrap_or_else(|why| panic!("{why}: {response:?}"));
            (revision, outcome.access())
        };
        let (revision, access) = match response {
            Response::Range { request, kvs, revision } => {
                let at = if request.revision > 0 { request.revision } else { *revision };
                assert!(at <= *revision, "a read at {at} with header revision {revision}");
                check_range(request, kvs, at, model);
                (*revision, if request.serializable { Access::StaleRead } else { Access::Read })
            }
            Response::Put { key, value, revision } => check_key(key, Outcome::Wrote(Some(value.clone())), *revision),
            Response::Delete { key, deleted: 0, revision } => check_key(key, Outcome::Found(None), *revision),
            Response::Delete { key, revision, .. } => check_key(key, Outcome::Wrote(None), *revision),
            Response::ComparisonFailed { key, seen, found, revision } => {
                let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
                check_range(&request, found, *revision, model);
                let mod_revision = model.mod_revision(key, *revision);
                assert_ne!(mod_revision, *seen, "a comparison failed that is true at revision {revision}");
                (*revision, Access::Read)
            }
        };
        self.order.respond(*invocation, access, revision).unwrap_or_else(|why| panic!("{why}: {response:?}"));
        assert!(revision <= model.revision, "revision {revision} is ahead of what is committed, {}", model.revision);
        if access == Access::Write {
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
