//! What entries wait for, and what the applier reports about them.

use node::{AppliedConfChange, LeaseChange};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, AuthUserAddRequest, V2Request};
use proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use proto::raftpb::{ConfChange, ConfChangeType};
use state::members::{ChangeContext, Member as Description};
use state::{ApplyResponse, Version};
use std::assert_matches;

use super::*;

fn add_learner(driven: &mut Driven, id: u64) {
    let member = Description { id, peer_urls: vec![format!("http://m{id}:1")], is_learner: true, ..Default::default() };
    let context = ChangeContext { member, is_promote: false }.to_json().into();
    let change = ConfChange { id, change_type: ConfChangeType::ConfChangeAddLearnerNode as i32, node_id: id, context };
    driven.apply_data(EntryType::EntryConfChange, change.encode_to_vec());
}

fn put_v2(driven: &mut Driven, path: &str, val: &str) {
    let id = driven.booted.ids.next();
    let request = V2Request { id, method: "PUT".into(), path: path.into(), val: val.into(), ..V2Request::default() };
    driven.apply_data(EntryType::EntryNormal, request.encode_to_vec());
}

fn set_version(driven: &mut Driven, version: &str) {
    let cluster_version_set = Some(ClusterVersionSetRequest { ver: version.into() });
    driven.apply(InternalRaftRequest { cluster_version_set, ..Default::default() });
}

#[test]
fn only_requests_of_this_member_get_replies() {
    let mut driven = Driven::start(|_| {});
    driven.apply_with_id(5, put("a", 1));
    assert_eq!((driven.replies.len(), driven.last_applied().tickets.len(), driven.last_applied().revision), (0, 0, 2));
    let ticket = driven.apply(put("a", 1));
    assert_eq!((driven.reply(ticket).is_some(), &driven.last_applied().tickets[..]), (true, &[ticket][..]));
    assert!(driven.last_applied().members.is_none());
}

#[test]
fn large_responses_are_deferred_on_request() {
    let mut driven = Driven::start(|_| {});
    let is_deferred = [false, true].map(|defers| {
        ["a", "b"].into_iter().for_each(|key| _ = driven.apply(put(key, 1000)));
        if defers {
            driven.booted.applier.defer_keys_beyond(10);
        }
        let all = proto::etcdserverpb::DeleteRangeRequest { key: "a".into(), range_end: "z".into(), prev_kv: true };
        let ticket = driven.apply(InternalRaftRequest { delete_range: Some(all), ..Default::default() });
        matches!(driven.reply(ticket), Some(Ok(ApplyResponse::Deferred(_))))
    });
    assert_eq!(is_deferred, [false, true]);
}

#[test]
fn a_write_over_the_quota_is_answered_with_the_alarm_or_after_a_request_timeout() {
    for raises_alarm in [true, false] {
        let mut driven = Driven::start(|options| options.quota_backend_bytes = 1 << 20);
        driven.wait(300);
        driven.apply_with_id(5, put("a", 1 << 20));
        let ticket = driven.apply(put("a", 1 << 20));
        assert!(driven.last_applied().over_quota && !driven.last_applied().has_alarm);
        driven.wait(6999);
        assert_eq!(driven.reply(ticket), None);
        if raises_alarm {
            let alarm =
                AlarmRequest { action: AlarmAction::Activate as i32, member_id: 1, alarm: AlarmType::Nospace as i32 };
            driven.apply(InternalRaftRequest { alarm: Some(alarm), ..Default::default() });
            assert!(driven.last_applied().has_alarm);
        } else {
            driven.wait(1);
        }
        assert_matches!(driven.reply(ticket), Some(Ok(ApplyResponse::Put(_))), "{:?}", driven.reply(ticket));
        assert_eq!(driven.reply(5), None);
    }
}

#[test]
fn each_plain_password_is_hashed_once_while_later_entries_wait() {
    let mut driven = Driven::start(|_| {});
    driven.runs_jobs = false;
    for user in 0..20 {
        let add = AuthUserAddRequest { name: format!("u{user}"), password: "p".into(), ..Default::default() };
        let tickets = [InternalRaftRequest { auth_user_add: Some(add), ..Default::default() }, put("a", 1)];
        let tickets = tickets.map(|request| driven.apply(request));
        let Some(Job::Hash(job)) = driven.jobs.pop_front() else { panic!("no job") };
        assert!(driven.jobs.is_empty() && tickets.iter().all(|ticket| driven.reply(*ticket).is_none()));
        driven.send(ApplierMessage::Hashed { index: job.index, hash: "$2a$04$x".into() });
        assert!(tickets.iter().all(|ticket| driven.reply(*ticket).unwrap().is_ok()));
    }
    driven.runs_jobs = true;
    driven.send(ApplierMessage::Stop);
    assert!(driven.steps.has_ended());
}

#[test]
fn a_further_learner_waits_for_the_answer_to_one_question() {
    for is_admitted in [true, false] {
        let mut driven = Driven::start(|_| {});
        add_learner(&mut driven, 8);
        assert_eq!(driven.last_applied().members.as_ref().unwrap().len(), 2);
        add_learner(&mut driven, 9);
        let index = driven.index;
        driven.apply(put("a", 1));
        driven.send(ApplierMessage::LearnerDecided { index: index - 1, is_admitted: true });
        assert_eq!(Vec::from_iter(driven.questions.iter().map(|it| (it.index, it.learner))), [(index, 9)]);
        assert_eq!(driven.booted.applier.applied_index(), index - 1);
        driven.send(ApplierMessage::LearnerDecided { index, is_admitted });
        let applied = driven.last_applied();
        assert_eq!((applied.index, applied.conf_changes[0].outcome.is_ok()), (index + 1, is_admitted));
    }
}

#[test]
fn without_an_answer_the_leader_decides_by_its_limit_after_3_seconds_and_anybody_without_one_after_30() {
    for (learners_max, fits) in [(1, false), (2, true)] {
        let mut driven = Driven::start(|options| options.node.learners_max = learners_max);
        [8, 9].into_iter().for_each(|id| add_learner(&mut driven, id));
        let first_answer = |leader| {
            (0..100)
                .find_map(|secs| Some((secs, driven.questions[0].own_answer(1, leader, Duration::from_secs(secs))?)))
        };
        assert_eq!([1, 0, 2].map(first_answer), [Some((3, fits)), Some((30, fits)), None]);
    }
}

#[test]
fn watchers_of_the_v2_tree_get_their_events_until_they_end() {
    let mut driven = Driven::start(|_| {});
    let applier = &mut driven.booted.applier;
    let [once, stream, ended] =
        [false, true, true].map(|stream| applier.watch_v2("/1/a", false, stream, 0).unwrap().id);
    applier.unwatch_v2(ended);
    // More than the queue of a watcher holds.
    (0..150).for_each(|_| put_v2(&mut driven, "/1/a", "v"));
    let events = driven.booted.applier.take_v2_events();
    let of = |watcher| Vec::from_iter(events.iter().filter(|(id, _)| *id == watcher).map(|(_, event)| event.is_some()));
    assert_eq!([once, stream, ended].map(of), [vec![true, false], vec![true; 150], vec![]]);
    assert!(driven.booted.applier.take_v2_events().is_empty());
}

#[test]
fn v2_requests_leave_the_log_after_an_upgrade_unless_they_show_that_the_api_is_in_use() {
    let mut driven = Driven::start(|_| {});
    put_v2(&mut driven, "/1/a", "v");
    assert_eq!((driven.last_applied().log_outdated, driven.snapshot_files()), (false, vec![]));
    put_v2(&mut driven, "/0/version", "3.7.0");
    assert_eq!((driven.last_applied().log_outdated, driven.snapshot_files()), (true, vec![driven.index]));
    driven.apply(put("a", 1));
    assert!(!driven.last_applied().log_outdated);

    let mut driven = Driven::start(|_| {});
    downgrade(&mut driven, "3.6.0");
    downgrade(&mut driven, "3.5.0");
    put_v2(&mut driven, "/1/a", "v");
    assert!(!driven.last_applied().log_outdated);
    let files = driven.snapshot_files().len();
    driven.apply(InternalRaftRequest { downgrade_info_set: Some(Default::default()), ..Default::default() });
    set_version(&mut driven, "3.6.0");
    assert_eq!((driven.last_applied().log_outdated, driven.snapshot_files().len()), (true, files + 1));
}

fn downgrade(driven: &mut Driven, version: &str) {
    let downgrade_info_set = Some(DowngradeInfoSetRequest { enabled: true, ver: version.into() });
    driven.apply(InternalRaftRequest { downgrade_info_set, ..Default::default() });
    set_version(driven, version);
}

#[test]
fn each_migration_of_the_storage_is_observed_once_and_a_downgrade_waits_for_the_record_of_its_snapshot() {
    struct Migrations(std::sync::mpsc::Sender<Version>);
    impl node::Observer for Migrations {
        fn migrated(&mut self, version: Version) {
            self.0.send(version).unwrap();
        }
    }
    let (sender, migrations) = std::sync::mpsc::channel();
    let mut driven = Driven::start(|_| {});
    driven.booted.applier.observe(Box::new(Migrations(sender)));
    downgrade(&mut driven, "3.6.0");
    let applied = driven.last_applied();
    assert_eq!((applied.downgrade_enabled, applied.downgrade_target), (true, Some(Version::V3_6)));
    assert_eq!(driven.snapshot_files(), [driven.index]);
    driven.send(ApplierMessage::SnapshotRecorded(driven.index - 1));
    driven.apply(put("a", 1));
    driven.wait(5000);
    assert_eq!((migrations.try_recv().ok(), driven.snapshot_files().len()), (None, 1));
    driven.send(ApplierMessage::SnapshotRecorded(driven.index - 1));
    driven.wait(0);
    assert_eq!(Vec::from_iter(migrations.try_iter()), [Version::V3_6]);

    driven.apply(InternalRaftRequest { downgrade_info_set: Some(Default::default()), ..Default::default() });
    set_version(&mut driven, "3.7.0");
    driven.wait(0);
    assert_eq!((Vec::from_iter(migrations.try_iter()), driven.snapshot_files().len()), (vec![Version::V3_7], 1));
    let commits = driven.commits.len();
    driven.wait(100);
    assert_eq!(driven.commits[commits..], [driven.now], "an upgrade is in no hurry");
}

#[test]
fn a_result_is_urgent_if_it_has_more_than_a_new_index() {
    let changes: [fn(&mut AppliedBatch); 13] = [
        |batch| batch.snapshot_installed = true,
        |batch| batch.over_quota = true,
        |batch| batch.log_outdated = true,
        |batch| batch.members = Some(Arc::default()),
        |batch| batch.leases.push(LeaseChange::Revoked { id: 1 }),
        |batch| {
            let outcome = Ok(ApplyResponse::Done);
            batch.conf_changes.push(AppliedConfChange {
                index: 1,
                ticket: 1,
                change: None,
                outcome,
                removed_self: false,
            });
        },
        |batch| batch.cluster_version = Some(Version::V3_7),
        |batch| batch.downgrade_enabled = true,
        |batch| batch.downgrade_target = Some(Version::V3_6),
        |batch| batch.v2_ttl_keys = true,
        |batch| batch.compact_revision = 1,
        |batch| batch.auth_revision = Some(1),
        |batch| batch.has_alarm = true,
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut steps = ApplierLoop::default();
        let mut batch = AppliedBatch { index: 5, term: 2, revision: 9, tickets: vec![1], ..AppliedBatch::default() };
        assert!(!steps.is_urgent(&Event::Applied(batch.clone())) && steps.is_urgent(&Event::CommitPostponed));
        change(&mut batch);
        // The first six are events. The others are states, which are news only once.
        assert_eq!([(); 2].map(|()| steps.is_urgent(&Event::Applied(batch.clone()))), [true, case < 6], "case {case}");
    }
}
