//! What events and counters tell about the operations: times, sizes, and the forms of a response.

use std::sync::Arc;

use proto::etcdserverpb::V2Request;

use crate::v2::{Action, DeleteScope, ErrorCode, Expected, JsonPieces, ListOptions, NodeView, Tree, Ttl, V2Response};
use crate::versions::Version;

const SECOND: i64 = 1_000_000_000;
const NOW: i64 = 1_800_000_000 * SECOND;
const RECURSIVE: ListOptions = ListOptions { recursive: true };

fn until(expires: i64) -> Ttl {
    Ttl { expires: Some(expires), refresh: false }
}

fn text(json: Vec<u8>) -> String {
    String::from_utf8(json).unwrap()
}

#[test]
fn reads_and_watches_are_counted_and_a_snapshot_keeps_only_their_results() {
    let mut tree = Tree::new();
    for (path, recursive, times) in [("/1", false, 4), ("/1", true, 1), ("/1/none", true, 2)] {
        (0..times).for_each(|_| drop(tree.view().get(path, ListOptions { recursive }, 0)));
    }
    for _ in 0..2 {
        tree.watch("/1", false, false, 0).unwrap();
    }
    let counts = |tree: &Tree| {
        let stats = tree.view().stats();
        (stats.gets_success(), stats.gets_fail(), stats.reads(), stats.watch_requests(), stats.watchers())
    };
    assert_eq!(counts(&tree), (5, 2, (4, 3), 2, 2));
    assert_eq!(counts(&Tree::from_json(&tree.to_json()).unwrap()), (5, 2, (0, 0), 0, 0));
}

#[test]
fn a_ttl_counts_from_the_latest_known_time() {
    let mut tree = Tree::new();
    let ttl = until(NOW + 30 * SECOND);
    assert_eq!(tree.set("/1/a", false, "v", ttl).unwrap().node.ttl, 0, "the time is unknown");
    tree.set_clock(NOW);
    tree.set_clock(NOW - SECOND);
    let event = tree.set("/1/a", false, "v", ttl).unwrap();
    assert_eq!((tree.clock(), event.node.ttl), (NOW, 30));
    let shown =
        |now| serde_json::from_slice::<serde_json::Value>(&event.to_json("/1", now)).unwrap()["node"]["ttl"].as_i64();
    assert_eq!([None, Some(NOW + 20 * SECOND), ttl.expires].map(shown), [Some(30), Some(10), None]);

    let removed = tree.delete("/1/a", DeleteScope::default()).unwrap();
    let bare = NodeView { key: "/1/a".into(), created_index: 2, modified_index: 3, ..NodeView::default() };
    assert_eq!((&removed.node, removed.prev_node.as_ref().unwrap().ttl), (&bare, 30));
}

#[test]
fn a_new_node_that_would_expire_before_the_year_2000_is_permanent() {
    let year_2000 = gotext::parse_time("2000-01-01T00:00:00Z").unwrap().unwrap();
    for (expires, is_kept) in [(year_2000 - 1, false), (year_2000, true)] {
        let mut tree = Tree::new();
        tree.set("/1/a", false, "v", until(expires)).unwrap();
        assert_eq!(tree.has_ttl_keys(), is_kept);
    }
}

#[test]
fn only_a_cluster_of_3_5_refuses_to_update_a_directory() {
    let refusals = [Version::V3_4, Version::V3_5, Version::V3_6].map(|version| {
        let mut tree = Tree::new();
        tree.set_cluster_version(version);
        tree.set("/1/d", true, "", Ttl::PERMANENT).unwrap();
        tree.update("/1/d", "", until(NOW)).err().map(|error| error.code)
    });
    assert_eq!(refusals, [None, Some(ErrorCode::RaftInternal), None]);
}

#[test]
fn a_refresh_is_marked_in_snapshots_but_not_in_responses() {
    let mut tree = Tree::new();
    tree.set("/1/a", false, "v", until(NOW)).unwrap();
    assert!(!text(tree.to_json()).contains("refresh"));
    let event = tree.set("/1/a", false, "", Ttl { refresh: true, ..until(NOW + 1) }).unwrap();
    assert!(text(tree.to_json()).contains(r#","refresh":true}"#));
    assert!(!text(event.to_json("/1", None)).contains("refresh"));
    assert_eq!(text(event.to_json_without_nodes()), r#"{"action":"set"}"#);
}

#[test]
fn only_removals_end_a_node() {
    let mut tree = Tree::new();
    let set = ["/1/a", "/1/b", "/1/c"].map(|path| tree.set(path, false, "v", until(NOW)).unwrap());
    let deleted = tree.delete("/1/a", DeleteScope::default()).unwrap();
    let compared = tree.compare_and_delete("/1/b", Expected { value: "v", index: 0 }).unwrap();
    let expired = tree.expire(NOW).remove(0);
    assert_eq!([&set[0], &deleted, &compared, &expired].map(|event| event.is_end()), [false, true, true, true]);
}

#[test]
fn a_read_through_the_log_changes_nothing() {
    let mut tree = Tree::new();
    tree.set("/1/d/a", false, "v", Ttl::PERMANENT).unwrap();
    for (recursive, listed) in [(false, 1), (true, 2)] {
        let request = V2Request { method: "QGET".into(), path: "/1".into(), recursive, ..V2Request::default() };
        let Ok(V2Response::Event(event)) = tree.apply(&request) else { panic!("the directory exists") };
        assert_eq!((event.action, event.node.below.len(), tree.view().index()), (Action::Get, listed, 1));
    }
}

#[test]
fn the_size_of_an_event_counts_its_nodes_and_keys_but_only_the_longest_value() {
    let node_bytes = size_of::<(usize, NodeView)>();
    let mut tree = Tree::new();
    tree.set("/1/d/a", false, "longest", Ttl::PERMANENT).unwrap();
    assert_eq!(tree.set("/1/d/a", false, "v", Ttl::PERMANENT).unwrap().sizes(), (2 * (node_bytes + 6), 7));
    tree.set("/1/d/bc", false, "four", Ttl::PERMANENT).unwrap();
    let keys = ["/1", "/1/d", "/1/d/a", "/1/d/bc"];
    assert_eq!(tree.view().get("/1", RECURSIVE, 0).unwrap().sizes(), (4 * node_bytes + keys.concat().len(), 4));
}

#[test]
fn a_piece_of_a_listing_ends_with_the_node_that_exceeds_its_size() {
    let mut tree = Tree::new();
    for name in 0..9 {
        tree.set(&format!("/1/{name}"), false, "v", Ttl::PERMANENT).unwrap();
    }
    let event = Arc::new(tree.view().get("/1", RECURSIVE, 0).unwrap());
    let node_bytes = r#","modifiedIndex":1,"createdIndex":1},{"key":"/1","value":"v""#.len();
    for bytes_min in 1..150 {
        let mut pieces = JsonPieces::new(event.clone(), "/1", None);
        let all = Vec::from_iter(std::iter::from_fn(|| (!pieces.is_finished()).then(|| pieces.next_piece(bytes_min))));
        assert_eq!(all.concat(), event.to_json("/1", None));
        let fits = |piece: &Vec<u8>| (bytes_min..bytes_min + node_bytes).contains(&piece.len());
        assert!(all[..all.len() - 1].iter().all(fits), "{bytes_min}");
    }
}
