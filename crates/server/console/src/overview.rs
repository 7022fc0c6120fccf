//! `/api/overview`: the state of all members, the diagnosis, and this member's counters. Open pages ask every few seconds, so nothing
//! here reads the database or needs a leader.

use super::{Caller, Console};
use futures_util::future::join_all;
use grpc::doctor::facts_for;
use member::failure::status;
use proto::calls::Method;
use proto::etcdserverpb::{AlarmMember, StatusResponse};
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{CertificateFacts, ClusterFacts};
use serde_json::{Value, json};
use state::members::Member;
use std::time::Duration;
use telemetry::metrics::{Histogram, Metrics, Op};
use tonic::Status;

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Pages that are open at the same time share the facts.
const FACTS_AGE_MAX: Duration = Duration::from_secs(1);

const READS: &[Op] = &[Op::Range, Op::ReadonlyTxn];
const WRITES: &[Op] = &[Op::Put, Op::DeleteRange, Op::Txn];

pub async fn serve(console: &Console, caller: &Caller) -> Result<Value, Status> {
    let handle = &console.handle;
    caller.credentials().require(handle, Method::Status.privilege()).await.map_err(status)?;
    let members: Vec<Member> = handle.view().members().iter().cloned().collect();
    let statuses = join_all(members.iter().map(|member| status_of(console, caller, member)));
    let credentials = caller.credentials();
    let (statuses, facts) = tokio::join!(statuses, facts_for(handle, &console.doctor, &credentials, FACTS_AGE_MAX));
    let mut facts = facts?;
    // A member that is cut off from its peers may still answer at its client URL.
    for status in statuses.iter().flatten() {
        let known = facts.facts.iter().find(|known| Some(known.id) == status.header.map(|header| header.member_id));
        let why = known.map_or("its peer URL does not answer", |known| &known.error).to_owned();
        diagnosis::facts::add(&mut facts, diagnosis::facts::of_status(status, &why));
    }
    let (node, view, watching) = (handle.status().get(), handle.view(), handle.hubs().stats());
    // The statuses are of slightly different moments, so a busy cluster shows a small lag.
    let committed = statuses.iter().flatten().map(|status| status.raft_index).max().unwrap_or(0);
    let cluster = Cluster { own_id: handle.member_id(), leader: node.leader, committed, facts: &facts };
    let rows = members.iter().zip(&statuses).map(|(member, status)| member_row(member, status, &cluster));
    let certificate = |file: &CertificateFacts| json!({ "flag": file.flag, "path": file.path, "subject": file.subject, "not_after_ms": file.not_after_ms });
    let alarm =
        |alarm: &AlarmMember| json!({ "member_id": alarm.member_id.to_string(), "alarm": alarm.alarm().as_str_name() });
    Ok(json!({
        "time_ms": runtime::clock::unix_millis(),
        "build": { "version": buildinfo::VERSION, "commit": buildinfo::commit() },
        "member_id": handle.member_id().to_string(),
        "cluster_id": handle.cluster_id().to_string(),
        "cluster_version": view.versions().cluster.map(|version| version.to_string()),
        "leader": (node.leader != 0).then(|| node.leader.to_string()),
        "term": node.term,
        "revision": view.kv().revision(),
        "compact_revision": view.kv().compact_revision().max(0),
        "keys": view.kv().live_keys(),
        "leases": view.leases().len(),
        "watchers": watching.watchers,
        "slow_watchers": watching.slow_watchers,
        "proposals_pending": node.proposals_pending,
        "members": rows.collect::<Value>(),
        "alarms": view.alarms().all().iter().map(alarm).collect::<Value>(),
        "certificates": diagnosis_driver::certificates_of(&facts, cluster.own_id).iter().filter(|file| file.error.is_empty()).map(certificate).collect::<Value>(),
        "diagnosis": diagnosis::to_json(&diagnosis::diagnose(&facts)),
        "counters": counters(handle.metrics()),
        "histograms": histograms(handle.metrics()),
    }))
}

/// Fails with the reason why the member's client URLs don't answer.
async fn status_of(console: &Console, caller: &Caller, member: &Member) -> Result<StatusResponse, Status> {
    if member.id == console.handle.member_id() {
        return Ok(grpc::maintenance::status_of(&console.handle));
    }
    let reached = console.shared.members.reach(console.handle.cluster_id(), member, caller, STATUS_TIMEOUT).await;
    reached.map(|reached| reached.status)
}

/// The cluster as this member sees it.
struct Cluster<'a> {
    own_id: u64,
    leader: u64,
    committed: u64,
    facts: &'a ClusterFacts,
}

fn member_row(member: &Member, status: &Result<StatusResponse, Status>, cluster: &Cluster<'_>) -> Value {
    // A healthy member may advertise client URLs that can't be reached from here.
    let facts = cluster.facts.facts.iter().find(|facts| facts.id == member.id);
    let (version, error) = (facts.map(|facts| &facts.version), status.as_ref().err().map(Status::message));
    let voter = if member.id == cluster.leader { "leader" } else { "follower" };
    let status = status.as_ref().ok();
    json!({
        "id": member.id.to_string(),
        "name": member.name,
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
        "is_self": member.id == cluster.own_id,
        "role": if member.is_learner { "learner" } else { voter },
        "reachable": version.is_some(),
        "has_leader": facts.filter(|facts| facts.detail() >= Detail::Status).map(|facts| facts.leader != 0),
        "error": error,
        "version": version,
        "lag": status.map(|status| cluster.committed.saturating_sub(status.raft_applied_index)),
        "applied_index": status.map(|status| status.raft_applied_index),
        "db_size": status.map(|status| status.db_size),
        "db_size_in_use": status.map(|status| status.db_size_in_use),
        // Releases before 3.6 don't report the quota, and a negative one is off.
        "db_quota": status.map(|status| status.db_size_quota).filter(|quota| *quota > 0),
    })
}

fn requests<'a>(metrics: &'a Metrics, ops: &[Op], outcomes: &[bool]) -> Vec<&'a Histogram> {
    ops.iter().flat_map(|op| outcomes.iter().map(|success| metrics.requests.histogram(*op, *success))).collect()
}

fn counters(metrics: &Metrics) -> Value {
    let count = |ops, outcomes| requests(metrics, ops, outcomes).into_iter().flat_map(Histogram::counts).sum::<u64>();
    json!({
        "reads": count(READS, &[true, false][..]),
        "writes": count(WRITES, &[true, false]),
        "failed": count(READS, &[false]) + count(WRITES, &[false]),
        "watch_events": metrics.watch_events.value(),
        "received_bytes": metrics.client_received_bytes.value(),
        "sent_bytes": metrics.client_sent_bytes.value(),
        "leader_changes": metrics.leader_changes_seen.value(),
        "proposals_failed": metrics.proposals_failed.value(),
        "slow_applies": metrics.slow_apply.value(),
    })
}

fn histograms(metrics: &Metrics) -> Value {
    json!({
        "read": merged(&requests(metrics, READS, &[true, false])),
        "write": merged(&requests(metrics, WRITES, &[true, false])),
        "wal_fsync": merged(&[&metrics.wal_fsync]),
        "backend_commit": merged(&[&metrics.backend_commit]),
    })
}

/// Adds up at least one histogram. All have the same buckets, in seconds.
fn merged(histograms: &[&Histogram]) -> Value {
    let bounds = histograms[0].buckets().bounds;
    let mut counts = vec![0; bounds.len() + 1];
    for histogram in histograms {
        counts.iter_mut().zip(histogram.counts()).for_each(|(sum, count)| *sum += count);
    }
    json!({ "bounds": bounds, "counts": counts, "sum": histograms.iter().map(|each| each.sum()).sum::<f64>() })
}
