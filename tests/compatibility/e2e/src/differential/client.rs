//! The clients of one server.

use super::generate::Op;
use super::normalise::Outcome;
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::*;
use tonic::transport::Channel;

#[derive(Clone)]
pub struct ServerClient {
    pub name: String,
    pub channel: Channel,
}

/// The response of a step, with the revision in its header if it has one.
pub struct StepResult {
    pub answer: Outcome,
    pub revision: Option<i64>,
}

impl ServerClient {
    pub async fn connect(name: &str, url: String) -> Result<ServerClient, tonic::transport::Error> {
        let channel = tonic::transport::Endpoint::from_shared(url)?.connect().await?;
        Ok(ServerClient { name: name.to_owned(), channel })
    }

    /// Sends a request with a single response.
    pub async fn send(&self, op: Op) -> StepResult {
        let mut kv = KvClient::new(self.channel.clone());
        let mut lease = LeaseClient::new(self.channel.clone());
        let mut maintenance = MaintenanceClient::new(self.channel.clone());
        macro_rules! call {
            ($future:expr) => {{
                let outcome = $future.await;
                let revision =
                    outcome.as_ref().ok().and_then(|r| r.get_ref().header.as_ref()).map(|header| header.revision);
                StepResult { answer: Outcome::of(outcome), revision }
            }};
        }
        match op {
            Op::Range(request) => call!(kv.range(request)),
            Op::Put(request) => call!(kv.put(request)),
            Op::Delete(request) => call!(kv.delete_range(request)),
            Op::Txn(request) => call!(kv.txn(request)),
            Op::Compact(request) => call!(kv.compact(request)),
            Op::Grant(request) => call!(lease.lease_grant(request)),
            Op::Revoke(request) => call!(lease.lease_revoke(request)),
            Op::TimeToLive(request) => call!(lease.lease_time_to_live(request)),
            Op::Leases => call!(lease.lease_leases(LeaseLeasesRequest {})),
            Op::HashKv(request) => call!(maintenance.hash_kv(request)),
            Op::Alarms => call!(maintenance.alarm(AlarmRequest::default())),
            Op::KeepAlive(id) => StepResult { answer: keep_alive(&mut lease, id).await, revision: None },
            Op::Watch { .. } | Op::CancelWatch { .. } => unreachable!("watches use their own streams"),
        }
    }
}

async fn keep_alive(lease: &mut LeaseClient<Channel>, id: i64) -> Outcome {
    let requests = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
    match lease.lease_keep_alive(requests).await {
        Err(status) => Outcome::of::<LeaseKeepAliveResponse>(Err(status)),
        Ok(answers) => match answers.into_inner().message().await {
            Ok(Some(answer)) => Outcome::of(Ok(tonic::Response::new(answer))),
            Ok(None) => Outcome::Ok("no answer".to_owned()),
            Err(status) => Outcome::of::<LeaseKeepAliveResponse>(Err(status)),
        },
    }
}
