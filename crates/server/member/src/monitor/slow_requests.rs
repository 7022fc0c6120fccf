//! The `trace` log lines of slow requests: how they spent their time.

use std::fmt::{Display, Write as _};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{InternalRaftRequest, RangeRequest, ResponseHeader, TxnRequest};
use state::ApplyResponse;

use telemetry::logging::lines::{self, Trace};

/// etcd's name for the wait for a read index.
const AGREEMENT: &str = "agreement among raft nodes before linearized reading";

/// A request that took longer than it is expected to.
#[derive(Clone, Copy, Debug)]
pub struct SlowRequest {
    pub took: Duration,
    /// The part of it that was spent on the read index; zero if there was none.
    pub agreed: Duration,
    pub expected: Duration,
}

impl SlowRequest {
    fn log(self, operation: &str, detail: &str, steps: &[(&str, Duration)]) {
        lines::trace(&Trace { operation, detail, took: self.took, expected: self.expected, steps });
    }

    fn log_read(self, operation: &str, detail: &str) {
        let rest = self.took.saturating_sub(self.agreed);
        self.log(operation, detail, &[(AGREEMENT, self.agreed), ("read the keys", rest)]);
    }

    /// Logs a range whose response has `count` keys.
    pub fn log_range(self, request: &RangeRequest, count: usize, revision: i64) {
        let detail = detail(&[
            ("range_begin", &text(&request.key)),
            ("range_end", &text(&request.range_end)),
            ("response_count", &count),
            ("response_revision", &revision),
        ]);
        self.log_read("range", &detail);
    }

    pub fn log_read_txn(self, request: &TxnRequest, header: Option<&ResponseHeader>) {
        let compares = request.compare.len();
        let detail = detail(&[("read_only", &true), ("compares", &compares), ("response_revision", &revision(header))]);
        self.log_read("transaction", &detail);
    }

    /// Logs a round of read indexes, shared by all linearizable reads that waited for it.
    pub fn log_read_round(self) {
        self.log("linearizableReadLoop", "", &[("read index received and applied", self.took)]);
    }

    /// Logs a write, from its entry and its outcome.
    pub fn log_change(self, entry: &Bytes, outcome: &ApplyResponse) {
        let Ok(request) = InternalRaftRequest::decode(entry.clone()) else { return };
        let (operation, detail) = match (&request.put, &request.delete_range, &request.txn, outcome) {
            (Some(put), .., ApplyResponse::Put(response)) => {
                let revision = revision(response.header.as_ref());
                let size = put.encoded_len();
                ("put", detail(&[("key", &text(&put.key)), ("req_size", &size), ("response_revision", &revision)]))
            }
            (_, Some(range), _, ApplyResponse::DeleteRange(response)) => {
                let revision = revision(response.header.as_ref());
                let (begin, end) = (text(&range.key), text(&range.range_end));
                let detail = detail(&[("key", &begin), ("range_end", &end), ("response_revision", &revision)]);
                ("delete_range", detail)
            }
            (.., Some(_), ApplyResponse::Txn(response)) => {
                let (revision, responses) = (revision(response.header.as_ref()), response.responses.len());
                let detail = detail(&[
                    ("read_only", &false),
                    ("response_revision", &revision),
                    ("number_of_response", &responses),
                ]);
                ("transaction", detail)
            }
            _ => return,
        };
        self.log(operation, &detail, &[("process raft request", self.took)]);
    }
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

fn text(key: &[u8]) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(key)
}

/// `{name:value; name:value; }`
fn detail(parts: &[(&str, &dyn Display)]) -> String {
    let mut out = String::from("{");
    for (name, value) in parts {
        // Writing to a String does not fail.
        write!(out, "{name}:{value}; ").unwrap_or_default();
    }
    out + "}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_have_the_form_that_etcd_gives_them() {
        assert_eq!(
            detail(&[("range_begin", &text(b"a")), ("range_end", &""), ("n", &3)]),
            "{range_begin:a; range_end:; n:3; }"
        );
    }
}
