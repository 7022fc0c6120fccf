//! Compares the output in each format with the expected text.

use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::mvccpb::{Event, KeyValue};

use super::{AuthOutput, Format, Health, Output, Printer};

fn shown(format: Format, response: &Output<'_>) -> String {
    with(Printer { format, hex: false, values_only: false }, response)
}

fn hex(format: Format, response: &Output<'_>) -> String {
    with(Printer { format, hex: true, values_only: false }, response)
}

fn with(printer: Printer, response: &Output<'_>) -> String {
    printer.render(response).map_or("not supported".into(), |bytes| String::from_utf8_lossy(&bytes).into_owned())
}

fn header() -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { cluster_id: 255, member_id: 16, revision: 7, raft_term: 2 })
}

fn pair(key: &'static str, value: &'static str) -> KeyValue {
    KeyValue {
        key: Bytes::from_static(key.as_bytes()),
        value: Bytes::from_static(value.as_bytes()),
        create_revision: 2,
        mod_revision: 5,
        version: 3,
        lease: 10,
    }
}

#[test]
fn a_read_in_every_format() {
    let response = pb::RangeResponse { header: header(), kvs: vec![pair("k\"", "wört\n")], more: true, count: 9 };
    let response = Output::Get(&response);
    assert_eq!(shown(Format::Simple, &response), "k\"\nwört\n\n");
    assert_eq!(hex(Format::Simple, &response), "\\x6b\\x22\n\\x77\\xc3\\xb6\\x72\\x74\\x0a\n");
    assert_eq!(
        shown(Format::Json, &response),
        "{\"header\":{\"cluster_id\":255,\"member_id\":16,\"revision\":7,\"raft_term\":2},\"kvs\":[{\"key\":\"ayI=\",\
         \"create_revision\":2,\"mod_revision\":5,\"version\":3,\"value\":\"d8O2cnQK\",\"lease\":10}],\"more\":true,\
         \"count\":9}\n"
    );
    assert_eq!(
        hex(Format::Fields, &response),
        "\"ClusterID\" : ff\n\"MemberID\" : 10\n\"Revision\" : 7\n\"RaftTerm\" : 2\n\"Key\" : \"k\\\"\"\n\
         \"CreateRevision\" : 2\n\"ModRevision\" : 5\n\"Version\" : 3\n\"Value\" : \"wört\\n\"\n\
         \"Lease\" : 000000000000000a\n\"More\" : true\n\"Count\" : 9\n"
    );
    assert_eq!(shown(Format::Table, &response), "not supported");
    let values = Printer { format: Format::Simple, hex: false, values_only: true };
    assert_eq!(with(values, &response), "wört\n\n");
}

#[test]
fn transactions_contain_responses() {
    use pb::response_op::Response;
    let put = pb::PutResponse { header: Some(pb::ResponseHeader { revision: 7, ..Default::default() }), prev_kv: None };
    let inner = pb::TxnResponse { header: None, succeeded: false, responses: Vec::new() };
    let responses = [Response::ResponsePut(put), Response::ResponseTxn(inner)]
        .map(|response| pb::ResponseOp { response: Some(response) })
        .into();
    let response = pb::TxnResponse { header: header(), succeeded: true, responses };
    let response = Output::Txn(&response);
    assert_eq!(shown(Format::Simple, &response), "SUCCESS\n\nOK\n\nFAILURE\n");
    assert!(shown(Format::Json, &response).contains(
        "\"succeeded\":true,\"responses\":[{\"Response\":{\"response_put\":{\"header\":{\"revision\":7}}}},\
         {\"Response\":{\"response_txn\":{}}}]"
    ));
}

#[test]
fn events_show_their_type_and_the_previous_value() {
    let event = Event {
        event_type: 1,
        kv: Some(KeyValue { key: "k".into(), mod_revision: 6, ..KeyValue::default() }),
        prev_kv: Some(pair("k", "v")),
    };
    let response = pb::WatchResponse { header: header(), events: vec![event], ..Default::default() };
    let response = Output::Watch(&response);
    assert_eq!(shown(Format::Simple, &response), "DELETE\nk\nv\nk\n\n");
    assert_eq!(
        shown(Format::Json, &response),
        "{\"Header\":{\"cluster_id\":255,\"member_id\":16,\"revision\":7,\"raft_term\":2},\"Events\":[{\"type\":1,\
         \"kv\":{\"key\":\"aw==\",\"mod_revision\":6},\"prev_kv\":{\"key\":\"aw==\",\"create_revision\":2,\
         \"mod_revision\":5,\"version\":3,\"value\":\"dg==\",\"lease\":10}}],\"CompactRevision\":0,\"Canceled\":false,\
         \"Created\":false,\"CancelReason\":\"\"}\n"
    );
}

#[test]
fn leases() {
    let response = pb::LeaseTimeToLiveResponse {
        header: header(),
        id: 0x694d,
        ttl: 9,
        granted_ttl: 60,
        keys: vec!["a".into(), "b".into()],
    };
    let keys = Output::TimeToLive { response: &response, keys: true };
    assert_eq!(
        shown(Format::Simple, &keys),
        "lease 000000000000694d granted with TTL(60s), remaining(9s), attached keys([a b])\n"
    );
    assert!(
        shown(Format::Json, &keys)
            .ends_with("\"id\":26957,\"ttl\":9,\"granted-ttl\":60,\"keys\":[\"YQ==\",\"Yg==\"]}\n")
    );
    let gone = pb::LeaseTimeToLiveResponse { id: 0x1234, ttl: -1, ..Default::default() };
    let gone = Output::TimeToLive { response: &gone, keys: true };
    assert_eq!(shown(Format::Simple, &gone), "lease 0000000000001234 already expired\n");
    let none = pb::LeaseLeasesResponse { header: header(), leases: Vec::new() };
    assert!(shown(Format::Json, &Output::Leases(&none)).ends_with(",\"leases\":[]}\n"));
    let granted = pb::LeaseGrantResponse { header: header(), id: 1, ttl: 2, error: String::new() };
    assert!(shown(Format::Json, &Output::Grant(&granted)).ends_with(",\"ID\":1,\"TTL\":2,\"Error\":\"\"}\n"));
    assert!(hex(Format::Fields, &Output::Grant(&granted)).ends_with("\"ID\" : 0000000000000001\n\"TTL\" : 2\n"));
}

#[test]
fn members_as_a_table_and_in_hexadecimal() {
    let member = |id, name: &str, learner| pb::Member {
        id,
        name: name.into(),
        peer_urls: vec!["http://a:1".into(), "http://<b>:1".into()],
        client_urls: Vec::new(),
        is_learner: learner,
    };
    let response =
        pb::MemberListResponse { header: header(), members: vec![member(0xabc, "m1", false), member(2, "", true)] };
    let response = Output::Members(&response);
    assert_eq!(
        shown(Format::Simple, &response),
        "abc, started, m1, http://a:1,http://<b>:1, , false\n2, unstarted, , http://a:1,http://<b>:1, , true\n"
    );
    assert_eq!(
        shown(Format::Table, &response),
        "\
┌─────┬───────────┬──────┬─────────────────────────┬──────────────┬────────────┐
│ ID  │  STATUS   │ NAME │       PEER ADDRS        │ CLIENT ADDRS │ IS LEARNER │
├─────┼───────────┼──────┼─────────────────────────┼──────────────┼────────────┤
│ abc │   started │   m1 │ http://a:1,http://<b>:1 │              │      false │
│   2 │ unstarted │      │ http://a:1,http://<b>:1 │              │       true │
└─────┴───────────┴──────┴─────────────────────────┴──────────────┴────────────┘
"
    );
    let json = hex(Format::Json, &response);
    assert!(json.starts_with("{\"header\":{\"cluster_id\":\"ff\",\"member_id\":\"10\","), "{json}");
    assert!(json.contains("\"ID\":\"abc\"") && json.contains("\\u003cb\\u003e") && json.contains("\"isLearner\":true"));
}

#[test]
fn healths_statuses_and_hashes() {
    let took = std::time::Duration::from_micros(1500);
    let healths = [
        Health { endpoint: "a:1".into(), took, error: None },
        Health { endpoint: "b:1".into(), took, error: Some("Active Alarm(s): NOSPACE ".into()) },
    ];
    let response = Output::Health(&healths);
    assert_eq!(
        shown(Format::Json, &response),
        "[{\"endpoint\":\"a:1\",\"health\":true,\"took\":\"1.5ms\"},{\"endpoint\":\"b:1\",\"health\":false,\
         \"took\":\"1.5ms\",\"error\":\"Active Alarm(s): NOSPACE \"}]\n"
    );
    assert_eq!(shown(Format::Protobuf, &response), "not supported");
    let status = pb::StatusResponse {
        header: header(),
        version: "3.7.1".into(),
        db_size: 20480,
        db_size_in_use: 5120,
        leader: 16,
        raft_term: 2,
        ..Default::default()
    };
    let list = [("a:1".to_owned(), status)];
    assert_eq!(
        shown(Format::Simple, &Output::Status(&list)),
        "a:1, 10, 3.7.1, , 20 kB, 5.1 kB, 75%, 0 B, true, false, 2, 0, 0, , , false\n"
    );
    let hash = pb::HashKvResponse { header: header(), hash: 5, compact_revision: -1, hash_revision: 7 };
    let list = [("a:1".to_owned(), hash)];
    assert!(
        shown(Format::Json, &Output::HashKv(&list))
            .ends_with("\"hash\":5,\"compact_revision\":-1,\"hash_revision\":7}}]\n")
    );
}

#[test]
fn membership_changes() {
    let member = |id, name: &str, urls: &[&str], is_learner| pb::Member {
        id,
        name: name.into(),
        peer_urls: urls.iter().map(ToString::to_string).collect(),
        client_urls: Vec::new(),
        is_learner,
    };
    let new = member(0xab, "", &["http://b:1", "http://b:2"], true);
    let members = vec![member(1, "a", &["http://a:1"], false), new.clone()];
    let added = pb::MemberAddResponse { header: header(), member: Some(new), members: members.clone() };
    let response = Output::Added { name: "b\"", peer_urls: "http://b:2,http://b:1", response: &added };
    assert_eq!(
        shown(Format::Simple, &response),
        "Member               ab added as learner to cluster               ff\n\nETCD_NAME=\"b\\\"\"\n\
         ETCD_INITIAL_CLUSTER=\"a=http://a:1,b\\\"=http://b:1,b\\\"=http://b:2\"\n\
         ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://b:2,http://b:1\"\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
    );
    assert_eq!(
        hex(Format::Json, &response),
        "{\"header\":{\"cluster_id\":\"ff\",\"member_id\":\"10\",\"revision\":7,\"raft_term\":2},\"member\":{\"ID\":\
         \"ab\",\"peerURLs\":[\"http://b:1\",\"http://b:2\"],\"isLearner\":true},\"members\":[{\"ID\":\"1\",\"name\":\
         \"a\",\"peerURLs\":[\"http://a:1\"]},{\"ID\":\"ab\",\"peerURLs\":[\"http://b:1\",\"http://b:2\"],\
         \"isLearner\":true}]}\n"
    );
    for format in [Format::Fields, Format::Table] {
        assert_eq!(shown(format, &response), "not supported");
    }
    let removed = pb::MemberRemoveResponse { header: header(), members };
    let line = shown(Format::Simple, &Output::Removed(0xab, &removed));
    assert_eq!(line, "Member               ab removed from cluster               ff\n");
}

#[test]
fn downgrades() {
    let response = pb::DowngradeResponse { header: header(), version: "3.7".into() };
    let response = Output::Downgrade("enable", &response);
    assert_eq!(shown(Format::Simple, &response), "Downgrade enable success, cluster version 3.7\n");
    assert!(shown(Format::Json, &response).ends_with(",\"version\":\"3.7\"}\n"));
    assert_eq!(shown(Format::Fields, &response), "not supported");
}

#[test]
fn roles_show_keys_ranges_and_prefixes() {
    let perm = |perm_type, key: &'static [u8], range_end: &'static [u8]| proto::authpb::Permission {
        perm_type,
        key: Bytes::from_static(key),
        range_end: Bytes::from_static(range_end),
    };
    let perm = vec![perm(0, b"foo", b""), perm(1, b"a", b"d"), perm(2, b"dir/", b"dir0"), perm(0, b"zoo", b"\0")];
    let response = pb::AuthRoleGetResponse { header: header(), perm };
    let role = AuthOutput::Role("r", &response);
    let role = Output::Auth(&role);
    assert_eq!(
        shown(Format::Simple, &role),
        "Role r\nKV Read:\n\tfoo\n\t[dir/, dir0) (prefix dir/)\n\t[zoo, <open ended>\nKV Write:\n\t[a, d)\n\
         \t[dir/, dir0) (prefix dir/)\n"
    );
    assert!(shown(Format::Json, &role).ends_with(
        ",\"perm\":[{\"key\":\"Zm9v\"},{\"permType\":1,\"key\":\"YQ==\",\"range_end\":\"ZA==\"},{\"permType\":2,\"key\":\
         \"ZGlyLw==\",\"range_end\":\"ZGlyMA==\"},{\"key\":\"em9v\",\"range_end\":\"AA==\"}]}\n"
    ));
    assert!(
        shown(Format::Fields, &role).ends_with("\"PermType\" :  READ\n\"Key\" : \"zoo\"\n\"RangeEnd\" : \"\\x00\"\n")
    );
    assert_eq!(shown(Format::Table, &role), "not supported");
    let none = pb::AuthRoleGetResponse { header: header(), perm: Vec::new() };
    let root = AuthOutput::Role("root", &none);
    let everything = "Role root\nKV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>\n";
    assert_eq!(shown(Format::Simple, &Output::Auth(&root)), everything);
}

#[test]
fn users_and_changes() {
    let user = pb::AuthUserGetResponse { header: header(), roles: vec!["a".into(), "b".into()] };
    let user = AuthOutput::User("u", &user);
    assert_eq!(shown(Format::Simple, &Output::Auth(&user)), "User: u\nRoles: a b\n");
    assert!(shown(Format::Json, &Output::Auth(&user)).ends_with("},\"roles\":[\"a\",\"b\"]}\n"));
    assert_eq!(shown(Format::Fields, &Output::Auth(&user)), "not supported");
    let roles = pb::AuthRoleListResponse { header: header(), roles: vec!["a".into(), "b".into()] };
    let roles = AuthOutput::Roles(&roles);
    assert!(shown(Format::Fields, &Output::Auth(&roles)).ends_with("\"RaftTerm\" : 2\n\"Roles\" : \"a\" \"b\"\n"));
    let added = pb::AuthUserAddResponse { header: header() };
    let added = AuthOutput::changed(&added.header, &added, "User u created".into());
    assert_eq!(shown(Format::Simple, &Output::Auth(&added)), "User u created\n");
    assert!(shown(Format::Fields, &Output::Auth(&added)).ends_with("\"RaftTerm\" : 2\n"));
    let status = pb::AuthStatusResponse { header: header(), enabled: true, auth_revision: 4 };
    let status = AuthOutput::Status(&status);
    assert_eq!(shown(Format::Simple, &Output::Auth(&status)), "Authentication Status: true\nAuthRevision: 4\n");
    assert!(shown(Format::Json, &Output::Auth(&status)).ends_with("},\"enabled\":true,\"authRevision\":4}\n"));
}
