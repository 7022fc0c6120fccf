//! What is decided from a request alone: whether it is valid, what it costs, and how it is handled.

use prost::Message;
use proto::errors::ClientError;
use proto::etcdserverpb as pb;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType};
use rand::prelude::*;
use state::members::{ChangeContext, Member, with_learner_limit};
use state::quota::{self, Quota};
use state::{Command, EntryRequest, KeyRequest, ResponseMode, State, Version, checks};

use crate::common::Machine;
use crate::common::script::{request, txn_of};

#[test]
fn a_stream_is_in_key_order_and_has_no_filters() {
    use ClientError::{RangeStreamFilter, RangeStreamSort};
    for (options, expected) in [
        ("limit=1", Ok(())),
        ("by=mod", Ok(())),
        ("order=ascend", Ok(())),
        ("order=descend", Err(RangeStreamSort)),
        ("order=ascend by=value", Err(RangeStreamSort)),
        ("min_mod=1", Err(RangeStreamFilter)),
        ("max_mod=1", Err(RangeStreamFilter)),
        ("min_create=1", Err(RangeStreamFilter)),
        ("max_create=1", Err(RangeStreamFilter)),
    ] {
        assert_eq!(checks::range_stream(&request(&format!("range a {options}")).range.unwrap()), expected, "{options}");
    }
    assert_eq!(checks::range_stream(&pb::RangeRequest::default()), Err(ClientError::EmptyKey));
}

#[test]
fn a_write_needs_a_key_and_may_give_what_it_does_not_keep() {
    assert_eq!(checks::delete_range(&pb::DeleteRangeRequest::default()), Err(ClientError::EmptyKey));
    for valid in ["delete a", "put a=1 lease=7", "put a ignore_value lease=7", "put a=1 ignore_lease"] {
        assert_eq!(checks::txn(&txn_of(&format!("then {valid}")), 1), Ok(()), "{valid}");
    }
}

#[test]
fn a_put_overlaps_exactly_the_deletes_that_cover_its_key() {
    let mut rng = SmallRng::seed_from_u64(1);
    for _ in 0..300 {
        let ranges = [(); 3].map(|()| (rng.random_range(0..8), rng.random_range(0..8)));
        let key = rng.random_range(0..8);
        let branch = ["then", "else"].choose(&mut rng).unwrap();
        let deletes = ranges.map(|(start, end)| format!("{branch} delete {start} to={end}\n")).concat();
        let body = format!("{deletes}{branch} put {key}=v");
        let overlaps = ranges.iter().any(|(start, end)| (start..end).contains(&&key));
        assert_eq!(checks::txn(&txn_of(&body), 9).err(), overlaps.then_some(ClientError::DuplicateKey), "{body}");
    }
}

#[test]
fn a_transaction_is_small_if_it_has_a_few_parts_on_single_keys() {
    let is_small = |body: &str| KeyRequest::is_small_txn(&request(&format!("txn\n{body}")).encode_to_vec().into());
    let parts = ["if mod a = 1", "then put a=1", "else delete a"];
    assert!(is_small(&parts.join("\n")));
    for part in parts {
        assert!(is_small(part) && !is_small(&[part; 50].join("\n")), "{part}");
    }
    assert!(!is_small("if mod a = 1 to=b") && !is_small("then delete a to=b"));
}

#[test]
fn both_kinds_of_proposals_carry_their_header() {
    let header = pb::RequestHeader { id: 7, username: "ann".into(), auth_revision: 3 };
    let short = KeyRequest::with_header(header.clone()).encode_to_vec();
    for data in [short, pb::InternalRaftRequest::with_header(header).encode_to_vec()] {
        let decoded = state::command::decode(&Entry { data: data.into(), ..Entry::default() }).unwrap();
        assert_eq!((decoded.id, decoded.caller.unwrap().username.as_str()), (7, "ann"));
    }
}

#[test]
fn the_entry_that_leaves_a_joint_configuration_is_empty() {
    let entry = Entry { entry_type: EntryType::EntryConfChangeV2 as i32, ..Entry::default() };
    assert_eq!(state::command::decode(&entry).unwrap().command, Command::Empty);
}

/// The costs are those of etcd: 256 bytes and the data for a put, and 64 bytes for a lease.
#[test]
fn a_request_fits_while_the_database_stays_below_the_quota() {
    assert_eq!(quota::put_cost(&request("put key=value").put.unwrap()), 264);
    let txn = txn_of("then put a=1\nthen txn\n. then put b=22\n. else put c=333\nthen delete d\nelse put e=4444");
    assert_eq!(quota::txn_cost(&txn), 258 + 260);

    let quota = Quota::from_flag(1000);
    let fits = [935, 936, 937, u64::MAX].map(|size| quota.fits(size, quota::lease_grant_cost()));
    assert_eq!(fits, [true, false, false, false]);
    assert!(quota.fits(2000, 0) && Quota::from_flag(-1).fits(u64::MAX, 1));
    assert_eq!([-1, 0, 1000].map(|flag| Quota::from_flag(flag).bytes()), [0, 2 * 1024 * 1024 * 1024, 1000]);
}

#[test]
fn reads_are_skipped_if_nobody_waits_for_them() {
    let mut machine = Machine::after(Version::V3_7, "put a=1; role-add r; user-add u hash=YQ==");
    machine.answer = ResponseMode::Discard;
    for read in ["range a", "auth-status", "user-get u", "user-list", "role-get r", "role-list"] {
        assert_eq!(machine.run(read).outcome, None, "{read}");
    }
}

#[test]
fn only_entries_that_change_the_v2_tree_need_their_data_for_a_replay() {
    let needed = "conf add id=1 url=a; v2 PUT /1/a; cluster-version 3.6.0; attributes one id=1";
    let others = "put a=1; grant 1 ttl=5; role-add r; downgrade 3.5.0";
    for (commands, expected) in [(needed, true), (others, false)] {
        let log = Machine::after(Version::V3_7, commands).log;
        assert_eq!(Vec::from_iter(log.iter().map(State::needs_replay)), [expected; 4], "{commands}");
    }
    assert!(State::needs_replay(&Entry { data: vec![0xff; 9].into(), ..Entry::default() }), "it must be reported");
}

#[test]
fn a_limit_is_written_once_and_only_into_the_addition_of_a_learner() {
    let context = ChangeContext { member: Member { id: 2, ..Member::default() }, is_promote: false }.to_json().into();
    let voter = ConfChange { node_id: 2, context, ..ConfChange::default() };
    assert_eq!(with_learner_limit(voter.clone(), 3), voter);
    let learner = ConfChange { change_type: ConfChangeType::ConfChangeAddLearnerNode as i32, ..voter };
    let limited = with_learner_limit(learner, 3);
    assert!(limited.context.ends_with(br#","maxLearners":3}"#));
    assert_eq!(with_learner_limit(limited.clone(), 5), limited);
}
