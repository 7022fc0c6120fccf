//! Cases that scripts cannot express.

use proto::etcdserverpb::V2Request;
use std::assert_matches;

use crate::members::{Attributes, Member, Membership, RaftAttributes};
use crate::v2::{DeleteScope, ErrorCode, ListOptions, Tree, Ttl, V2Response, WatchPoll};
use crate::versions::Version;

fn put(path: &str, value: &str) -> V2Request {
    V2Request { method: "PUT".into(), path: path.into(), val: value.into(), ..V2Request::default() }
}

fn member(id: u64, name: &str) -> Member {
    let urls = |port: u16| vec![format!("http://127.0.0.1:{port}")];
    let client_urls = if name.is_empty() { Vec::new() } else { urls(2379) };
    Member { id, name: name.into(), peer_urls: urls(2380), client_urls, is_learner: id == 3 }
}

fn text(json: Vec<u8>) -> String {
    String::from_utf8(json).unwrap()
}

#[test]
fn members_tell_their_names_and_the_version_through_requests() {
    let mut tree = Tree::new();
    tree.add_member(0xab, &member(0xab, "").raft_attributes()).unwrap();
    let path = "/0/members/ab/attributes";
    let told = put(path, r#"{"name":"n","clientURLs":["http://c:1"],"other":1}"#);
    let attributes = Attributes { name: "n".into(), client_urls: vec!["http://c:1".into()] };
    assert_eq!(tree.apply(&told), Ok(V2Response::MemberAttributes { id: 0xab, attributes }));
    assert_eq!(tree.view().value(path), Some(r#"{"name":"n","clientURLs":["http://c:1"]}"#));
    assert_eq!(tree.apply(&put("/0/version", "3.4.0")), Ok(V2Response::ClusterVersion(Version::V3_4)));
    assert_eq!(tree.view().cluster_version(), Ok(Some(Version::V3_4)));
    let index = tree.view().index();
    for ignored in [put(path, "no json"), put("/0/members/cd/attributes", "{}"), put("/0/version", "x")] {
        assert_eq!(tree.apply(&ignored), Ok(V2Response::Ignored));
    }
    assert_eq!((tree.view().index(), index), (3, 3));
    let unknown = V2Request { method: "PATCH".into(), ..V2Request::default() };
    assert_eq!(tree.apply(&unknown), Ok(V2Response::UnknownMethod));
}

#[test]
fn membership_comes_back() {
    let membership = Membership::new([member(1, "a"), member(2, ""), member(3, "c")], [7, 8]);
    let mut made = Tree::new();
    made.set_membership(&membership, Some(Version::V3_6));
    let json = made.to_json();
    let tree = Tree::from_json(&json).unwrap();
    assert_eq!(tree.view().membership().unwrap(), membership);
    assert_eq!(tree.view().cluster_version().unwrap(), Some(Version::V3_6));
    let json = text(json);
    assert!(json.contains(r#""CurrentIndex":9,"#), "{json}");
    assert!(json.contains(
        r#""/1","CreatedIndex":0,"ModifiedIndex":0,"ExpireTime":"0001-01-01T00:00:00Z","Value":"","Children":{}}"#
    ));
    assert_eq!(text(tree.to_json()), json);
}

#[test]
fn conf_changes_change_the_tree() {
    let mut tree = Tree::new();
    for id in [1, 2, 3] {
        tree.add_member(id, &member(id, "").raft_attributes()).unwrap();
    }
    assert!(tree.set_member_attributes(1, &member(1, "a").attributes()));
    let moved = RaftAttributes { peer_urls: vec!["http://b:2".into()], is_learner: false };
    tree.update_member(3, &moved).unwrap();
    tree.remove_member(2).unwrap();
    // one change for each addition, publication and update, two for a removal
    assert_eq!(tree.view().index(), 7);
    let membership = tree.view().membership().unwrap();
    let promoted = Member { peer_urls: moved.peer_urls.clone(), is_learner: false, ..member(3, "") };
    assert_eq!(membership, Membership::new([member(1, "a"), promoted], [2]));
    assert!(!tree.set_member_attributes(2, &Attributes::default()));
    assert!(tree.remove_member(2).is_err() && tree.update_member(9, &moved).is_err());
}

#[test]
fn what_clients_have_in_the_tree_stays_beside_a_new_membership() {
    let membership = Membership::new([member(1, "a")], [7]);
    let mut tree = Tree::new();
    tree.add_member(2, &member(2, "").raft_attributes()).unwrap();
    tree.set("/2/enabled", false, "true", Ttl::PERMANENT).unwrap();
    tree.set("/1/k", false, "v", Ttl { expires: Some(4_000_000_000_000_000_000), refresh: false }).unwrap();
    let json = tree.view().to_json_for(&membership, Some(Version::V3_6));
    let read = Tree::from_json(&json).unwrap();
    assert_eq!(read.view().membership().unwrap(), membership);
    assert_eq!((read.view().value("/2/enabled"), read.view().value("/1/k")), (Some("true"), Some("v")));
    assert!(read.has_ttl_keys());
    // an unchanged membership leaves the tree unchanged
    assert_eq!(read.view().to_json_for(&membership, Some(Version::V3_6)), json);
}

/// A member that restarts from its snapshot must continue with the same indexes as the members that did not restart.
#[test]
fn a_snapshot_of_membership_alone_keeps_the_indexes() {
    let mut tree = Tree::new();
    for name in ["a", "b", "c"] {
        tree.set_membership(&Membership::new([member(1, name)], []), Some(Version::V3_6));
    }
    let membership = tree.view().membership().unwrap();
    let mut started = Tree::from_json(&tree.view().to_json_for(&membership, Some(Version::V3_6))).unwrap();
    let both = [&mut tree, &mut started].map(|tree| {
        tree.set_cluster_version(Version::V3_5);
        tree.set("/1/k", false, "v", Ttl::PERMANENT).unwrap().index()
    });
    assert_eq!(both[0], both[1]);
    assert_eq!(started.to_json(), tree.to_json());
}

#[test]
fn broken_membership_is_told_by_its_path() {
    for (path, value) in [
        ("/0/members/xyz/raftAttributes", "{}"),
        ("/0/members/1/attributes", "{}"),
        ("/0/members/1/raftAttributes", "x"),
        ("/0/removed_members/none", ""),
    ] {
        let mut tree = Tree::new();
        tree.set(path, false, value, Ttl::PERMANENT).unwrap();
        let error = tree.view().membership().unwrap_err();
        assert!(path.starts_with(error.path.trim_end_matches("/raftAttributes")), "{error}");
    }
    let mut tree = Tree::new();
    tree.set("/0/version", false, "four", Ttl::PERMANENT).unwrap();
    assert_eq!(tree.view().cluster_version().unwrap_err().to_string(), "/0/version: no version: \"four\"");
}

#[test]
fn history_keeps_a_thousand_events() {
    let mut tree = Tree::new();
    for i in 1..=1500 {
        tree.set("/1/a", false, &i.to_string(), Ttl::PERMANENT).unwrap();
    }
    let refused = tree.watch("/1/a", false, false, 500).unwrap_err();
    assert_eq!(
        (refused.code, refused.cause.as_str()),
        (ErrorCode::EventIndexCleared, "the requested history has been cleared [501/500]")
    );
    for mut tree in [Tree::from_json(&tree.to_json()).unwrap(), tree] {
        let found = tree.watch("/1/a", false, false, 501).unwrap();
        let WatchPoll::Event(event) = tree.poll_watch(found.id) else { panic!("the event is in the history") };
        assert_eq!(event.index(), 501);
        assert!(
            text(tree.to_json())
                .contains(r#""Size":1000,"Front":500,"Back":500,"Capacity":1000},"StartIndex":501,"LastIndex":1500"#)
        );
    }
}

#[test]
fn a_stream_with_a_hundred_events_waiting_is_dropped() {
    let mut tree = Tree::new();
    let watching = tree.watch("/1", true, true, 0).unwrap();
    for i in 0..150 {
        tree.set("/1/a", false, &i.to_string(), Ttl::PERMANENT).unwrap();
    }
    assert_eq!(tree.take_ready_watches(), [watching.id]);
    for i in 1..=100 {
        assert_matches!(tree.poll_watch(watching.id), WatchPoll::Event(e) if e.index() == i);
    }
    assert_eq!(tree.poll_watch(watching.id), WatchPoll::Ended);
    assert!(text(tree.view().stats_json()).contains("\"watchers\":0"));
}

#[test]
fn a_shared_view_is_another_only_after_a_change() {
    let mut tree = Tree::new();
    let first = tree.shared();
    assert!(std::sync::Arc::ptr_eq(&first, &tree.shared()));
    tree.delete("/1/nothing", DeleteScope::default()).unwrap_err();
    assert!(text(tree.shared().stats_json()).contains("\"deleteFail\":1"), "a refusal is counted");
    tree.set("/1/a", false, "1", Ttl::PERMANENT).unwrap();
    assert_eq!((first.value("/1/a"), tree.shared().value("/1/a")), (None, Some("1")));
    let watching = tree.watch("/1", true, true, 0).unwrap();
    assert!(text(first.stats_json()).contains("\"watchers\":1"), "views handed out before tell it, too");
    tree.unwatch(watching.id);
    assert!(text(first.stats_json()).contains("\"watchers\":0"));
}

#[test]
fn watchers_go_on_with_the_tree_of_a_snapshot() {
    let mut leader = Tree::new();
    leader.set("/1/d/a", false, "1", Ttl::PERMANENT).unwrap();
    let mut behind = Tree::from_json(&leader.to_json()).unwrap();
    let poll = behind.watch("/1/d/a", false, false, 0).unwrap().id;
    let stream = behind.watch("/1", true, true, 0).unwrap().id;
    let later = behind.watch("/1/b", false, false, 4).unwrap().id;
    leader.delete("/1/d", DeleteScope { dir: true, recursive: true }).unwrap();
    leader.set("/1/b", false, "2", Ttl::PERMANENT).unwrap();
    let mut tree = Tree::from_json(&leader.to_json()).unwrap();
    tree.adopt_watchers(behind);
    assert_eq!(tree.take_ready_watches(), [poll, stream]);
    assert_matches!(tree.poll_watch(poll), WatchPoll::Event(e) if e.index() == 2);
    assert_eq!(tree.poll_watch(poll), WatchPoll::Ended);
    for index in [2, 3] {
        assert_matches!(tree.poll_watch(stream), WatchPoll::Event(e) if e.index() == index);
    }
    tree.set("/1/b", false, "3", Ttl::PERMANENT).unwrap();
    assert_matches!(tree.poll_watch(later), WatchPoll::Event(e) if e.index() == 4);
    assert!(text(tree.view().stats_json()).contains("\"watchers\":1"));

    // watchers end if the history does not reach back far enough
    for _ in 0..1002 {
        leader.set("/1/c", false, "", Ttl::PERMANENT).unwrap();
    }
    let old = std::mem::replace(&mut tree, Tree::from_json(&leader.to_json()).unwrap());
    tree.adopt_watchers(old);
    while let WatchPoll::Event(_) = tree.poll_watch(stream) {}
    assert_eq!(tree.poll_watch(stream), WatchPoll::Ended);
}

#[test]
fn a_view_is_not_touched_by_later_changes() {
    let mut tree = Tree::new();
    tree.set("/1/a/b", false, "1", Ttl::PERMANENT).unwrap();
    let view = tree.view().clone();
    let json = view.to_json();
    tree.set("/1/a/b", false, "2", Ttl::PERMANENT).unwrap();
    assert_eq!((view.value("/1/a/b"), view.to_json()), (Some("1"), json));
}

#[test]
fn depth_is_no_danger() {
    let mut tree = Tree::new();
    let path = format!("/1{}", "/a".repeat(3000));
    tree.set(&path, false, "x", Ttl::PERMANENT).unwrap();
    let read = Tree::from_json(&tree.to_json()).unwrap();
    assert_eq!(read.view().value(&path), Some("x"));
    let listing = ListOptions { recursive: true };
    assert!(read.view().get("/1", listing, 0).unwrap().to_json("/1", None).len() > 3000);
    drop(tree);
    let deep = format!("{}{}", r#"{"Root":{"Children":{"a":"#.repeat(100_000), "{}");
    assert!(Tree::from_json(deep.as_bytes()).is_err());
}

#[test]
fn malformed_json_is_refused() {
    for bad in [
        "",
        "null",
        "[]",
        "{",
        r#"{"Root":null}"#,
        r#"{"Root":{"Children":null}}"#,
        r#"{"Root":{"Children":{"":{}}}}"#,
        r#"{"Root":{"Children":{"a/b":{}}}}"#,
        r#"{"Root":{"Children":{"a":{"ExpireTime":"tomorrow"}}}}"#,
        r#"{"Root":{"Children":{"a":{"CreatedIndex":-1}}}}"#,
        r#"{"WatcherHub":{"EventHistory":{"Queue":{"Events":[{"action":"sing"}]}}}}"#,
        r#"{"CurrentIndex":1} x"#,
    ] {
        assert!(Tree::from_json(bad.as_bytes()).is_err(), "{bad}");
    }
    // unusual, but accepted
    for odd in [
        r#"{"WatcherHub":{"EventHistory":{"Queue":{"Events":[null],"Size":9,"Front":7,"Back":3}}}}"#,
        "{}",
        r#"{"CurrentIndex":18446744073709551615}"#,
    ] {
        let mut tree = Tree::from_json(odd.as_bytes()).unwrap();
        tree.set("/1/a", false, "x", Ttl::PERMANENT).unwrap();
        Tree::from_json(&tree.to_json()).unwrap();
    }
}

/// A SYNC removes nodes that expire exactly at its time, but not later ones, in order of expiration.
#[test]
fn what_ends_at_the_moment_of_a_sync_goes() {
    const END: i64 = 4_000_000_000_000_000_000;
    let mut tree = Tree::new();
    for (path, expires) in [("/1/later", END + 1), ("/1/b", END), ("/1/a", END), ("/1/first", END - 5)] {
        tree.set(path, false, "v", Ttl { expires: Some(expires), refresh: false }).unwrap();
    }
    let mut sync = |time| {
        let request = V2Request { method: "SYNC".into(), time, ..V2Request::default() };
        let Ok(V2Response::Expired(events)) = tree.apply(&request) else { panic!("a list of what has ended") };
        events.iter().map(|event| event.node.key.clone()).collect::<Vec<_>>()
    };
    assert_eq!(sync(END - 1), ["/1/first"]);
    assert_eq!(sync(END), ["/1/a", "/1/b"]);
    assert_eq!(sync(END), Vec::<String>::new());
    assert_eq!(sync(END + 1), ["/1/later"]);
}
