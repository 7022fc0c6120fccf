//! A response whose keys are read later equals the one that is read at once, whatever is written in between.

use prost::Message;
use proto::etcdserverpb::{self as pb, response_op::Response};
use proto::mvccpb::KeyValue;
use rand::prelude::*;
use state::kv::{self, KeyList, Segment};
use state::{ApplyResponse, ResponseMode, Version};
use testkit::events::{Events, happened, happened_if};

use crate::common::Machine;
use crate::common::script::txn_of;

fn range(rng: &mut SmallRng) -> String {
    let option = ["", "limit=2", "keys_only", "count_only", "order=descend", "at=2"].choose(rng).unwrap();
    format!("range k{} to=l {option}", rng.random_range(0..6)).trim_end().to_owned()
}

fn write(rng: &mut SmallRng) -> String {
    let key = rng.random_range(0..6);
    match rng.random_range(0..5) {
        0 => format!("delete k{key} to=k{} prev", key + 2),
        1 => format!("put k{key}=v"),
        _ => format!("put k{key}={} prev", "v".repeat(rng.random_range(1..150))),
    }
}

fn operations(rng: &mut SmallRng, indent: &str) -> String {
    let operation = |_| match rng.random_range(0..5) {
        0 if indent.len() < 4 => format!("\n{indent}then txn{}", operations(rng, &format!("{indent}. "))),
        0..3 => format!("\n{indent}then {}", range(rng)),
        _ => format!("\n{indent}then {}", write(rng)),
    };
    (0..3).map(operation).collect()
}

fn as_operation(response: &ApplyResponse) -> Response {
    match response.clone() {
        ApplyResponse::Put(put) => Response::ResponsePut(put),
        ApplyResponse::DeleteRange(delete) => Response::ResponseDeleteRange(delete),
        ApplyResponse::Txn(txn) => Response::ResponseTxn(txn),
        other => panic!("{other:?} has no keys"),
    }
}

/// The keys of each operation that is no transaction.
fn keys(response: Response) -> Vec<Vec<KeyValue>> {
    match response {
        Response::ResponseRange(range) => vec![range.kvs],
        Response::ResponsePut(put) => vec![Vec::from_iter(put.prev_kv)],
        Response::ResponseDeleteRange(delete) => vec![delete.prev_kvs],
        Response::ResponseTxn(txn) => txn.responses.into_iter().flat_map(|op| keys(op.response.unwrap())).collect(),
    }
}

fn encoded(response: &ApplyResponse) -> Vec<u8> {
    match as_operation(response) {
        Response::ResponseRange(range) => range.encode_to_vec(),
        Response::ResponsePut(put) => put.encode_to_vec(),
        Response::ResponseDeleteRange(delete) => delete.encode_to_vec(),
        Response::ResponseTxn(txn) => txn.encode_to_vec(),
    }
}

/// The keys of an operation are read at once if they fit into what the earlier operations have left of `bytes_max`.
fn check(mut limited: ApplyResponse, whole: &ApplyResponse, bytes_max: usize) {
    let (mut bytes_left, mut size) = (bytes_max, (0, 0));
    let (mut read, mut deferred_counts) = (Vec::new(), Vec::new());
    for kvs in keys(as_operation(whole)) {
        let bytes = pb::RangeResponse { kvs: kvs.clone(), ..Default::default() }.encoded_len();
        if bytes <= bytes_left {
            bytes_left -= bytes;
            deferred_counts.push(0);
            read.push(kvs);
        } else {
            size = (size.0 + kvs.len(), size.1 + bytes);
            deferred_counts.push(kvs.len());
            read.push(Vec::new());
        }
    }
    assert_eq!(keys(as_operation(limited.outline())), read);
    assert_eq!(keys(as_operation(limited.outline_mut())), read);
    let ApplyResponse::Deferred(deferred) = limited else { return assert_eq!(&limited, whole) };
    happened(match whole {
        ApplyResponse::Put(_) => "put",
        ApplyResponse::DeleteRange(_) => "delete",
        _ => "transaction",
    });
    happened_if(bytes_left < bytes_max, "partly read");
    assert_ne!(size, (0, 0), "nothing was left out");
    assert_eq!(deferred.size(), size);
    assert_eq!(Vec::from_iter((0..read.len()).map(|operation| deferred.keys_of(operation))), deferred_counts);

    let segments = deferred.clone().segments();
    let is_encoded = |segment: &Segment| matches!(segment, Segment::Encoded(_));
    assert!(is_encoded(&segments[0]) && !segments.windows(2).any(|pair| pair.iter().all(is_encoded)));
    let mut wire = Vec::new();
    segments.iter().for_each(|segment| segment.append_to(&mut wire).unwrap());
    assert_eq!(wire, encoded(whole));
    assert_eq!(segments.iter().map(Segment::encoded_len).sum::<usize>(), wire.len());
    assert_eq!(&deferred.complete().unwrap(), whole);
}

#[test]
fn a_write_has_the_same_response_with_any_limit() {
    let events = Events::count();
    for bytes_max in [0, 40, 200] {
        let mut rng = SmallRng::seed_from_u64(bytes_max as u64);
        let [mut whole, mut limited] = [(); 2].map(|()| Machine::after(Version::V3_7, "put k3=first"));
        limited.answer = ResponseMode::Within(bytes_max);
        let mut responses = Vec::new();
        for _ in 0..60 {
            let command = if rng.random() { write(&mut rng) } else { format!("txn{}", operations(&mut rng, "")) };
            responses.push([&mut limited, &mut whole].map(|machine| machine.run(&command).outcome.unwrap().unwrap()));
        }
        responses.into_iter().for_each(|[limited, whole]| check(limited, &whole, bytes_max));
    }
    events.require(&["put", "delete", "transaction", "partly read"]);
}

#[test]
fn a_transaction_of_ranges_needs_no_entry_for_the_same_response() {
    let mut rng = SmallRng::seed_from_u64(1);
    let mut machine = Machine::after(Version::V3_7, "put k0=a; put k2=b; put k4=c; put k5=d");
    for _ in 0..30 {
        let [first, second, third] = [(); 3].map(|()| range(&mut rng));
        let body = format!("if version k{} = 1\nthen {first}\nthen {second}\nelse {third}", rng.random_range(0..6));
        let Some(Ok(ApplyResponse::Txn(mut whole))) = machine.run(&format!("txn\n{body}")).outcome else {
            panic!("{body}")
        };
        // The service adds the term to a read.
        whole.header.as_mut().unwrap().raft_term = 0;
        let bytes_max = rng.random_range(0..60);
        let limited = kv::read_txn_within(&machine.view(), &txn_of(&body), Version::V3_7, bytes_max);
        check(limited.unwrap().unwrap(), &ApplyResponse::Txn(whole), bytes_max);
    }
}

#[test]
fn keys_move_to_a_newer_view_only_if_it_has_exactly_their_state() {
    let mut machine = Machine::after(Version::V3_7, "put a=1; put a=2");
    machine.answer = ResponseMode::Within(0);
    let outcome = machine.run("txn\nthen range a\nthen put a=3\nthen range a\nthen range a at=2").outcome;
    let Some(Ok(ApplyResponse::Deferred(deferred))) = outcome else { panic!("{outcome:?}") };
    let as_list = |segment| if let Segment::Keys(list) = segment { Some(list) } else { None };
    let mut lists: Vec<KeyList> = deferred.segments().into_iter().filter_map(as_list).collect();
    // The second range has seen only a part of its revision.
    assert_eq!(Vec::from_iter(lists.iter().map(KeyList::may_move)), [true, false, true]);
    assert!(lists[0] == lists[0].clone() && lists[0] != lists[2]);

    for (command, moves) in [("put a=4", [true, false, true]), ("compact 3", [true, false, false])] {
        machine.run_all(command);
        assert_eq!(Vec::from_iter(lists.iter_mut().map(|list| list.move_to(&machine.view()))), moves, "{command}");
        let values = lists.iter().map(|list| list.open().unwrap().next_kv().unwrap().unwrap().value);
        assert_eq!(Vec::from_iter(values), ["2", "3", "1"], "{command}");
    }
}
