//! Where an opened state takes its members and its cluster version from, and how it corrects the other source.

use bytes::Bytes;
use mvcc::{Bucket, MetaKey};
use proto::raftpb::{ConfChangeType, ConfState};
use state::members::{Member, Membership};
use state::v2::Tree;
use state::{State, StateOptions, V2Snapshot, Version};

use crate::common::Machine;

const THREE: &str = "conf add id=1 url=a; conf add id=2 url=b; conf add-learner id=3 url=c";

fn conf(voters: &[u64], learners: &[u64]) -> ConfState {
    ConfState { voters: voters.to_vec(), learners: learners.to_vec(), ..ConfState::default() }
}

fn ids(members: &Membership) -> Vec<u64> {
    members.iter().map(|member| member.id).collect()
}

#[test]
fn after_a_loss_of_entries_the_buckets_count_only_if_raft_confirms_them() {
    let right = Some(conf(&[1, 2], &[3]));
    for (release, stored, of_snapshot, is_confirmed) in [
        (Version::V3_5, r#"{"voters":[2,1],"learners":[3]}"#, None, true),
        (Version::V3_5, r#"{"voters":[1,2,3]}"#, None, false),
        (Version::V3_5, r#"{"voters":[1],"learners":[3]}"#, right.clone(), false),
        (Version::V3_5, r#"{"voters":[1,2,4],"learners":[3]}"#, None, false),
        // A restore has left the configuration of the old cluster.
        (Version::V3_5, r#"{"voters":[7]}"#, right.clone(), true),
        (Version::V3_5, r#"{"voters":[7]}"#, None, false),
        (Version::V3_4, r#"{"voters":[1,2],"learners":[3]}"#, right.clone(), false),
    ] {
        let mut machine = Machine::after(release, THREE);
        machine.commit();
        machine.state.store_mut().offline().put_raw(Bucket::Meta, MetaKey::ConfState.bytes(), stored.as_bytes());
        for has_lost_entries in [true, false] {
            let options = StateOptions { has_lost_entries, snapshot_conf_state: of_snapshot.clone(), ..machine.copy() };
            let state = State::open(options).unwrap();
            // Otherwise the members follow from the log, which is not replayed yet.
            let expected =
                if is_confirmed && has_lost_entries { (3, conf(&[1, 2], &[3])) } else { (0, conf(&[], &[])) };
            assert_eq!((state.conf_source_index(), state.conf_state()), expected, "{release} {stored}");
        }
    }
}

#[test]
fn the_configuration_of_a_snapshot_goes_before_the_flags_in_its_tree() {
    let mut machine = Machine::after(Version::V3_5, THREE);
    machine.take_snapshot();
    let options = StateOptions { snapshot_conf_state: Some(conf(&[1], &[2, 3])), ..machine.copy() };
    assert_eq!(State::open(options).unwrap().conf_state(), conf(&[1], &[2, 3]));
}

#[test]
fn a_snapshot_without_a_tree_gets_the_members_of_the_buckets_once_the_log_is_replayed() {
    let mut machine = Machine::after(Version::V3_5, THREE);
    let mut open_at = |index| {
        let v2_snapshot = Some(V2Snapshot { index, term: 2, json: Bytes::new() });
        State::open(StateOptions { v2_snapshot, ..machine.copy() }).unwrap()
    };
    let in_snapshot =
        |state: &State| ids(&Tree::from_json(&state.snapshot_json()).unwrap().view().membership().unwrap());
    let current = open_at(3);
    assert_eq!(ids(&current.v2_view().membership().unwrap()), [1, 2, 3]);

    let mut behind = open_at(1);
    assert_eq!((ids(behind.members()), in_snapshot(&behind)), (vec![1, 2, 3], vec![]));
    for (entry, expected) in machine.log[1..].iter().zip([vec![2], vec![1, 2, 3]]) {
        assert_eq!(behind.apply(entry).unwrap().effects, []);
        assert_eq!(in_snapshot(&behind), expected);
    }
}

#[test]
fn the_first_new_entry_makes_the_buckets_equal_to_the_tree() {
    let mut machine = Machine::after(Version::V3_5, &format!("{THREE}; conf remove id=2; cluster-version 3.5.0"));
    let pairs = |machine: &Machine| {
        let view = machine.view();
        let buckets = [Bucket::Members, Bucket::MembersRemoved, Bucket::Cluster];
        buckets.map(|bucket| Vec::from_iter(view.scan(bucket, b"", None).map(Result::unwrap)))
    };
    let right = pairs(&machine);
    let stray = |id| Member { id, peer_urls: vec!["stray".into()], ..Member::default() };
    let mut edit = machine.state.store_mut().offline();
    edit.put_raw(Bucket::Members, b"1", &stray(1).to_json());
    edit.put_raw(Bucket::Members, b"2", &stray(2).to_json());
    edit.delete_raw(Bucket::Members, b"3");
    edit.put_raw(Bucket::MembersRemoved, b"1", b"removed");
    edit.delete_raw(Bucket::MembersRemoved, b"2");
    edit.put_raw(Bucket::Cluster, Bucket::CLUSTER_VERSION, b"3.4.0");
    machine.commit();
    machine.reopen();
    assert_eq!(ids(machine.view().members()), [1, 3]);
    assert_eq!([2, 3].map(|id| machine.view().stored_member(id).unwrap()), [Some(stray(2)), None]);
    machine.run_all("put a=1");
    assert_eq!(pairs(&machine), right);
}

#[test]
fn the_buckets_only_supply_the_names_that_the_tree_lacks() {
    let mut machine = Machine::after(Version::V3_5, "conf add id=1 url=a; attributes old id=1");
    let founder = Member { id: 2, name: "founder".into(), ..Member::default() };
    machine.conf_change(ConfChangeType::ConfChangeAddNode, founder, false);
    machine.take_snapshot();
    machine.run_all("attributes new id=1");
    let mut state = State::open(machine.copy()).unwrap();
    let names = |state: &State| Vec::from_iter(state.members().iter().map(|member| member.name.clone()));
    assert_eq!(names(&state), ["old", "founder"]);
    state.apply(&machine.log[0]).unwrap();
    assert_eq!(names(&state), ["new", "founder"]);
}

#[test]
fn a_replay_takes_the_cluster_version_back_only_if_the_tree_is_its_source() {
    use Version as V;
    for (storage, expected) in [(V::V3_5, [V::V3_4, V::V3_5, V::V3_6]), (V::V3_6, [V::V3_6; 3])] {
        let mut machine =
            Machine::after(V::V3_7, "v2 PUT /0/version\n3.4.0; cluster-version 3.5.0; cluster-version 3.6.0");
        machine.state.migrate_storage(storage, V::V3_0);
        let mut state = State::open(machine.copy()).unwrap();
        for ((entry, in_tree), cluster) in machine.log.iter().zip([V::V3_4, V::V3_5, V::V3_6]).zip(expected) {
            state.apply(entry).unwrap();
            assert_eq!(
                (state.v2_view().cluster_version(), state.versions().cluster),
                (Ok(Some(in_tree)), Some(cluster))
            );
        }
    }
}

#[test]
fn an_admitted_learner_is_replayed_into_the_tree_without_another_question() {
    for storage in [Version::V3_5, Version::V3_6] {
        let mut machine = Machine::after(Version::V3_7, &format!("cluster-version 3.6.0; {THREE}"));
        for id in [4, 5] {
            machine.state.admit_learner(machine.next_index());
            machine.run_all(&format!("conf add-learner id={id} url={id}"));
        }
        machine.run_all("conf remove id=4");
        assert!(machine.run("conf add-learner id=6 url=6").outcome.unwrap().is_err());
        machine.state.migrate_storage(storage, Version::V3_0);
        let mut state = State::open(machine.copy()).unwrap();
        for entry in &machine.log {
            assert_eq!(state.undecided_learner(entry), None);
            state.apply(entry).unwrap();
        }
        assert_eq!(state.v2_view().membership().unwrap(), **machine.state.members(), "{storage}");
    }
}

#[test]
fn a_membership_knows_its_roles_and_its_past() {
    let member = |id, is_learner| Member { id, is_learner, ..Member::default() };
    let members = Membership::new([member(1, false), member(2, true)], [3]);
    assert_eq!([1, 2, 3, 4].map(|id| members.is_voter(id)), [true, false, false, false]);
    assert_eq!([1, 2, 3, 4].map(|id| members.has_had(id)), [true, true, true, false]);
    for (present, removed) in [(0, 0), (1, 0), (0, 1), (1, 1), (2, 0), (3, 1)] {
        let members = Membership::new((1..=present).map(|id| member(id, false)), 10..10 + removed);
        assert_eq!((members.is_empty(), members.has_had_several()), (present == 0, present + removed >= 2));
    }
}
