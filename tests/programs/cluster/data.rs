//! The data of members: the storage version, snapshots for members that lag, and the detection of corrupt data.

use super::{Cluster, refused};
use crate::common::{http, until};
use prost::Message;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::*;
use proto::mvccpb::KeyValue;
use std::os::unix::process::ExitStatusExt;
use std::sync::Arc;
use tonic::Code;

#[tokio::test]
async fn a_downgrade_is_validated_enabled_and_cancelled() {
    let cluster = Cluster::form("downgrade", &[]).await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.is_at(follower, "3.7.0").await;
    use DowngradeAction::{Cancel, Enable, Validate};
    let invalid = "etcdserver: invalid downgrade target version";
    refused(cluster.downgrade(follower, Validate, "3.5").await, Code::InvalidArgument, invalid);
    let malformed = "etcdserver: wrong downgrade target version format";
    refused(cluster.downgrade(follower, Validate, "x").await, Code::InvalidArgument, malformed);
    assert_eq!(cluster.downgrade(follower, Validate, "3.6.0").await.expect("possible"), "3.7");
    assert_eq!(cluster.downgrade(follower, Enable, "3.6.0").await.expect("begun"), "3.7");
    let under_way = "etcdserver: cluster has a downgrade job in progress";
    for index in 0..3 {
        cluster.is_at(index, "3.6.0").await;
        assert_eq!(http(cluster.port(index) + 1, "GET", "/downgrade/enabled"), (200, "true".to_owned()));
    }
    let again = cluster.downgrade(follower, Enable, "3.5.0").await;
    refused(again, Code::FailedPrecondition, under_way);
    assert_eq!(cluster.downgrade(follower, Cancel, "").await.expect("called off"), "3.6");
    for index in 0..3 {
        cluster.is_at(index, "3.7.0").await;
        assert_eq!(http(cluster.port(index) + 1, "GET", "/downgrade/enabled"), (200, "false".to_owned()));
    }
}

#[tokio::test]
async fn a_member_that_lags_receives_a_snapshot() {
    let mut cluster = Cluster::form("snapshot", &["--snapshot-count", "20", "--snapshot-catchup-entries", "5"]).await;
    let grant = LeaseGrantRequest { ttl: 600, id: 5 };
    cluster.leases(0).await.lease_grant(grant).await.expect("granted");
    // There is no leader yet, and a request that is forwarded to a stopped one is lost.
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    cluster.take(behind).kill();
    let mut revision = 0;
    for n in 0..60 {
        let request = PutRequest { key: format!("k{n}").into(), value: "v".into(), lease: 5, ..Default::default() };
        let done = cluster.server(leader).kv().await.put(request).await.expect("put").into_inner();
        revision = done.header.expect("a header").revision;
    }
    cluster.restart(behind).await;
    assert_eq!(cluster.get(behind, "k59").await.expect("a value"), "v");
    cluster.agrees_at(revision).await;
    assert!(
        cluster.server(behind).log().contains("received and saved database snapshot"),
        "{}",
        cluster.server(behind).log()
    );
    let page = http(cluster.port(behind), "GET", "/metrics").1;
    assert!(page.contains("etcd_network_snapshot_receive_success{From="), "{page}");
    assert!(page.contains("etcd_server_snapshot_apply_in_progress_total 0\n"), "{page}");
    let sent = "etcd_network_snapshot_send_success{To=";
    until(sent, async || http(cluster.port(leader), "GET", "/metrics").1.contains(sent).then_some(())).await;
    // The member becomes leader with the received data, including leases, and accepts writes.
    cluster.move_leader(leader, cluster.id(behind).await).await.expect("moved");
    assert_eq!(cluster.leader().await, behind);
    let ask = LeaseTimeToLiveRequest { id: 5, keys: true };
    let time = cluster.leases(behind).await.lease_time_to_live(ask).await.expect("known").into_inner();
    assert_eq!((time.granted_ttl, time.keys.len()), (600, 60));
    cluster.put(behind, "after", "1").await.expect("put");
    cluster.take(behind).stop();
    cluster.restart(behind).await;
    cluster.agrees_at(revision + 1).await;
}

#[tokio::test]
async fn limits_reach_a_member_by_entries_and_by_a_snapshot() {
    const ONE_WRITE: &str = r#"{"writes_per_second": 0.0001, "when_exceeded": "refuse"}"#;
    let mut cluster = Cluster::form("limits", &["--snapshot-count", "20", "--snapshot-catchup-entries", "5"]).await;
    let leader = cluster.leader().await;
    let (behind, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.put(behind, "/quorate/limits/prefixes/old", ONE_WRITE).await.expect("put");
    cluster.take(behind).stop();
    cluster.put(leader, "/quorate/limits/prefixes/old", "{}").await.expect("put");
    cluster.put(leader, "/quorate/limits/prefixes/new", ONE_WRITE).await.expect("put");
    for n in 0..60 {
        cluster.put(leader, &format!("k{n}"), "v").await.expect("put");
    }
    cluster.restart(behind).await;
    cluster.server(behind).writes("received and saved database snapshot").await;
    for index in [behind, other] {
        // The reply to a write shows that the member has applied all before it.
        cluster.put(index, "k0", "v").await.expect("put");
        for key in ["old", "old", "new"] {
            cluster.put(index, key, "v").await.expect("within the limits");
        }
        refused(cluster.put(index, "new", "v").await, Code::Unknown, "etcdserver: too many requests");
    }
}

/// Changes the value of a key in the database of a stopped member.
fn corrupt(data: &std::path::Path, key: &str) {
    let (disk, path) = (Arc::new(disk::RealDisk), data.join("member/snap/db"));
    let db = bolt::Db::open(disk, &path, bolt::Options::default()).expect("a database");
    let mut cursor = db.read().bucket(b"key").expect("read").expect("the bucket of keys").cursor();
    let mut next = cursor.first().expect("read");
    let (at, mut value) = loop {
        let (at, bytes) = next.expect("the key is there");
        let value = KeyValue::decode(bytes).expect("a key and its value");
        if value.key == key {
            break (at, value);
        }
        next = cursor.next().expect("read");
    };
    drop(cursor);
    let mut write = db.write().expect("a transaction");
    value.value = "another".into();
    write.put(b"key", at, value.encode_to_vec().into()).expect("put");
    write.commit().expect("written");
}

#[tokio::test]
async fn a_member_with_corrupt_data_is_detected() {
    let gate = "--feature-gates=InitialCorruptCheck=true";
    let mut cluster = Cluster::form("corrupt", &["--corrupt-check-time", "300ms"]).await;
    cluster.put(0, "a", "1").await.expect("put");
    let done = cluster.put(0, "b", "1").await.expect("put");
    let culprit = (cluster.leader().await + 1) % 3;
    let (id, witness) = (cluster.id(culprit).await, (culprit + 1) % 3);
    assert_eq!(cluster.get(culprit, "b").await.expect("a value"), "1");
    cluster.agrees_at(done.header.expect("a header").revision).await;
    cluster.take(culprit).stop();
    // All members may start while their data is equal.
    cluster.start_with(culprit, "new", &cluster.names(3), &[gate]);
    cluster.serves(culprit).await;
    assert!(cluster.server(culprit).log().contains("initial corruption checking passed; no corruption"));
    cluster.take(culprit).stop();
    corrupt(&cluster.data(culprit), "a");

    cluster.start_with(culprit, "new", &cluster.names(3), &[gate]);
    let mut refuses = cluster.take(culprit);
    assert_eq!(refuses.ended().await.code(), Some(1), "{}", refuses.log());
    let text = format!("{id:x} found data inconsistency with peers");
    assert!(refuses.log().contains(&text), "{}", refuses.log());

    cluster.restart(culprit).await;
    expect_corrupt_alarm(&cluster, witness, id).await;
    // It exits like any other member.
    let mut last = cluster.take(culprit);
    last.signal("-TERM");
    assert_eq!(last.ended().await.signal(), Some(15));
}

/// This member reports the alarm for the other one, and the cluster refuses what the alarm forbids.
async fn expect_corrupt_alarm(cluster: &Cluster, witness: usize, id: u64) {
    let request = AlarmRequest { action: alarm_request::AlarmAction::Get as i32, ..Default::default() };
    let alarms = until("the alarm", async || {
        let mut maintenance = cluster.server(witness).maintenance().await;
        let alarms = maintenance.alarm(request).await.expect("alarms").into_inner().alarms;
        Some(alarms).filter(|alarms| !alarms.is_empty())
    })
    .await;
    assert_eq!(alarms, [AlarmMember { member_id: id, alarm: AlarmType::Corrupt as i32 }]);
    refused(cluster.put(witness, "c", "1").await, Code::DataLoss, "etcdserver: corrupt cluster");
    assert_eq!(cluster.get(witness, "a").await.expect("a value"), "1", "reads go on");
    assert!(http(cluster.port(witness), "GET", "/metrics").1.contains("alarm_type=\"CORRUPT\""));
}

#[tokio::test]
async fn a_member_with_corrupt_data_is_detected_at_a_compaction() {
    let flags = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time", "300ms"];
    let mut cluster = Cluster::form("compact-hash", &flags).await;
    cluster.put(0, "a", "1").await.expect("put");
    let done = cluster.put(0, "b", "1").await.expect("put").header.expect("a header");
    let leader = cluster.leader().await;
    let (culprit, witness) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = cluster.id(culprit).await;
    assert_eq!(cluster.get(culprit, "b").await.expect("a value"), "1");
    cluster.agrees_at(done.revision).await;
    cluster.take(culprit).stop();
    corrupt(&cluster.data(culprit), "a");
    cluster.restart(culprit).await;
    // There is no check before the first compaction.
    let last = cluster.put(witness, "b", "2").await.expect("put").header.expect("a header").revision;
    let request = CompactionRequest { revision: last, physical: true };
    cluster.server(witness).kv().await.compact(request).await.expect("compacted");
    expect_corrupt_alarm(&cluster, witness, id).await;
    // The hashes of this compaction still differ, so the alarm returns after it is cleared.
    let deactivate = alarm_request::AlarmAction::Deactivate as i32;
    let pardon = AlarmRequest { action: deactivate, member_id: id, alarm: AlarmType::Corrupt as i32 };
    let cleared =
        cluster.server(witness).maintenance().await.alarm(pardon).await.expect("disarmed").into_inner().alarms;
    assert_eq!(cleared.iter().map(|alarm| alarm.member_id).collect::<Vec<_>>(), [id]);
    expect_corrupt_alarm(&cluster, witness, id).await;
}

async fn hash_at(cluster: &Cluster, index: usize, revision: i64) -> Option<(u32, i64)> {
    let answer = cluster.server(index).maintenance().await.hash_kv(HashKvRequest { revision }).await.ok()?.into_inner();
    Some((answer.hash, answer.compact_revision))
}

async fn compact(cluster: &Cluster, index: usize, revision: i64) {
    let request = CompactionRequest { revision, physical: true };
    cluster.server(index).kv().await.compact(request).await.expect("compacted");
}

#[tokio::test]
async fn a_compaction_keeps_the_hash_of_its_revision_also_at_a_member_that_was_down() {
    for version in ["3.5", "3.7"] {
        let mut cluster = Cluster::form("kept-hash", &["--compat-version", version]).await;
        let leader = cluster.leader().await;
        let down = (leader + 1) % 3;
        cluster.take(down).stop();
        let mut hashes = Vec::new();
        for revision in [3, 6] {
            for key in ["a", "a", "b"] {
                cluster.put(leader, key, "v").await.expect("put");
            }
            hashes.push((revision, hash_at(&cluster, leader, revision).await.expect("a hash")));
            compact(&cluster, leader, revision).await;
        }
        cluster.restart(down).await;
        for index in 0..3 {
            until("both compactions", async || {
                (cluster.log(index).matches("finished scheduled").count() == 2).then_some(())
            })
            .await;
            for (revision, hash) in &hashes {
                assert_eq!(hash_at(&cluster, index, *revision).await, Some(*hash), "{version}: {index} at {revision}");
            }
        }
    }
}

#[tokio::test]
async fn a_member_that_has_missed_the_compaction_of_an_emptied_store_passes_its_initial_check() {
    let mut cluster = Cluster::form("emptied", &[]).await;
    let leader = cluster.leader().await;
    let down = (leader + 1) % 3;
    cluster.put(leader, "a", "v").await.expect("put");
    compact(&cluster, leader, 2).await;
    let delete = DeleteRangeRequest { key: "a".into(), ..Default::default() };
    cluster.server(down).kv().await.delete_range(delete).await.expect("deleted");
    let before = hash_at(&cluster, down, 3).await.expect("a hash");
    cluster.take(down).stop();
    compact(&cluster, leader, 3).await;
    let after = hash_at(&cluster, leader, 3).await.expect("a hash");
    assert!(before.0 != after.0 && before.1 == after.1, "as in etcd: {before:?}, {after:?}");
    cluster.start_with(down, "new", &cluster.names(3), &["--feature-gates=InitialCorruptCheck=true"]);
    cluster.serves(down).await;
    assert!(cluster.log(down).contains("initial corruption checking passed; no corruption"));
}
