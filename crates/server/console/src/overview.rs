//! `/api/overview`: the state of all members, and this member's counters. Open pages ask every few seconds, so nothing
//! here reads the database or needs a leader.

use super::{Caller, Console};
use futures_util::future::join_all;
use member::failure::status;
use proto::calls::Method;
use proto::etcdserverpb::{AlarmMember, StatusResponse};
use serde_json::{Value, json};
use state::members::Member;
use std::time::Duration;
use telemetry::metrics::{Histogram, Metrics, Op};
use tonic::Status;

/// For the status of another member, and then for its peer URLs.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const PEER_TIMEOUT: Duration = Duration::from_millis(500);

const READS: &[Op] = &[Op::Range, Op::ReadonlyTxn];
const WRITES: &[Op] = &[Op::Put, Op::DeleteRange, Op::Txn];

/// What could be learned about a member.
enum Probe {
    Status(StatusResponse),
    /// Only a peer URL has responded, with this version.
    Peer {
        version: String,
        error: String,
    },
    Unreachable {
        error: String,
    },
}

pub async fn serve(console: &Console, caller: &Caller) -> Result<Value, Status> {
    let (handle, shared) = (&console.handle, &console.handle.shared);
    caller.credentials().require(handle, Method::Status.privilege()).await.map_err(status)?;
    let members: Vec<Member> = handle.view().members().iter().cloned().collect();
    let probes = join_all(members.iter().map(|member| probe(console, caller, member))).await;
    let certificates = console.shared.certificates.ends().await?;
    let (node, view, watching) = (shared.published.status.get(), handle.view(), shared.hubs.stats());
    // The statuses are of slightly different moments, so a busy cluster shows a small lag.
    let committed = probes.iter().filter_map(Probe::status).map(|status| status.raft_index).max().unwrap_or(0);
    let rows = members.iter().zip(&probes).map(|(member, probe)| {
        member_row(member, probe, Cluster { own_id: shared.identity.member_id, leader: node.leader, committed })
    });
    let alarm =
        |alarm: &AlarmMember| json!({ "member_id": alarm.member_id.to_string(), "alarm": alarm.alarm().as_str_name() });
    Ok(json!({
        "time_ms": super::now_ms(),
        "build": { "version": buildinfo::VERSION, "commit": buildinfo::commit() },
        "member_id": shared.identity.member_id.to_string(),
        "cluster_id": shared.identity.cluster_id.to_string(),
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
        "certificates": certificates,
        "counters": counters(&shared.metrics),
        "histograms": histograms(&shared.metrics),
    }))
}

async fn probe(console: &Console, caller: &Caller, member: &Member) -> Probe {
    if member.id == console.handle.shared.identity.member_id {
        return Probe::Status(grpc::maintenance::status_of(&console.handle));
    }
    let error = match console.shared.members.reach(member, caller, STATUS_TIMEOUT).await {
        Ok(reached) => return Probe::Status(reached.status),
        Err(status) => status.message().to_owned(),
    };
    // A healthy member may advertise client URLs that can't be reached from here.
    let peers = console.handle.peer_client();
    let versions = join_all(member.peer_urls.iter().map(|url| peers.version(url, PEER_TIMEOUT))).await;
    match versions.into_iter().flatten().next() {
        Some(versions) => Probe::Peer { version: versions.server.to_string(), error },
        None => Probe::Unreachable { error },
    }
}

impl Probe {
    fn status(&self) -> Option<&StatusResponse> {
        match self {
            Probe::Status(status) => Some(status),
            Probe::Peer { .. } | Probe::Unreachable { .. } => None,
        }
    }
}

/// The cluster as this member sees it.
struct Cluster {
    own_id: u64,
    leader: u64,
    committed: u64,
}

fn member_row(member: &Member, probe: &Probe, cluster: Cluster) -> Value {
    let (version, error) = match probe {
        Probe::Status(status) => (Some(&status.version), None),
        Probe::Peer { version, error } => (Some(version), Some(error)),
        Probe::Unreachable { error } => (None, Some(error)),
    };
    let voter = if member.id == cluster.leader { "leader" } else { "follower" };
    let status = probe.status();
    json!({
        "id": member.id.to_string(),
        "name": member.name,
        "peer_urls": member.peer_urls,
        "client_urls": member.client_urls,
        "is_self": member.id == cluster.own_id,
        "role": if member.is_learner { "learner" } else { voter },
        "reachable": version.is_some(),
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
