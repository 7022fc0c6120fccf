//! The calls of a differential run.

use super::text::{Field, bytes, list, number, object, pick};
use super::{Case, Comparison};
use rand::RngExt;
use rand::rngs::SmallRng;

const KEYS: [&[u8]; 7] = [b"a", b"b", b"c", b"d/1", b"d/2", b"\xff\xfe<>", b""];
const LEASES: [i64; 5] = [0, 1000, 1001, 1002, 77];

/// The first calls of each run, which create some data.
pub fn first() -> Vec<Case> {
    let lease = |id| case("/v3/lease/grant", format!("{{\"TTL\":\"600\",\"ID\":\"{id}\"}}"));
    let mut cases = vec![lease(1000), lease(1001)];
    cases.extend(
        ["YQ==", "Yg==", "ZC8x"].map(|key| case("/v3/kv/put", format!("{{\"key\":\"{key}\",\"value\":\"MQ==\"}}"))),
    );
    cases
}

fn case(path: &str, body: String) -> Case {
    Case { method: "POST", path: path.to_owned(), body: body.into_bytes(), comparison: Comparison::Same }
}

/// A random call, possibly invalid.
pub fn random(random: &mut SmallRng) -> Case {
    let good = good(random);
    match random.random_range(0..20) {
        0 => cut(random, good),
        1 => scratched(random, good),
        2 => mistyped(random),
        3 => misdirected(random, good),
        4 => newer(random),
        5 => Case { path: good.path.replacen("/v3/", "/v3beta/", 1), ..good },
        // In a stream, further data is not ignored but another request, which is invalid.
        6 if !good.path.ends_with("keepalive") => Case { body: [&good.body[..], b" garbage"].concat(), ..good },
        _ => good,
    }
}

fn good(random: &mut SmallRng) -> Case {
    match random.random_range(0..32) {
        0..8 => {
            let fields = put(random);
            case("/v3/kv/put", object(random, fields))
        }
        8..16 => {
            let fields = range(random);
            case("/v3/kv/range", object(random, fields))
        }
        16..18 => {
            let fields = delete(random);
            case("/v3/kv/deleterange", object(random, fields))
        }
        18..23 => {
            let fields = txn(random, 2);
            case("/v3/kv/txn", object(random, fields))
        }
        23 => {
            let revision = random.random_range(-1..20);
            let fields = vec![("revision", "revision", number(random, revision))];
            case("/v3/kv/compaction", object(random, fields))
        }
        24..28 => lease(random),
        28 => case(
            pick(random, &["/v3/cluster/member/list", "/v3/maintenance/alarm", "/v3/maintenance/status"]),
            "{}".into(),
        ),
        29 => {
            let fields =
                vec![("ID", "ID", number(random, 1)), ("peerURLs", "peerURLs", "[\"http://127.0.0.1:1\"]".into())];
            let path =
                pick(random, &["/v3/cluster/member/remove", "/v3/cluster/member/update", "/v3/cluster/member/promote"]);
            case(path, object(random, fields))
        }
        30 => lock_or_election(random),
        _ => case("/v3/maintenance/transfer-leadership", "{\"targetID\":\"1\"}".into()),
    }
}

fn key(random: &mut SmallRng) -> String {
    bytes(pick(random, &KEYS))
}

/// Includes each of the fields with this probability.
fn some(random: &mut SmallRng, probability: f64, fields: Vec<Field>) -> Vec<Field> {
    fields.into_iter().filter(|_| random.random_bool(probability)).collect()
}

fn truth(random: &mut SmallRng) -> String {
    random.random_bool(0.5).to_string()
}

fn put(random: &mut SmallRng) -> Vec<Field> {
    let lease = pick(random, &LEASES);
    let more = vec![
        ("value", "value", key(random)),
        ("lease", "lease", number(random, lease)),
        ("prev_kv", "prevKv", truth(random)),
    ];
    let mut fields = some(random, 0.6, more);
    if random.random_bool(0.1) {
        fields.push(("ignore_value", "ignoreValue", truth(random)));
        fields.push(("ignore_lease", "ignoreLease", truth(random)));
    }
    fields.push(("key", "key", key(random)));
    fields
}

fn range(random: &mut SmallRng) -> Vec<Field> {
    let (limit, revision) = (random.random_range(-1..4), random.random_range(0..40));
    let order = pick(random, &["\"ASCEND\"", "\"DESCEND\"", "\"NONE\"", "0", "1", "2"]);
    let bound = random.random_range(0..40);
    let more = vec![
        ("range_end", "rangeEnd", bytes(pick(random, &[&b"\0"[..], b"b", b"z", b"d0"]))),
        ("limit", "limit", number(random, limit)),
        ("sort_order", "sortOrder", order.to_owned()),
        ("sort_target", "sortTarget", pick(random, &["\"KEY\"", "0"]).to_owned()),
        ("serializable", "serializable", truth(random)),
        ("count_only", "countOnly", truth(random)),
    ];
    let rare = vec![
        ("revision", "revision", number(random, revision)),
        ("keys_only", "keysOnly", truth(random)),
        ("min_mod_revision", "minModRevision", number(random, bound)),
        ("max_create_revision", "maxCreateRevision", number(random, bound)),
    ];
    let mut fields = some(random, 0.4, more);
    fields.extend(some(random, 0.1, rare));
    fields.push(("key", "key", key(random)));
    fields
}

fn delete(random: &mut SmallRng) -> Vec<Field> {
    let more = vec![("range_end", "rangeEnd", bytes(b"d0")), ("prev_kv", "prevKv", truth(random))];
    let mut fields = some(random, 0.4, more);
    fields.push(("key", "key", key(random)));
    fields
}

fn txn(random: &mut SmallRng, depth: usize) -> Vec<Field> {
    let compares: Vec<String> = (0..random.random_range(0..3)).map(|_| compare(random)).collect();
    let ops = |random: &mut SmallRng| {
        let ops: Vec<String> = (0..random.random_range(0..3)).map(|_| op(random, depth)).collect();
        list(&ops)
    };
    vec![
        ("compare", "compare", list(&compares)),
        ("success", "success", ops(random)),
        ("failure", "failure", ops(random)),
    ]
}

fn compare(random: &mut SmallRng) -> String {
    let value = random.random_range(0..5);
    let (target, union) = match random.random_range(0..5) {
        0 => ("\"VERSION\"", ("version", "version", number(random, value))),
        1 => ("1", ("create_revision", "createRevision", number(random, value))),
        2 => ("\"MOD\"", ("mod_revision", "modRevision", number(random, value))),
        3 => ("\"VALUE\"", ("value", "value", key(random))),
        _ => ("\"LEASE\"", ("lease", "lease", number(random, value))),
    };
    let result = pick(random, &["\"EQUAL\"", "\"GREATER\"", "\"LESS\"", "\"NOT_EQUAL\"", "1"]);
    let fields = vec![
        ("target", "target", target.to_owned()),
        ("result", "result", result.to_owned()),
        ("key", "key", key(random)),
        union,
    ];
    object(random, fields)
}

fn op(random: &mut SmallRng, depth: usize) -> String {
    let (name, camel, fields) = match random.random_range(0..7) {
        0..3 => ("request_put", "requestPut", put(random)),
        3..5 => ("request_range", "requestRange", range(random)),
        5 => ("request_delete_range", "requestDeleteRange", delete(random)),
        _ if depth > 0 => ("request_txn", "requestTxn", txn(random, depth - 1)),
        _ => return "{}".to_owned(),
    };
    let inner = object(random, fields);
    object(random, vec![(name, camel, inner)])
}

fn lease(random: &mut SmallRng) -> Case {
    let (id, ttl) = (pick(random, &LEASES[1..]), pick(random, &[600, 601, 9_000_000_001]));
    let (id_text, ttl) = (("ID", "ID", number(random, id)), ("TTL", "TTL", number(random, ttl)));
    match random.random_range(0..5) {
        0 => case("/v3/lease/grant", object(random, vec![id_text, ttl])),
        1 => case(pick(random, &["/v3/lease/revoke", "/v3/kv/lease/revoke"]), object(random, vec![id_text])),
        2 => {
            let path = pick(random, &["/v3/lease/timetolive", "/v3/kv/lease/timetolive"]);
            case(path, object(random, vec![id_text]))
        }
        3 => {
            let one = object(random, vec![id_text]);
            case("/v3/lease/keepalive", format!("{one}\n{one}"))
        }
        _ => case("/v3/lease/keepalive", String::new()),
    }
}

/// Only with one lease, so that no call waits for another.
fn lock_or_election(random: &mut SmallRng) -> Case {
    let (name, lease) = (("name", "name", bytes(b"el")), ("lease", "lease", number(random, 1000)));
    let leader = "{\"name\":\"ZWw=\",\"key\":\"ZWwvM2U4\",\"rev\":\"3\",\"lease\":\"1000\"}".to_owned();
    match random.random_range(0..6) {
        0 => case("/v3/lock/lock", object(random, vec![("name", "name", bytes(b"lo")), lease])),
        1 => case("/v3/lock/unlock", object(random, vec![("key", "key", bytes(b"lo/3e8"))])),
        2 => case("/v3/election/campaign", object(random, vec![name, lease, ("value", "value", bytes(b"v"))])),
        3 => case("/v3/election/leader", object(random, vec![name])),
        4 => case("/v3/election/proclaim", object(random, vec![("leader", "leader", leader)])),
        _ => case("/v3/election/resign", object(random, vec![("leader", "leader", leader)])),
    }
}

/// Truncated JSON.
fn cut(random: &mut SmallRng, good: Case) -> Case {
    if good.path.ends_with("keepalive") || good.body.len() < 2 {
        return good;
    }
    let mut body = good.body;
    body.truncate(random.random_range(1..body.len()));
    Case { body, comparison: Comparison::Status, ..good }
}

/// JSON with misplaced brackets.
fn scratched(random: &mut SmallRng, good: Case) -> Case {
    if good.path.ends_with("keepalive") {
        return good;
    }
    let body = pick(
        random,
        &[
            "[]",
            "5",
            "\"a\"",
            "null",
            "true",
            "{\"key\"}",
            "{\"key\":}",
            "{,}",
            "{\"a\":1,}",
            "{a:1}",
            "}",
            "{]",
            "{\"\\x\":1}",
            "nul",
            "{\"a\":01}",
            "{\"a\":\"\t\"}",
            "\u{feff}{}",
        ],
    );
    // The older library reads it as the empty message.
    let comparison = if body == "null" { Comparison::Refused } else { Comparison::Status };
    Case { body: body.as_bytes().to_vec(), comparison, ..good }
}

/// Values of the wrong type.
fn mistyped(random: &mut SmallRng) -> Case {
    let field = pick(
        random,
        &[
            "\"key\":1",
            "\"key\":{}",
            "\"key\":[]",
            "\"key\":true",
            "\"key\":\"!!!\"",
            "\"key\":\"Zm9v=\"",
            "\"limit\":true",
            "\"limit\":1.5",
            "\"limit\":\"x\"",
            "\"limit\":{}",
            "\"limit\":\" 1\"",
            "\"limit\":9223372036854775808",
            "\"limit\":\"-9223372036854775809\"",
            "\"keys_only\":1",
            "\"keys_only\":\"true\"",
            "\"sort_order\":{}",
            "\"sort_order\":true",
        ],
    );
    Case { comparison: Comparison::Status, ..case("/v3/kv/range", format!("{{{field}}}")) }
}

/// A wrong method or path.
fn misdirected(random: &mut SmallRng, good: Case) -> Case {
    let path = match random.random_range(0..6) {
        0 => return Case { method: "GET", ..good },
        1 => return Case { method: "PUT", ..good },
        2 => return Case { method: "DELETE", ..good },
        3 => format!("{}/", good.path),
        4 => good.path.to_uppercase().replacen("/V3/", "/v3/", 1),
        _ => "/v3/nosuch".to_owned(),
    };
    Case { path, ..good }
}

/// Input that the JSON library of 3.6 and later reads differently than the older one.
fn newer(random: &mut SmallRng) -> Case {
    let (body, comparison) = pick(
        random,
        &[
            ("{\"key\":\"_-8=\"}", Comparison::Accepted),
            ("{\"key\":\"Zm9vMg\"}", Comparison::Accepted),
            ("{\"key\":\"YQ==\",\"limit\":1.0}", Comparison::Accepted),
            ("{\"key\":\"YQ==\",\"limit\":\"1e0\"}", Comparison::Accepted),
            ("{\"key\":\"YQ==\",\"sort_order\":\"descend\"}", Comparison::Accepted),
            ("{\"key\":\"YQ==\",\"key\":\"YQ==\"}", Comparison::Refused),
            ("{\"range_end\":\"YQ==\",\"rangeEnd\":\"YQ==\",\"key\":\"YQ==\"}", Comparison::Refused),
        ],
    );
    Case { comparison, ..case("/v3/kv/range", body.to_owned()) }
}
