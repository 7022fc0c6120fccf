//! The intended differences between the servers, each with its reason.

use super::generate::Op;
use super::normalise::Outcome;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{RangeRequest, TxnRequest};

/// One intended difference.
pub struct Difference {
    pub name: &'static str,
    pub reason: &'static str,
    /// Whether it explains that the reference returned `reference` and our server `ours`.
    explains: fn(op: &Op, reference: &Outcome, ours: &Outcome) -> bool,
}

/// All intended differences.
pub const LIST: &[Difference] = &[
    Difference {
        name: "invalid-sort-option",
        reason: "from 3.6 on unknown sort orders and targets are refused; 3.4 and 3.5 return unsorted results",
        explains: |op, _, ours| {
            is_failure(ours, "etcdserver: invalid sort option")
                && any_range(op, &|r| r.sort_order > 2 || r.sort_target > 4)
        },
    },
    Difference {
        name: "alarm-header",
        reason: "3.4 returns the list of alarms without a header",
        explains: |op, reference, _| {
            matches!(op, Op::Alarms)
                && *reference == Outcome::Ok("AlarmResponse { header: None, alarms: [] }".to_owned())
        },
    },
    Difference {
        name: "keys-only-lease",
        reason: "from 3.7 on a keys-only range reads only the index, without the lease of a key",
        explains: |op, reference, ours| {
            any_range(op, &|r| r.keys_only)
                && without_leases(reference).is_some_and(|r| Some(r) == without_leases(ours))
        },
    },
    Difference {
        name: "hash-at-compacted-revision",
        reason: "from 3.4.27 and 3.5.10 on the compacted revision itself can be hashed",
        explains: |op, reference, ours| {
            matches!(op, Op::HashKv(_))
                && is_failure(reference, "etcdserver: mvcc: required revision has been compacted")
                && matches!(ours, Outcome::Ok(_))
        },
    },
    Difference {
        name: "hash-after-compaction-at-0",
        reason: "from 3.5 on, the hash of a compaction at revision 0 is later returned as that of the newest revision",
        explains: |op, reference, ours| {
            let has = |outcome: &Outcome, part: &str| matches!(outcome, Outcome::Ok(text) if text.contains(part));
            matches!(op, Op::HashKv(request) if request.revision == 0)
                && has(reference, "hash: 1084519789, compact_revision: -1,")
                && has(ours, "compact_revision: ")
                && !has(ours, "compact_revision: -1,")
        },
    },
    Difference {
        name: "txn-checks-in-order",
        reason: "from 3.6 on the operations of a transaction are checked one by one, up to 3.5 all puts and then all ranges",
        explains: |op, reference, ours| {
            matches!(op, Op::Txn(_)) && matches!((reference, ours), (Outcome::Failed { .. }, Outcome::Failed { .. }))
        },
    },
    Difference {
        name: "unstable-sort",
        reason: "sorting by a field with equal values defines no order; with a limit and no order, etcd sorts only some keys",
        explains: |op, reference, ours| {
            any_range(op, &|r| r.sort_target != 0)
                && pairs_in_order(op, reference).is_some_and(|r| Some(r) == pairs_in_order(op, ours))
        },
    },
];

/// The first difference that explains the two responses.
pub fn explain(op: &Op, reference: &Outcome, ours: &Outcome) -> Option<&'static Difference> {
    LIST.iter().find(|difference| (difference.explains)(op, reference, ours))
}

fn is_failure(answer: &Outcome, text: &str) -> bool {
    matches!(answer, Outcome::Failed { message, .. } if message == text)
}

/// Whether `fits` holds for any range in the request, including those in transactions.
fn any_range(op: &Op, fits: &dyn Fn(&RangeRequest) -> bool) -> bool {
    match op {
        Op::Range(range) => fits(range),
        Op::Txn(txn) => any_range_of(txn, fits),
        _ => false,
    }
}

fn any_range_of(txn: &TxnRequest, fits: &dyn Fn(&RangeRequest) -> bool) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match &op.request {
        Some(Request::RequestRange(range)) => fits(range),
        Some(Request::RequestTxn(inner)) => any_range_of(inner, fits),
        _ => false,
    })
}

/// The text of a response without lease ids.
fn without_leases(answer: &Outcome) -> Option<String> {
    let Outcome::Ok(text) = answer else { return None };
    let mut parts = text.split("lease: ");
    let mut rest = parts.next()?.to_owned();
    for part in parts {
        rest.push_str(part.trim_start_matches(|c: char| c == '-' || c.is_ascii_digit()));
    }
    Some(rest)
}

/// The sorted keys and values of a response, and the rest of its text. With a limit only the number of keys, since the
/// order of equal ones decides which are included.
fn pairs_in_order(op: &Op, answer: &Outcome) -> Option<(Vec<String>, String)> {
    let Outcome::Ok(text) = answer else { return None };
    // A range with `keys_only` may differ for both reasons.
    let text = if any_range(op, &|range| range.keys_only) { without_leases(answer)? } else { text.clone() };
    let mut parts = text.split("KeyValue {");
    let mut around = parts.next()?.to_owned();
    let mut pairs = Vec::new();
    for part in parts {
        let (pair, rest) = part.split_once('}')?;
        pairs.push(pair.to_owned());
        around.push_str(rest);
    }
    if any_range(op, &|range| range.limit > 0) {
        pairs.iter_mut().for_each(String::clear);
    }
    pairs.sort_unstable();
    Some((pairs, around))
}
