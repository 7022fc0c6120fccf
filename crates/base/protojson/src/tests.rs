//! Tests the JSON mapping against its rules, against `prost`, and by round trips of random messages.

use crate::table::{self, FieldType, Message, Method};
use crate::{Escape, OPENAPI, from_json, to_json};
use proptest::prelude::*;
use prost::Message as _;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;

fn method(path: &str) -> &'static Method {
    Method::by_path(path).unwrap_or_else(|| panic!("no method at {path}"))
}

fn range(json: &str) -> Option<pb::RangeRequest> {
    let wire = from_json(method("/v3/kv/range").request(), json.as_bytes()).ok()?;
    Some(pb::RangeRequest::decode(wire.as_slice()).expect("encoded as prost reads it"))
}

fn json_of(message: &'static Message, wire: &[u8]) -> String {
    let mut json = Vec::new();
    to_json(message, wire, Escape::Minimal, &mut json).expect("well-formed");
    String::from_utf8(json).expect("text")
}

#[test]
fn a_write_with_a_typo_is_refused_unless_it_also_has_the_right_field() {
    let parse =
        |path, json: &str| from_json(method(path).request(), json.as_bytes()).map_err(|error| error.to_string());
    for (path, json, meant) in [
        ("/v3/kv/txn", r#"{"compares":[]}"#, "compare"),
        ("/v3/kv/txn", r#"{"compare":[{"mod_revison":5}]}"#, "mod_revision"),
        ("/v3/kv/txn", r#"{"success":[{"RequestPut":{}}]}"#, "request_put"),
        ("/v3/kv/put", r#"{"key":"YQ==","leas":7}"#, "lease"),
        ("/v3/kv/deleterange", r#"{"range-end":"YQ=="}"#, "range_end"),
    ] {
        let error = parse(path, json).expect_err(json);
        assert!(error.ends_with(&format!("did you mean \"{meant}\"?")), "{error}");
    }
    let plain = parse("/v3/kv/put", r#"{"lease":7}"#);
    for json in [r#"{"Lease":8,"lease":7}"#, r#"{"lease":7,"retry":null,"timeout":5}"#] {
        assert_eq!(parse("/v3/kv/put", json), plain, "{json}");
    }
}

#[test]
fn accepts_valid_values() {
    let with = |set: fn(&mut pb::RangeRequest)| {
        let mut request = pb::RangeRequest::default();
        set(&mut request);
        Some(request)
    };
    let limit = with(|r| r.limit = 5);
    for json in ["5", "\"5\"", "5.0", "\"5.0\"", "0.5e1", "50E-1"] {
        assert_eq!(range(&format!("{{\"limit\":{json}}}")), limit, "{json}");
    }
    for json in
        ["{\"limit\":\"9223372036854775807\"}", "{\"limit\":9223372036854775807}", "{\"limit\":9223372036854775807.0}"]
    {
        assert_eq!(range(json), with(|r| r.limit = i64::MAX), "{json}");
    }
    assert_eq!(range("{\"limit\":-1}"), with(|r| r.limit = -1));
    for json in ["Zm9vMg==", "Zm9vMg", "Zm9v\\nMg==\\r\\n"] {
        assert_eq!(range(&format!("{{\"key\":\"{json}\"}}")), with(|r| r.key = "foo2".into()), "{json}");
    }
    for json in ["\"_-8=\"", "\"/+8=\"", "\"\\u005f-8\"", "\"_-8\""] {
        assert_eq!(range(&format!("{{\"key\":{json}}}")), with(|r| r.key = vec![0xff, 0xef].into()), "{json}");
    }
    for json in ["\"DESCEND\"", "2", "2.0"] {
        assert_eq!(
            range(&format!("{{\"sortOrder\":{json}}}")),
            with(|r| r.set_sort_order(SortOrder::Descend)),
            "{json}"
        );
    }
    for json in [
        "{}",
        "{\"sort_order\":\"descend\"}",
        "{\"sort_order\":\"2\"}",
        "{\"Key\":\"!\"}",
        "{\"key\":null}",
        "{\"a\":[{}]}",
    ] {
        assert_eq!(range(json), with(|_| {}), "{json}");
    }
    assert_eq!(range("{\"sort_target\":7}").map(|r| r.sort_target), Some(7));
    assert_eq!(range("{\"sort_target\":\"MOD\"} garbage"), with(|r| r.set_sort_target(SortTarget::Mod)));
}

#[test]
fn rejects_invalid_values() {
    for json in [
        "{\"limit\":1.5}",
        "{\"limit\":\" 1\"}",
        "{\"limit\":\"\"}",
        "{\"limit\":9223372036854775808}",
        "{\"limit\":true}",
        "{\"limit\":[]}",
        "{\"limit\":{}}",
        "{\"key\":\"!!!\"}",
        "{\"key\":\"Zm9vMg=\"}",
        "{\"key\":\"Zm9v=\"}",
        "{\"key\":\"Zm9v====\"}",
        "{\"key\":\"Z\"}",
        "{\"key\":\"_+8=\"}",
        "{\"key\":123}",
        "{\"keys_only\":\"true\"}",
        "{\"keys_only\":1}",
        "{\"sort_order\":true}",
        "{\"sort_order\":3000000000}",
        "{\"key\":\"Zm9v\",\"key\":\"Zm9v\"}",
        "{\"range_end\":null,\"rangeEnd\":\"Zm9v\"}",
        "{\"key\":",
        "{\"key\"}",
        "{key:1}",
        "{\"key\":\"\\ud800\"}",
        "{\"key\":\"\n\"}",
        "[]",
        "null",
        "\"\"",
    ] {
        assert_eq!(range(json), None, "{json}");
    }
    let txn = method("/v3/kv/txn").request();
    let op = |inner: &str| from_json(txn, format!("{{\"success\":[{{{inner}}}]}}").as_bytes());
    assert!(op("\"request_put\":{},\"request_range\":{}").is_err(), "two members of a oneof");
    assert!(op("\"request_put\":{},\"request_range\":null").is_ok(), "one of them null");
    assert!(from_json(txn, b"{\"success\":[null]}").is_err() && from_json(txn, b"{\"success\":{}}").is_err());
    assert!(from_json(txn, &[b"{\"compare\":\"", &[0xff][..], b"\"}"].concat()).is_err(), "not UTF-8");
}

#[test]
fn errors_have_line_and_column() {
    let error_text_of =
        |path: &str, json: &str| from_json(method(path).request(), json.as_bytes()).expect_err(json).to_string();
    for (json, error_text) in [
        ("{\"key\":", "unexpected EOF"),
        ("{\"key\":\"!!!\"}", "proto: (line 1:8): invalid value for bytes field key: \"!!!\""),
        ("{\"key\":123}", "proto: (line 1:8): invalid value for bytes field key: 123"),
        ("{\n \"keys_only\":\"true\"}", "proto: (line 2:14): invalid value for bool field keysOnly: \"true\""),
        ("{\"key\":\"Zm9v\",\"limit\":1.5}", "proto: (line 1:23): invalid value for int64 field limit: 1.5"),
        ("{\"key\":\"Zm9v\",\"key\":\"Zm9v\"}", "proto: (line 1:15): duplicate field \"key\""),
    ] {
        assert_eq!(error_text_of("/v3/kv/range", json), error_text);
    }
    let json = "{\"success\":[{\"request_put\":{\"key\":\"ZA==\"},\"request_range\":{\"key\":\"ZA==\"}}]}";
    let error_text =
        "proto: (line 1:43): error parsing \"request_range\", oneof etcdserverpb.RequestOp.request is already set";
    assert_eq!(error_text_of("/v3/kv/txn", json), error_text);
    for (text, token) in [("[]", "["), ("\"a b\"", "\"a"), ("null ", "null"), ("12,", "12")] {
        let mut splitter = crate::Splitter::default();
        splitter.feed(text.as_bytes());
        let error_text = splitter.next_object().expect_err(text).to_string();
        assert_eq!(error_text, format!("proto: syntax error (line 1:1): unexpected token {token}"));
    }
}

#[test]
fn limits_the_nesting_of_messages() {
    let txn = method("/v3/kv/txn").request();
    let nested = |depth| "{\"success\":[{\"request_txn\":".repeat(depth) + "{}" + &"}]}".repeat(depth);
    assert!(from_json(txn, nested(30).as_bytes()).is_ok());
    assert!(from_json(txn, nested(100_000).as_bytes()).is_err());
    let unknown = |depth| "{\"no_such\":".to_owned() + &"[".repeat(depth) + &"]".repeat(depth) + "}";
    assert!(from_json(txn, unknown(1_000_000).as_bytes()).is_ok());
}

#[test]
fn omits_default_values_but_not_set_messages() {
    let header = pb::ResponseHeader { cluster_id: u64::MAX, revision: -1, ..Default::default() };
    let kv = proto::mvccpb::KeyValue { key: "<k>".into(), mod_revision: 7, ..Default::default() };
    let response = pb::RangeResponse { header: Some(header), kvs: vec![kv], more: true, count: 0 };
    let message = method("/v3/kv/range").response();
    let json = "{\"header\":{\"cluster_id\":\"18446744073709551615\",\"revision\":\"-1\"},\
                \"kvs\":[{\"key\":\"PGs+\",\"mod_revision\":\"7\"}],\"more\":true}";
    assert_eq!(json_of(message, &response.encode_to_vec()), json);
    let status = pb::StatusResponse {
        version: "a<b>&\u{2028}\"".into(),
        db_size: 1,
        downgrade_info: Some(Default::default()),
        errors: vec![String::new()],
        ..Default::default()
    };
    let message = method("/v3/maintenance/status").response();
    let wire = status.encode_to_vec();
    let json = "{\"version\":\"a<b>&\u{2028}\\\"\",\"dbSize\":\"1\",\"errors\":[\"\"],\"downgradeInfo\":{}}";
    assert_eq!(json_of(message, &wire), json);
    let mut escaped = Vec::new();
    to_json(message, &wire, Escape::Html, &mut escaped).expect("well-formed");
    assert!(String::from_utf8_lossy(&escaped).starts_with("{\"version\":\"a\\u003cb\\u003e\\u0026\\u2028\\\"\","));
    let hash = pb::HashKvResponse { hash: u32::MAX, ..Default::default() };
    assert_eq!(json_of(method("/v3/maintenance/hashkv").response(), &hash.encode_to_vec()), "{\"hash\":4294967295}");
}

#[test]
fn field_names_equal_those_of_etcd() {
    let names = |path: &str| {
        let fields = method(path).response().fields.iter().filter(|field| field.name != "header");
        fields.map(|field| field.name).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        names("/v3/maintenance/status"),
        "version dbSize leader raftIndex raftTerm raftAppliedIndex errors dbSizeInUse isLearner storageVersion dbSizeQuota \
         downgradeInfo"
    );
    assert_eq!(names("/v3/lease/timetolive"), "ID TTL grantedTTL keys");
    assert_eq!(names("/v3/auth/status"), "enabled authRevision");
    assert_eq!(names("/v3/watch"), "watch_id created canceled compact_revision cancel_reason fragment events");
    let camel: Vec<_> = method("/v3/kv/put").request().fields.iter().map(|field| field.camel).collect();
    assert_eq!(camel, ["key", "value", "lease", "prevKv", "ignoreValue", "ignoreLease"]);
}

#[test]
fn table_is_consistent() {
    for message in Message::all() {
        assert!(message.fields.len() <= 64, "{}: bits of a word tell what was seen", message.name);
        let spellings: Vec<_> =
            message.fields.iter().flat_map(|field| BTreeSet::from([field.name, field.camel])).collect();
        assert_eq!(spellings.len(), spellings.iter().collect::<BTreeSet<_>>().len(), "{}", message.name);
    }
    let paths: Vec<_> = Method::all().flat_map(|method| method.paths).collect();
    assert_eq!(paths.len(), paths.iter().collect::<BTreeSet<_>>().len());
}

#[test]
fn openapi_document_matches_the_table() {
    let document: serde_json::Value = serde_json::from_str(OPENAPI).expect("JSON");
    let paths = document["paths"].as_object().expect("paths");
    let known: BTreeSet<&str> = Method::all().flat_map(|method| method.paths.iter().copied()).collect();
    assert_eq!(paths.keys().map(String::as_str).collect::<BTreeSet<_>>(), known);
    let mut ids = BTreeSet::new();
    for method in Method::all() {
        for path in method.paths {
            let post = &paths[*path]["post"];
            let named = |message: &Message| serde_json::Value::from(format!("#/components/schemas/{}", message.name));
            let request = &post["requestBody"]["content"]["application/json"]["schema"]["$ref"];
            assert_eq!(*request, named(method.request()), "{path}");
            let mut response = &post["responses"]["200"]["content"]["application/json"]["schema"];
            if method.server_streams {
                response = &response["properties"]["result"];
            }
            assert_eq!(response["$ref"], named(method.response()), "{path}");
            assert!(ids.insert(post["operationId"].as_str().expect("an id")), "{path}: duplicate operation id");
        }
    }
    let schemas = document["components"]["schemas"].as_object().expect("schemas");
    for message in Message::all() {
        let properties = schemas[message.name]["properties"].as_object().expect("properties");
        let known: BTreeSet<&str> = message.fields.iter().map(|field| field.name).collect();
        assert_eq!(properties.keys().map(String::as_str).collect::<BTreeSet<_>>(), known, "{}", message.name);
    }
    let mut references = BTreeSet::new();
    collect_references(&document, &mut references);
    for name in references {
        assert!(schemas.contains_key(&name), "{name} is referenced but not defined");
    }
}

fn collect_references(value: &serde_json::Value, found: &mut BTreeSet<String>) {
    match value {
        serde_json::Value::Object(members) => {
            let name = members.get("$ref").and_then(|name| name.as_str());
            found.extend(name.and_then(|name| name.strip_prefix("#/components/schemas/")).map(str::to_owned));
            members.values().for_each(|inner| collect_references(inner, found));
        }
        serde_json::Value::Array(list) => list.iter().for_each(|inner| collect_references(inner, found)),
        _ => {}
    }
}

/// A random message as `from_json` encodes it: fields in order, without default values, and one member of each oneof.
fn random_message(message: &'static Message, random: &mut SmallRng, depth: usize) -> Vec<u8> {
    let (mut wire, mut oneofs) = (Vec::new(), BTreeSet::new());
    for field in message.fields {
        if random.random_bool(0.5) || field.oneof.is_some_and(|oneof| !oneofs.insert(oneof)) {
            continue;
        }
        let count = if field.repeated { random.random_range(1..4) } else { 1 };
        for _ in 0..count {
            let inner = match field.kind {
                FieldType::Message(_) if depth == 0 => continue,
                FieldType::Message(index) => Some(random_message(table::message(index), random, depth - 1)),
                FieldType::Bytes => Some((0..random.random_range(1..40)).map(|_| random.random()).collect()),
                FieldType::String => Some(
                    "<é\u{0}\"\u{2028}z".chars().cycle().take(random.random_range(1..9)).collect::<String>().into(),
                ),
                _ => None,
            };
            let number = match field.kind {
                FieldType::Bool => 1,
                FieldType::Uint32 => u64::from(random.random::<u32>() | 1),
                FieldType::Enum(_) => {
                    (i64::from(random.random_range(1..5i32)) * [1, -1][random.random_range(0..2)]) as u64
                }
                _ => (random.random::<u64>() >> random.random_range(0..64)) | 1,
            };
            let tag = u64::from(field.number) << 3;
            let varint = |wire: &mut Vec<u8>, value| prost::encoding::encode_varint(value, wire);
            match inner {
                Some(bytes) => {
                    varint(&mut wire, tag | 2);
                    varint(&mut wire, bytes.len() as u64);
                    wire.extend(bytes);
                }
                None => {
                    varint(&mut wire, tag);
                    varint(&mut wire, number);
                }
            }
        }
    }
    wire
}

proptest! {
    #[test]
    fn random_messages_survive_a_round_trip(seed in any::<u64>()) {
        let mut rng = SmallRng::seed_from_u64(seed);
        for message in Message::all() {
            let wire = random_message(message, &mut rng, 5);
            for escape in [Escape::Minimal, Escape::Html] {
                let mut json = Vec::new();
                to_json(message, &wire, escape, &mut json).expect("well-formed");
                prop_assert!(serde_json::from_slice::<serde_json::Value>(&json).is_ok());
                let back = from_json(message, &json);
                prop_assert_eq!(back.as_ref(), Ok(&wire), "{}: {}", message.name, String::from_utf8_lossy(&json));
            }
        }
    }

    #[test]
    fn invalid_input_does_not_panic(seed in any::<u64>(), noise in proptest::collection::vec(any::<u8>(), 0..64)) {
        let mut rng = SmallRng::seed_from_u64(seed);
        for message in Message::all() {
            let _read = from_json(message, &noise);
            let _written = to_json(message, &noise, Escape::Html, &mut Vec::new());
            let mut json = Vec::new();
            to_json(message, &random_message(message, &mut rng, 3), Escape::Minimal, &mut json).expect("well-formed");
            if !json.is_empty() {
                let at = rng.random_range(0..json.len());
                json[at] = b"{}[]\":,\\0ntu. -e\xff"[rng.random_range(0..17)];
            }
            let _read = from_json(message, &json);
        }
    }
}
