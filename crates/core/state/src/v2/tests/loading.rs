//! Snapshots that are valid JSON, but not in the form that this crate writes.

use crate::members::{Member, Membership};
use crate::v2::{Tree, Ttl};
use crate::versions::Version;

fn refusal(json: &str) -> String {
    Tree::from_json(json.as_bytes()).unwrap_err().to_string()
}

fn with_children(children: &str) -> String {
    format!(r#"{{"Root":{{"Children":{{{children}}}}}}}"#)
}

#[test]
fn the_root_and_the_two_namespaces_must_be_directories_without_a_ttl() {
    let expiring = r#"{"ExpireTime":"2030-01-01T00:00:00Z","Children":{}}"#;
    let root = format!(r#"{{"Root":{expiring}}}"#);
    for json in [root, with_children(r#""0":{"Value":"v"}"#), with_children(&format!(r#""1":{expiring}"#))] {
        assert!(refusal(&json).ends_with("is no lasting directory"), "{json}");
    }
    assert!(Tree::from_json(with_children(&format!(r#""2":{expiring}"#)).as_bytes()).unwrap().has_ttl_keys());
    assert!(refusal(&with_children(r#""a":{},"a":{}"#)).ends_with("a node twice"));
    for name in ["", "a/b"] {
        assert!(refusal(&with_children(&format!(r#""{name}":{{}}"#))).ends_with("not a name of a node"), "{name}");
    }
}

#[test]
fn white_space_and_unknown_members_are_skipped() {
    let json = " {\n\t\"Later\" : [ true , false , null , -1.5e+3 , { \"a\" : \"]\" } ] ,\r\n \"CurrentIndex\" :  7 } ";
    assert_eq!(Tree::from_json(json.as_bytes()).unwrap().view().index(), 7);
}

#[test]
fn an_error_names_the_byte_at_which_the_text_goes_wrong() {
    for (json, expected) in [
        (r#"{"a":1 "b":2}"#, "at byte 7: ',' or '}' expected"),
        (r#"{"a" 1}"#, "at byte 5: ':' expected"),
        (r#"{"a":x}"#, "at byte 5: value expected"),
        (r#"{"a":[}"#, "at byte 6: value expected"),
        (r#"{"a":[1}}"#, "at byte 7: ',' or the end of a list expected"),
        (r#"{"a":tru}"#, "at byte 5: true or false expected"),
        (r#"{"a":"\u12"}"#, "at byte 8: four hex digits expected"),
        (r#"{"CurrentIndex":-1}"#, "at byte 18: number out of range"),
        (r#"{"CurrentIndex":"1"}"#, "at byte 16: whole number expected"),
        (r#"{"WatcherHub":{"EventHistory":{"Queue":{"Events":[null null]}}}}"#, "at byte 55: ',' or ']' expected"),
    ] {
        assert_eq!(refusal(json), format!("JSON of the v2 store: {expected}"), "{json}");
    }
}

#[test]
fn escaped_text_is_decoded_like_utf_16() {
    let units: [u16; 8] = [0x41, 0xd7ff, 0xd800, 0xdbff, 0xdc00, 0xde01, 0xdfff, 0xe000];
    for first in units {
        for second in units {
            let json = with_children(&format!(r#""a":{{"Value":"\u{first:04x}\u{second:04x}\udc05!"}}"#));
            let expected = String::from_utf16_lossy(&[first, second, 0xdc05, 0x21]);
            assert_eq!(Tree::from_json(json.as_bytes()).unwrap().view().value("/a"), Some(&*expected), "{json}");
        }
    }
}

#[test]
fn a_ring_of_another_size_yields_its_newest_events_in_order() {
    for (slots, front, size) in [(3, 1, 3), (5, 3, 4), (5, 8, 2), (0, 0, 0), (1000, 998, 5), (1002, 7, 1002)] {
        let mut ring = vec!["null".to_owned(); slots];
        for age in 0..size {
            ring[(front + age) % slots] = format!(r#"{{"action":"set","node":{{"modifiedIndex":{}}}}}"#, age + 1);
        }
        let queue = format!(r#"{{"Events":[{}],"Front":{front},"Size":{size}}}"#, ring.join(","));
        let tree = Tree::from_json(format!(r#"{{"WatcherHub":{{"EventHistory":{{"Queue":{queue}}}}}}}"#).as_bytes());
        let history = tree.unwrap().view.history;
        let indexes = Vec::from_iter(history.events.iter().map(|event| event.index() as usize));
        assert_eq!(indexes, Vec::from_iter(size.saturating_sub(1000) + 1..=size), "{slots} slots");
        assert_eq!(
            history.front,
            if slots == 1000 { front } else { 0 },
            "only etcd's own ring is written back as it was"
        );
    }
}

#[test]
fn a_tree_matches_a_membership_whose_founders_have_not_published_their_names() {
    let named = |name: &str| Membership::new([Member { id: 1, name: name.into(), ..Member::default() }], []);
    let matches = |in_tree: &str, name: &str, version| {
        let mut tree = Tree::new();
        tree.set_membership(&named(in_tree), Some(Version::V3_6));
        tree.view().matches_membership(&named(name), Some(version))
    };
    assert!(matches("", "a", Version::V3_6) && matches("a", "a", Version::V3_6));
    assert!(!matches("b", "a", Version::V3_6) && !matches("a", "a", Version::V3_7));
}

#[test]
fn a_version_that_cannot_be_set_is_reported() {
    let mut tree = Tree::new();
    tree.set("/0/version", true, "", Ttl::PERMANENT).unwrap();
    assert!(!tree.set_cluster_version(Version::V3_6));
}
