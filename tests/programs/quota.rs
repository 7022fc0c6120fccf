//! The database quota: the server refuses writes until space is freed.

use crate::common::{Server, get, put};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::*;
use std::path::Path;
use testkit::TempDir;
use tonic::Code;

const QUOTA: u64 = 16 << 20;

fn db_bytes(data: &Path) -> u64 {
    std::fs::metadata(data.join("member").join("snap").join("db")).expect("the database").len()
}

#[tokio::test]
async fn writes_count_before_they_reach_the_file() {
    let scratch = TempDir::new("quota-unwritten");
    let flags = ["--quota-backend-bytes", &QUOTA.to_string(), "--backend-batch-interval=1h"];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let mut kv = server.kv().await;
    for _ in 0..16 {
        put(&mut kv, "k", vec![b'x'; 1_000_000]).await.expect("it fits");
    }
    let refused = put(&mut kv, "k", vec![b'x'; 1_000_000]).await.expect_err("the quota is reached");
    assert_eq!(refused.message(), "etcdserver: mvcc: database space exceeded");
    server.stop();
}

#[tokio::test]
async fn a_full_backend_refuses_until_it_is_emptied() {
    let scratch = TempDir::new("quota");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &["--quota-backend-bytes", &QUOTA.to_string()]).await;
    let (mut kv, mut maintenance) = (server.kv().await, server.maintenance().await);

    let mut written = 0;
    let refused = loop {
        match put(&mut kv, &format!("k{:04}", written % 50), vec![b'x'; 256 << 10]).await {
            Ok(_) => written += 1,
            Err(status) => break status,
        }
        assert!(written < 500, "it must be full at some time");
    };
    let no_space = "etcdserver: mvcc: database space exceeded";
    assert_eq!((refused.code(), refused.message()), (Code::ResourceExhausted, no_space));
    assert!(written >= 40, "only {written} puts of 256 KiB fit into 16 MiB");

    // The alarm is raised and reported.
    let alarms = crate::common::until("the alarm", async || {
        let request = AlarmRequest { action: AlarmAction::Get as i32, ..Default::default() };
        let alarms = maintenance.clone().alarm(request).await.expect("alarms").into_inner().alarms;
        (!alarms.is_empty()).then_some(alarms)
    })
    .await;
    assert_eq!(alarms.len(), 1);
    assert_eq!(alarms[0].alarm(), AlarmType::Nospace);
    let status = maintenance.status(StatusRequest {}).await.expect("a status").into_inner();
    assert_eq!(status.errors, [format!("memberID:{} alarm:NOSPACE", alarms[0].member_id)]);
    assert_eq!((status.db_size_quota, status.version.as_str()), (QUOTA as i64, env!("CARGO_PKG_VERSION")));
    assert_eq!(crate::common::http(server.port, "GET", "/health").0, 503);

    // Reads and deletions work, writes do not.
    assert_eq!(get(&mut kv, "k0000").await.kvs.len(), 1);
    assert_eq!(put(&mut kv, "small", vec![]).await.expect_err("refused").message(), no_space);
    // As in etcd, a put that exceeds the quota only when it is applied is refused, but takes effect.
    let stored = written + get(&mut kv, &format!("k{:04}", written % 50)).await.count;
    let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let deleted = kv.delete_range(all).await.expect("deleted").into_inner();
    assert_eq!(deleted.deleted, 50.min(stored));

    // Compact, defragment, and clear the alarm.
    let revision = deleted.header.expect("a header").revision;
    let full = db_bytes(&data);
    kv.compact(CompactionRequest { revision, physical: true }).await.expect("compacted");
    maintenance.defragment(DefragmentRequest {}).await.expect("defragmented");
    let status = maintenance.status(StatusRequest {}).await.expect("a status").into_inner();
    assert!(status.db_size < 1 << 20, "the database still has {} bytes", status.db_size);
    let shrunk = db_bytes(&data);
    assert!(shrunk * 4 < full, "the file has {shrunk} bytes after {full}");
    assert_eq!(put(&mut kv, "small", vec![]).await.expect_err("the alarm stays").message(), no_space);
    let disarm = AlarmRequest {
        action: AlarmAction::Deactivate as i32,
        member_id: alarms[0].member_id,
        alarm: AlarmType::Nospace as i32,
    };
    let disarmed = maintenance.alarm(disarm).await.expect("disarmed").into_inner();
    assert_eq!(disarmed.alarms.len(), 1);
    put(&mut kv, "small", b"again".to_vec()).await.expect("writable again");
    assert_eq!(crate::common::http(server.port, "GET", "/health").0, 200);
    server.stop();

    let server = Server::start(&data, &[]).await;
    assert_eq!(get(&mut server.kv().await, "small").await.kvs[0].value, "again");
    server.stop();
}

#[tokio::test]
async fn a_compaction_alone_makes_room_again() {
    let scratch = TempDir::new("quota-compacted");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--quota-backend-bytes", &QUOTA.to_string()]).await;
    let (mut kv, mut maintenance) = (server.kv().await, server.maintenance().await);
    while put(&mut kv, "k", vec![b'x'; 256 << 10]).await.is_ok() {}
    // A value that is compacted before its commit never reaches the file. This compaction drops nothing, and waits for a commit.
    kv.compact(CompactionRequest { revision: 2, physical: true }).await.expect("committed");
    let revision = get(&mut kv, "k").await.header.expect("a header").revision;
    kv.compact(CompactionRequest { revision, physical: true }).await.expect("compacted");
    let status = maintenance.status(StatusRequest {}).await.expect("a status").into_inner();
    assert!(status.db_size as u64 > QUOTA * 9 / 10, "the file has only {} bytes", status.db_size);
    let member_id = status.header.expect("a header").member_id;
    let disarm = AlarmRequest { action: AlarmAction::Deactivate as i32, member_id, alarm: AlarmType::Nospace as i32 };
    maintenance.alarm(disarm).await.expect("disarmed");
    for _ in 0..32 {
        put(&mut kv, "k", vec![b'x'; 256 << 10]).await.expect("free pages don't count");
    }
    server.stop();
}

#[tokio::test]
async fn a_backup_that_stalls_does_not_fill_the_quota() {
    let scratch = TempDir::new("quota-held");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &["--quota-backend-bytes", &QUOTA.to_string()]).await;
    let mut kv = server.kv().await;
    let mut rewrite = async || {
        let mut revision = 0;
        for number in 0..24 {
            let response = put(&mut kv, &format!("k{number}"), vec![b'x'; 256 << 10]).await.expect("there is space");
            revision = response.header.expect("a header").revision;
        }
        kv.compact(CompactionRequest { revision, physical: true }).await.expect("a compaction");
    };
    rewrite().await;
    let mut backup = server.maintenance().await.snapshot(SnapshotRequest {}).await.expect("a backup").into_inner();
    backup.message().await.expect("its first part");
    for _ in 0..5 {
        rewrite().await;
    }
    assert!(db_bytes(&data) > QUOTA, "the backup holds no pages");
    while backup.message().await.expect("it goes on").is_some() {}
    rewrite().await;
    server.stop();
}

#[tokio::test]
async fn keys_that_are_deleted_between_others_free_their_space() {
    let scratch = TempDir::new("quota-thinned");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &[]).await;
    let (mut kv, mut maintenance) = (server.kv().await, server.maintenance().await);
    for batch in 0..60 {
        let put = |number: u32| {
            let key = format!("{}/{batch}-{number}", if number.is_multiple_of(3) { "pods" } else { "events" });
            let put = PutRequest { key: key.into(), value: vec![b'v'; 1100].into(), ..Default::default() };
            RequestOp { request: Some(request_op::Request::RequestPut(put)) }
        };
        kv.txn(TxnRequest { success: (0..99).map(put).collect(), ..Default::default() }).await.expect("written");
    }
    maintenance.defragment(DefragmentRequest {}).await.expect("committed");
    let full = maintenance.status(StatusRequest {}).await.expect("a status").into_inner().db_size as u64;
    let events = DeleteRangeRequest { key: "events/".into(), range_end: "events0".into(), ..Default::default() };
    kv.delete_range(events).await.expect("deleted");
    let revision = put(&mut kv, "last", vec![]).await.expect("written").header.expect("a header").revision;
    kv.compact(CompactionRequest { revision, physical: true }).await.expect("compacted");
    let status = maintenance.status(StatusRequest {}).await.expect("a status").into_inner();
    assert!((status.db_size_in_use as u64) < full / 2, "{} of {full} bytes are in use", status.db_size_in_use);
    assert!(status.db_size as u64 >= full, "the file has given up free pages");
    maintenance.defragment(DefragmentRequest {}).await.expect("defragmented");
    assert!(db_bytes(&data) * 3 < full * 11 / 10, "the file has {} bytes after {full}", db_bytes(&data));
    assert_eq!(get(&mut kv, "pods/30-33").await.kvs[0].value, vec![b'v'; 1100]);
    server.stop();
}
