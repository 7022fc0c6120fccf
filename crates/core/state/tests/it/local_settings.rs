//! The replicated state depends on the log alone, whatever the flags of a member are.

use std::assert_matches;
use std::sync::Arc;

use prost::Message;
use proto::errors::ClientError;
use proto::etcdserverpb as pb;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use state::members::{ChangeContext, Member, UndecidedLearner, with_learner_limit};
use state::quota::Quota;
use state::{ApplyError, ResponseMode, State, StateOptions, Version};

use crate::common::{self, Machine};

/// It names every field, so that a new option can't be left out.
fn random_options(rng: &mut StdRng) -> StateOptions {
    StateOptions {
        disk: Arc::new(common::new_disk(rng.random())),
        db_path: common::DB.into(),
        checksums_path: None,
        index_path: None,
        index_changes_min: rng.random(),
        unwritten_bytes_max: rng.random_range(1 << 20..64 << 20),
        member_id: rng.random_range(1..9),
        v2_snapshot: None,
        snapshot_conf_state: None,
        has_lost_entries: false,
        compat_version: [Version::V3_6, Version::V3_7][rng.random_range(0..2)],
        quota: [Quota::Off, Quota::Bytes(1)][rng.random_range(0..2)],
        lease_checkpoint_persist: rng.random(),
        cache_bytes: rng.random_range(8 << 10..1 << 20),
    }
}

fn replicated(state: &mut State) -> String {
    state.publish();
    let view = state.reader().view();
    let keys: Vec<_> = view.keys(b"\0", b"\0").map(|(key, _)| view.get_kv(key, 0).unwrap()).collect();
    let leases: Vec<_> = view.leases().iter().map(|lease| (lease.id, lease.ttl_secs, &lease.keys)).collect();
    let tables = (view.auth().revision(), view.alarms(), view.members(), view.versions().cluster);
    format!("{} {keys:?} {leases:?} {tables:?} {:?}", view.revision(), state.conf_state())
}

#[test]
fn members_with_any_options_reach_the_same_state() {
    for seed in 0..20 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut states = [(); 3].map(|()| State::open(random_options(&mut rng)).unwrap());
        for index in 1..200 {
            let (entry_type, data) = crate::replay::entry(&mut rng, states[0].members());
            let entry = Entry { term: 2, index, entry_type: entry_type as i32, data: data.into() };
            // A member below the cluster version stops.
            if states.iter_mut().any(|state| matches!(state.apply(&entry), Err(state::Error::ClusterTooNew { .. }))) {
                break;
            }
            let [first, second, third] = states.each_mut().map(replicated);
            assert_eq!([&first, &first], [&second, &third], "seed {seed}, entry {index}");
        }
    }
}

fn at_version(version: &str) -> Machine {
    let mut machine = Machine::new(Version::V3_7, ResponseMode::Full);
    let cluster_version_set = Some(proto::membershippb::ClusterVersionSetRequest { ver: version.into() });
    machine.request(pb::InternalRaftRequest { cluster_version_set, ..Default::default() });
    machine
}

fn addition(machine: &Machine, id: u64, limit: Option<usize>) -> Entry {
    let member = Member { id, peer_urls: vec![format!("http://m{id}:1")], is_learner: true, ..Member::default() };
    let context = ChangeContext { member, is_promote: false }.to_json().into();
    let change_type = ConfChangeType::ConfChangeAddLearnerNode as i32;
    let change = ConfChange { id: 1, change_type, node_id: id, context };
    let change = limit.map_or(change.clone(), |limit| with_learner_limit(change, limit));
    let entry_type = EntryType::EntryConfChange as i32;
    Entry { term: 2, index: machine.next_index(), entry_type, data: change.encode_to_vec().into() }
}

/// Whether a learner is added, without a question to the cluster.
fn adds(machine: &mut Machine, id: u64, limit: Option<usize>) -> bool {
    let entry = addition(machine, id, limit);
    assert_eq!(machine.state.undecided_learner(&entry), None);
    let outcome = machine.apply(entry).outcome.unwrap();
    assert_matches!(outcome, Ok(_) | Err(ApplyError::Client(ClientError::TooManyLearners)));
    outcome.is_ok()
}

#[test]
fn an_entry_is_checked_against_the_limit_that_it_carries() {
    let mut machine = at_version("3.6.0");
    let additions = [(1, Some(0)), (2, None), (3, Some(1)), (4, Some(3)), (5, Some(2)), (6, Some(3)), (7, Some(3))];
    let added = additions.map(|(id, limit)| adds(&mut machine, id, limit));
    assert_eq!(added, [false, true, false, true, false, true, false]);
}

#[test]
fn members_of_3_5_always_allow_one_learner() {
    let mut machine = at_version("3.5.0");
    assert_eq!(
        [(1, None), (2, None), (3, Some(3))].map(|(id, limit)| adds(&mut machine, id, limit)),
        [true, false, false]
    );
}

#[test]
fn the_answer_of_the_cluster_decides_an_entry_without_a_limit_and_outlasts_a_restart() {
    let mut machine = at_version("3.6.0");
    assert!(adds(&mut machine, 1, None));
    for (id, is_admitted, other_learners) in [(2, false, 1), (3, true, 1), (4, false, 2)] {
        let entry = addition(&machine, id, None);
        assert_eq!(machine.state.undecided_learner(&entry), Some(UndecidedLearner { id, other_learners }));
        if is_admitted {
            machine.state.admit_learner(entry.index);
        }
        machine.apply(entry);
    }
    machine.commit();
    machine.reopen();
    assert_eq!(machine.state.conf_state().learners, [1, 3]);
    assert_eq!(machine.state.v2_view().membership().unwrap(), **machine.state.members());
}

#[test]
fn a_stored_checkpoint_is_reset_also_without_the_flag_that_has_stored_it() {
    let checkpoint = |remaining_ttl| pb::InternalRaftRequest {
        lease_checkpoint: Some(pb::LeaseCheckpointRequest {
            checkpoints: vec![pb::LeaseCheckpoint { id: 7, remaining_ttl }],
        }),
        ..Default::default()
    };
    let mut machine = Machine::new(Version::V3_7, ResponseMode::Full);
    machine.disk = common::new_disk(2);
    let options = common::options(&machine.disk, Version::V3_7, None, 0);
    machine.state = State::open(StateOptions { lease_checkpoint_persist: true, ..options }).unwrap();
    let lease_grant = Some(pb::LeaseGrantRequest { id: 7, ttl: 600 });
    machine.request(pb::InternalRaftRequest { lease_grant, ..Default::default() });
    let mut remaining = Vec::new();
    for secs in [5, 0] {
        machine.request(checkpoint(secs));
        machine.commit();
        machine.reopen();
        remaining.push(machine.state.reader().view().leases().get(7).unwrap().remaining_secs);
    }
    assert_eq!(remaining, [5, 0]);
}

#[test]
fn a_lease_gets_the_minimum_ttl_of_the_member_that_proposes_it() {
    let mut machine = at_version("3.6.0");
    let cases = [(1, 1, 1), (-5, 1, 1), (2, 1, 2), (1, 2, 2), (i64::MIN, 2, 2), (3, 8, 8), (9, 8, 9)];
    for (id, (requested, minimum, granted)) in (1..).zip(cases) {
        let lease_grant = Some(pb::LeaseGrantRequest { id, ttl: state::lease::proposed_ttl(requested, minimum) });
        machine.request(pb::InternalRaftRequest { lease_grant, ..Default::default() });
        machine.state.publish();
        let stored = machine.state.reader().view().leases().get(id).map(|lease| lease.ttl_secs);
        assert_eq!(stored, Some(granted), "{requested} s at a minimum of {minimum} s");
    }
}
