//! The failpoints that a cluster of one member reaches.

use super::Options;
use super::member::{Acknowledged, Writers};
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::connected::ConnectedMember;
use crate::cluster::member::stop;
use client::concurrency::prefix_end;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{DefragmentRequest, LeaseTimeToLiveRequest, WatchCreateRequest, WatchRequest};
use std::path::Path;
use std::time::Duration;
use tokio_stream::StreamExt as _;
use tonic::Status;

/// What makes a member reach a failpoint, in addition to writes.
#[derive(Clone, Copy, Debug)]
enum Trigger {
    Writes,
    Compaction,
    Defragment,
    Watch,
    Lease,
}

/// The failpoints, and how to reach them.
const POINTS: [(&str, Trigger); 22] = [
    ("raftBeforeLeaderSend", Trigger::Writes),
    ("raftBeforeSave", Trigger::Writes),
    ("raftAfterSave", Trigger::Writes),
    ("raftAfterWALRelease", Trigger::Writes),
    ("beforeStartDBTxn", Trigger::Writes),
    ("afterStartDBTxn", Trigger::Writes),
    ("commitBeforePreCommitHook", Trigger::Writes),
    ("commitAfterPreCommitHook", Trigger::Writes),
    ("beforeCommit", Trigger::Writes),
    ("afterCommit", Trigger::Writes),
    ("beforeWritebackBuf", Trigger::Writes),
    ("afterWritebackBuf", Trigger::Writes),
    ("compactBeforeCommitScheduledCompact", Trigger::Compaction),
    ("compactAfterCommitScheduledCompact", Trigger::Compaction),
    ("compactBeforeCommitBatch", Trigger::Compaction),
    ("compactAfterCommitBatch", Trigger::Compaction),
    ("compactBeforeSetFinishedCompact", Trigger::Compaction),
    ("compactAfterSetFinishedCompact", Trigger::Compaction),
    ("defragBeforeCopy", Trigger::Defragment),
    ("defragBeforeRename", Trigger::Defragment),
    ("beforeSendWatchResponse", Trigger::Watch),
    ("beforeLookupWhenLeaseTimeToLive", Trigger::Lease),
];

/// The interval between two attempts.
const PAUSE: Duration = Duration::from_millis(20);

/// Returns the failpoints at which the member panicked.
pub async fn run(options: &Options, folder: &Path) -> Result<Vec<&'static str>, BoxError> {
    let mut member = ConnectedMember::with_failpoints("alone", &options.binary, folder, options.port)?;
    let mut passed = from_the_start(options, &mut member).await?;
    member.process.start()?;
    member.ready().await?;
    let (status, list) = member.points().call("GET", "/", "").await?;
    let names: Vec<&str> = list.lines().filter_map(|line| line.strip_suffix('=')).collect();
    if status != 200 || names != failpoint::NAMES {
        return Err(format!("the list of failpoints: {status} {list}").into());
    }
    let mut acknowledged = Acknowledged::new();
    for (name, trigger) in POINTS.into_iter().filter(|(name, _)| options.wants(name)) {
        panic_at(&mut member, name, trigger, &mut acknowledged).await?;
        passed.push(name);
    }
    println!(
        "failpoints: one member, {} failpoints, all {} acknowledged writes exist",
        passed.len(),
        acknowledged.len()
    );
    if options.only.is_empty() {
        late_watch(&member).await?;
        failed_save(&mut member, &mut acknowledged).await?;
    }
    stop(&mut member.process).await?;
    Ok(passed)
}

/// A failpoint in the environment is reached during a start, or just after it. The next start must recover.
async fn from_the_start(options: &Options, member: &mut ConnectedMember) -> Result<Vec<&'static str>, BoxError> {
    let names =
        Vec::from_iter(["beforeApplyOneConfChange", "betweenScrubs"].into_iter().filter(|name| options.wants(name)));
    for name in &names {
        member.start_with(&format!("{name}=panic"))?;
        member.crashed(name).await?;
        member.process.start()?;
        member.ready().await?;
        member.process.kill()?;
    }
    Ok(names)
}

async fn panic_at(
    member: &mut ConnectedMember,
    name: &'static str,
    trigger: Trigger,
    acknowledged: &mut Acknowledged,
) -> Result<(), BoxError> {
    // Many failpoints stop the first write that follows, which would leave no write to lose.
    let key = format!("{name}/before");
    let header = member.client.put(&key, "x").await?.header.ok_or("a response has no header")?;
    acknowledged.insert(key, header.revision);
    let (before, revision) = member.hash(0).await?;
    member.points().set(name, "panic").await?;
    let writers = Writers::start(&member.client, name);
    let triggering = tokio::spawn(keep_triggering(member.client.clone(), trigger));
    let crashed = member.crashed(name).await;
    triggering.abort();
    crashed?;
    let written = writers.finish().await?;
    acknowledged.extend(written);
    member.process.start()?;
    member.ready().await?;
    member.holds(acknowledged).await?;
    match member.hash(revision).await {
        Ok((after, _)) if after.compact_revision == before.compact_revision && after.hash != before.hash => {
            Err(format!("{name}: the hash at {revision} was {before:?} and is {after:?}").into())
        }
        // The revision has been compacted since, so there is no hash to compare.
        _ => Ok(()),
    }
}

/// Repeats the trigger until it is cancelled. Calls fail when the process ends.
async fn keep_triggering(client: MemberClient, trigger: Trigger) {
    loop {
        drop(once(&client, trigger).await);
        tokio::time::sleep(PAUSE).await;
    }
}

async fn once(client: &MemberClient, trigger: Trigger) -> Result<(), Status> {
    match trigger {
        Trigger::Writes => {}
        Trigger::Compaction => drop(compact(client, 10).await?),
        Trigger::Defragment => {
            // Free space at the beginning of the file, so that pages can move there and the file can shrink.
            let value = "v".repeat(50_000);
            for count in 0..40 {
                client.put(&format!("bulk/{count}"), value.clone()).await?;
            }
            compact(client, 0).await?;
            for count in 0..40 {
                client.put(&format!("bulk/{count}"), "").await?;
            }
            compact(client, 0).await?;
            MaintenanceClient::new(client.channel()).defragment(DefragmentRequest {}).await?;
        }
        Trigger::Watch => {
            let mut answers = watch(client, "beforeSendWatchResponse/").await?;
            while answers.message().await?.is_some() {}
        }
        Trigger::Lease => {
            let id = client.grant(1000).await?.id;
            LeaseClient::new(client.channel()).lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false }).await?;
        }
    }
    Ok(())
}

/// Compacts all but the latest `kept` revisions, with old revisions to remove.
async fn compact(client: &MemberClient, kept: i64) -> Result<(), Status> {
    for _ in 0..3 {
        client.put("old", "x").await?;
    }
    let revision = client.put("old", "x").await?.header.map_or(0, |header| header.revision);
    client.compact(revision - kept).await.map(drop)
}

async fn watch(
    client: &MemberClient,
    prefix: &str,
) -> Result<tonic::Streaming<proto::etcdserverpb::WatchResponse>, Status> {
    let range_end = prefix_end(prefix.as_bytes());
    let create = WatchCreateRequest { key: prefix.to_owned().into(), range_end, ..Default::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    Ok(client.watch().watch(requests).await?.into_inner())
}

/// If the responses of a watch are delayed, other calls are served, also on the same connection. Then all events arrive
/// once and in order.
async fn late_watch(member: &ConnectedMember) -> Result<(), BoxError> {
    const EVENTS: usize = 20;
    let name = "beforeSendWatchResponse";
    let mut answers = watch(&member.client, "late/").await?;
    let created = answers.message().await?.is_some_and(|answer| answer.created);
    if !created {
        return Err("the watch was not created".into());
    }
    member.points().set(name, "2*sleep(\"1s\")->print").await?;
    let mut wanted = Vec::new();
    for count in 0..EVENTS {
        let answer = member.client.put(&format!("late/{count}"), "x").await?;
        wanted.push(answer.header.map_or(0, |header| header.revision));
    }
    let mut seen: Vec<i64> = Vec::new();
    while seen.len() < EVENTS {
        let answer = answers.message().await?.ok_or("the watch ended")?;
        seen.extend(answer.events.iter().filter_map(|event| event.kv.as_ref()).map(|kv| kv.mod_revision));
    }
    if seen != wanted {
        return Err(format!("expected events at {wanted:?}, received {seen:?}").into());
    }
    let count = member.points().count(name).await?;
    if count < 2 {
        return Err(format!("{name} was reached {count} times").into());
    }
    member.points().unset(name).await?;
    println!("failpoints: {EVENTS} delayed events arrived once and in order");
    Ok(())
}

/// If the log cannot be written, the member stops and loses no acknowledged write.
async fn failed_save(member: &mut ConnectedMember, acknowledged: &mut Acknowledged) -> Result<(), BoxError> {
    let writers = Writers::start(&member.client, "failed-save");
    tokio::time::sleep(PAUSE).await;
    member.points().set("raftBeforeSave", "return(\"no device\")").await?;
    acknowledged.extend(writers.finish().await?);
    let status = loop {
        if let Some(status) = member.process.ended()? {
            break status;
        }
        tokio::time::sleep(PAUSE).await;
    };
    if status.code() != Some(1) {
        return Err(format!("after a failed write the process ended with {status}").into());
    }
    member.process.start()?;
    member.ready().await?;
    member.holds(acknowledged).await?;
    println!("failpoints: a failed write stops the member, no acknowledged write lost");
    Ok(())
}
