//! Snapshots that arrived during a defragmentation, or that were incomplete.

use std::time::Duration;

use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, InternalRaftRequest, PutRequest, RequestHeader,
};
use sim::{Call, Change, Scenario};

/// A member that was defragmenting when a snapshot arrived continued with the old file, so that handles, indexes and
/// data belonged to different files. The snapshot arrives at every stage of the defragmentation here.
#[test]
fn a_snapshot_is_applied_during_defragmentation() {
    let mut met = 0;
    for seed in 1..=3 {
        let mut scenario = Scenario::new(3, |options| options.seed = seed);
        let (leader, lagging) = (scenario.leader(), scenario.follower());
        // a large amount of free space, so that the defragmentation takes some time
        let value = "v".repeat(100 << 10);
        for n in 0..60 {
            scenario.put(leader, &format!("key-{n:03}"), &value, 0);
        }
        let revision = (0..60).map(|n| scenario.delete(leader, &format!("key-{n:03}"))).max().expect("deletions");
        scenario.until("the member behind has them", |scenario| scenario.view(lagging).revision() == revision);
        scenario.compact(leader, revision);
        scenario
            .until("the member behind is to sweep", |scenario| scenario.view(lagging).compact_revision() == revision);
        // isolated before it has freed any space
        scenario.isolate(lagging);
        scenario.pause(lagging, Duration::from_secs(30));
        for n in 0..130 {
            scenario.put(leader, &format!("key-{:02}", n % 12), "meanwhile", 0);
        }
        scenario.heal();
        scenario.pause(lagging, Duration::ZERO);
        let mut calls: Vec<Call> = vec![scenario.defragment(lagging)];
        let mut is_busy = false;
        while scenario.snapshots_installed() == 0 {
            is_busy = scenario.is_committing(lagging);
            if scenario.result(calls[calls.len() - 1]).is_some() {
                calls.push(scenario.defragment(lagging));
            }
            scenario.pass(Duration::from_micros(100));
        }
        met += u32::from(is_busy);
        // all reads must use the new file, regardless of the remaining work on the old one
        for _ in 0..300 {
            if scenario.view(lagging).revision() == scenario.view(leader).revision() {
                assert_eq!(scenario.read_now(lagging).kvs, scenario.read_now(leader).kvs);
            }
            scenario.pass(Duration::from_micros(100));
        }
        calls.iter().for_each(|call| drop(scenario.wait(*call)));
        scenario.put(leader, "key-00", "after", 0);
        scenario.crash(lagging, true, Duration::from_millis(100));
        scenario.until("the member is back", |scenario| scenario.running(lagging));
        scenario.check_final_state();
    }
    assert!(met >= 1, "the snapshot arrived only {met} times during a defragmentation");
}

fn as_root(scenario: &Scenario, member: usize, request: InternalRaftRequest) -> InternalRaftRequest {
    let auth_revision = scenario.view(member).auth().revision();
    let header = Some(RequestHeader { username: "root".into(), auth_revision, ..RequestHeader::default() });
    InternalRaftRequest { header, ..request }
}

/// Creates two users with one role each, and enables authentication.
fn enable_auth(scenario: &mut Scenario, member: usize) {
    let none = InternalRaftRequest::default();
    for name in ["root", "user"] {
        let options = Some(UserAddOptions { no_password: true });
        let user = AuthUserAddRequest { name: name.into(), options, ..AuthUserAddRequest::default() };
        scenario.apply(member, InternalRaftRequest { auth_user_add: Some(user), ..none.clone() });
        let role = AuthRoleAddRequest { name: name.into() };
        scenario.apply(member, InternalRaftRequest { auth_role_add: Some(role), ..none.clone() });
        let grant = AuthUserGrantRoleRequest { user: name.into(), role: name.into() };
        scenario.apply(member, InternalRaftRequest { auth_user_grant_role: Some(grant), ..none.clone() });
    }
    let perm = Some(Permission { perm_type: 2, key: "key-05".into(), range_end: "key-06".into() });
    let grant = AuthRoleGrantPermissionRequest { name: "user".into(), perm };
    scenario.apply(member, InternalRaftRequest { auth_role_grant_permission: Some(grant), ..none.clone() });
    scenario.apply(member, InternalRaftRequest { auth_enable: Some(AuthEnableRequest {}), ..none });
}

/// A member that installed a snapshot had the new keys, but kept users, roles and the auth setting from its memory, so
/// that it allowed all requests. Checked on a lagging and a new member, before and after a restart.
#[test]
fn auth_is_lost_in_a_snapshot() {
    let mut scenario = Scenario::new(3, |_| {});
    let (leader, lagging) = (scenario.leader(), scenario.follower());
    scenario.isolate(lagging);
    enable_auth(&mut scenario, leader);
    for n in 0..200 {
        let key = format!("key-{:02}", n % 12);
        let put = PutRequest { key: key.into(), value: "v".into(), ..PutRequest::default() };
        let put = as_root(&scenario, leader, InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() });
        scenario.apply(leader, put);
    }
    scenario.heal();
    scenario.until("the member behind has caught up by a snapshot", |scenario| scenario.snapshots_installed() > 0);
    scenario.change(leader, &Change::Add { peer_url: "http://m9:2380".into(), as_learner: true });
    scenario.until("the new member has a snapshot", |scenario| {
        scenario.snapshots_installed() > 1 && scenario.running(3) && scenario.view(3).revision() == scenario.revision()
    });
    let check = |scenario: &Scenario, member: usize| {
        let view = scenario.view(member);
        let auth = view.auth();
        assert!(auth.is_enabled(), "authentication is disabled on m{member}");
        assert_eq!(auth.revision(), scenario.view(leader).auth().revision());
        for name in ["root", "user"] {
            assert!(auth.user(name).is_some_and(|user| user.has_role(name)), "m{member} does not know {name}");
        }
        assert_eq!(auth.role("user").map(|role| role.key_permission.len()), Some(1));
    };
    for member in [lagging, 3] {
        check(&scenario, member);
        scenario.crash(member, true, Duration::from_millis(100));
        scenario.until("the member is back and knows what it knew", |scenario| {
            scenario.running(member) && scenario.view(member).revision() == scenario.revision()
        });
        check(&scenario, member);
    }
    scenario.check_final_state();
}
