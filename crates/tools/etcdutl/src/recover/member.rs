//! A running member as a source. It needs no leader to tell its state or to send a snapshot.

use std::io::Write;
use std::time::Duration;

use client::{Client, Code, Config, methods, streams};
use proto::etcdserverpb::{AlarmType, MemberListRequest, SnapshotRequest, SnapshotResponse, StatusRequest};
use proto::quoratepb::{DiagnoseRequest, IntegrityFacts};
use tokio::runtime::Runtime;
use tokio::time::{Instant, timeout};

use super::choice::{Kind, Summary};
use super::{CORRUPT, Failure, HAS_ALARMS, member_name};

const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// A member waits for the others before it answers.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for each part of a snapshot.
const PART_TIMEOUT: Duration = Duration::from_mins(1);

pub struct RunningMember {
    client: Client,
    runtime: Runtime,
}

pub fn inspect(endpoint: &str, tls: Option<tls::Connector>) -> Result<(Summary, RunningMember), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let config = Config { endpoints: vec![endpoint.to_owned()], tls, ..Config::default() };
    let client = runtime.block_on(async { Client::new(config) })?;
    let summary = runtime.block_on(summary(&client, endpoint))?;
    Ok((summary, RunningMember { client, runtime }))
}

async fn summary(unlimited: &Client, endpoint: &str) -> Result<Summary, Failure> {
    let client = unlimited.until(Some(Instant::now() + STATUS_TIMEOUT));
    let status = client.call(&methods::STATUS, StatusRequest {}).await.map_err(|error| explained(&client, error))?;
    // Only for names in the report; a learner refuses this call.
    let members =
        client.call(&methods::MEMBER_LIST, MemberListRequest { linearizable: false }).await.unwrap_or_default();
    let voters = members.members.iter().filter(|member| !member.is_learner);
    let header = status.header.unwrap_or_default();
    let alarms = status.alarms();
    if alarms.iter().any(|alarm| alarm.member_id == header.member_id && alarm.alarm() == AlarmType::Corrupt) {
        return Err(CORRUPT.into());
    }
    let integrity = integrity_of(unlimited, header.member_id).await.unwrap_or_default();
    if integrity::is_refuted(&integrity) {
        return Err("its data differs from that of other members; stop it, and name its data directory".into());
    }
    let has_alarms = !alarms.is_empty();
    Ok(Summary {
        name: endpoint.to_owned(),
        kind: Kind::Member { id: header.member_id, has_leader: status.leader != 0 },
        cluster_id: header.cluster_id,
        voters: voters.map(|member| (member.id, member_name(member.id, &member.name))).collect(),
        commit_index: status.raft_applied_index,
        commit_term: status.raft_term,
        commit_revision: header.revision,
        tail_terms: Vec::new(),
        revision: header.revision,
        is_verified: integrity.verified,
        content_hash: None,
        losses: Default::default(),
        warnings: has_alarms.then(|| HAS_ALARMS.to_owned()).into_iter().collect(),
    })
}

/// `None` for members of etcd, which don't compare their data.
async fn integrity_of(client: &Client, member_id: u64) -> Option<IntegrityFacts> {
    let client = client.until(Some(Instant::now() + DIAGNOSIS_TIMEOUT));
    let cluster = client.call(&methods::DIAGNOSE, DiagnoseRequest {}).await.ok()?.facts?;
    cluster.facts.into_iter().find(|facts| facts.id == member_id)?.integrity
}

/// A login needs a majority, so there are no flags for one.
fn explained(client: &Client, error: client::Error) -> Failure {
    if let client::Error::DeadlineExceeded { cause: Some(cause) } = &error {
        let hint = if client.has_failed_handshake() { "; check --cacert, --cert and --key" } else { "" };
        return format!("{cause}{hint}").into();
    }
    match error.code() {
        Code::PermissionDenied | Code::Unauthenticated | Code::InvalidArgument => {
            format!("{error}; use root's certificate, or stop the member and name its data directory").into()
        }
        Code::DeadlineExceeded => format!("no response in {} s", STATUS_TIMEOUT.as_secs()).into(),
        _ => error.into(),
    }
}

impl RunningMember {
    pub fn write(&self, file: &mut impl Write) -> Result<(), Failure> {
        let silent = |_| format!("the member sent nothing for {} s", PART_TIMEOUT.as_secs());
        let explained = |error| explained(&self.client, error);
        self.runtime.block_on(async {
            let open = self.client.open_answers::<_, SnapshotResponse>(streams::SNAPSHOT, SnapshotRequest {});
            let mut parts = timeout(PART_TIMEOUT, open).await.map_err(silent)?.map_err(explained)?;
            while let Some(part) =
                timeout(PART_TIMEOUT, self.client.within(parts.message())).await.map_err(silent)?.map_err(explained)?
            {
                file.write_all(&part.blob)?;
            }
            Ok(())
        })
    }
}
