//! Answers the requests of other members.

use super::snapshot_index;
use ::peer::{BoxFuture, HashKv, HashKvError, LeaseError, PromoteError, SnapshotSink, Versions};
use access::Credentials;
use bytes::Bytes;
use diagnosis_driver::Doctor;
use grpc::leader::{leases, promotion};
use member::failure::Failure;
use member::handle::{MemberHandle, on_reader_thread};
use member::inbox::{Inbox, PeerTraffic};
use member::monitor::v2_stats::V2Stats;
use member::replies::Reply;
use member::snapshots::SnapshotWriter;
use node::{Event, NodeResponse, SnapshotReceiver, Ticket};
use prost::Message as _;
use proto::errors::ClientError;
use proto::etcdserverpb::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Member, ResponseHeader};
use proto::raftpb::{Message, MessageType};
use state::{StateReader, Version};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How long a member continues after a peer has reported its removal. The removal itself may still arrive, and a client
/// of this member may wait for it.
const REMOVED_GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The parts of the member that exist only after the transport.
pub struct Running {
    pub handle: MemberHandle,
    pub doctor: Arc<Doctor>,
    pub autopilot: Arc<autopilot_driver::AutopilotDriver>,
    pub service_checks: Option<registry_driver::PeerRequests>,
}

/// This member, as the peer protocol uses it.
pub struct Host {
    /// Set before the protocol's thread starts.
    pub running: Arc<OnceLock<Running>>,
    pub inbox: Inbox,
    pub reader: StateReader,
    pub version: Version,
    pub arrivals: SnapshotReceiver,
    pub removal_reported: AtomicBool,
    /// Held while the keys of a lease are listed for another member.
    pub listing_keys: Arc<tokio::sync::Mutex<()>>,
    /// With `--force-new-cluster`, the members of the old cluster. They have no influence on the new one.
    pub former_members: Option<Vec<u64>>,
    /// Only if the v2 API is served.
    pub v2_stats: Option<Arc<V2Stats>>,
}

impl Host {
    fn handle(&self) -> Result<MemberHandle, ClientError> {
        self.running.get().map(|running| running.handle.clone()).ok_or(ClientError::Stopped)
    }
}

impl ::peer::Host for Host {
    fn receive(&self, messages: Vec<Message>) -> usize {
        if let Some(v2_stats) = &self.v2_stats {
            v2_stats.receives(&messages);
        }
        // A message that announces a database arrives in a batch of its own.
        let snapshot = messages.last().filter(|message| message.msg_type == MessageType::MsgSnap as i32);
        let Some(index) = snapshot.map(snapshot_index) else {
            return self.inbox.push_peer_messages(PeerTraffic::Messages, messages);
        };
        self.arrivals.claims().announce(index);
        let lost = self.inbox.push_peer_messages(PeerTraffic::Messages, messages);
        if lost > 0 {
            self.arrivals.claims().settle(index, false);
        }
        lost
    }

    fn receive_proposals(&self, messages: Vec<Message>) -> usize {
        self.inbox.push_peer_messages(PeerTraffic::Proposals, messages)
    }

    fn unreachable(&self, peer: u64) {
        if let Some(v2_stats) = &self.v2_stats {
            v2_stats.fails(peer);
        }
        self.inbox.send(Event::Unreachable { peer });
    }

    fn snapshot_report(&self, peer: u64, failed: bool) {
        self.inbox.send(Event::SnapshotReport { peer, failed });
    }

    fn activity(&self, peer: u64, connected: bool) {
        self.inbox.send(Event::PeerActivity { peer, connected });
    }

    fn shortcuts(&self, peer: u64, are_agreed: bool) {
        self.inbox.send(Event::PeerShortcuts { peer, are_agreed });
    }

    fn stream(&self, peer: u64, opened_by: Option<proto::peer::Program>) {
        self.inbox.send(Event::PeerStream { peer, opened_by });
    }

    fn seen(&self, peer: u64, program: proto::peer::Program, version: Version) {
        self.inbox.send(Event::PeerSeen { peer, program, version });
    }

    fn process_ended(&self, peer: u64) {
        self.inbox.send(Event::PeerProcessEnded { peer });
    }

    fn removed_self(&self) {
        let knows_only =
            |former: &Vec<u64>| self.reader.view().members().iter().all(|member| former.contains(&member.id));
        if !self.former_members.as_ref().is_some_and(knows_only) && !self.removal_reported.swap(true, Ordering::Relaxed)
        {
            let inbox = self.inbox.clone();
            tokio::spawn(async move {
                tokio::time::sleep(REMOVED_GRACE_PERIOD).await;
                inbox.send(Event::RemovedFromCluster);
            });
        }
    }

    fn report_unknown_caller(&self, request: ::peer::StreamRequest<'_>) {
        if let Some(running) = self.running.get() {
            running.autopilot.note_unknown_caller(request);
        }
    }

    fn is_removed(&self, id: u64) -> bool {
        self.reader.view().members().is_removed(id)
    }

    fn members(&self) -> Arc<Vec<Member>> {
        Arc::new(self.reader.view().members().to_proto())
    }

    fn versions(&self) -> Versions {
        let known = self.reader.view().versions();
        let storage = known.storage.filter(|_| self.version >= Version::V3_6);
        Versions { server: self.version, cluster: known.cluster, storage }
    }

    fn receive_snapshot(&self, message: &Message) -> io::Result<Box<dyn SnapshotSink>> {
        if let Some(running) = self.running.get() {
            self.arrivals.admit(running.doctor.integrity.admission_of(message.from))?;
        }
        self.arrivals.make_room(runtime::clock::unix_secs().unsigned_abs());
        Ok(Box::new(SnapshotWriter::new(self.arrivals.begin(snapshot_index(message))?)))
    }

    fn promote(&self, id: u64, token: Option<String>) -> BoxFuture<Result<Arc<Vec<Member>>, PromoteError>> {
        let handle = self.handle();
        Box::pin(async move {
            let refused = |error: ClientError| PromoteError::Failed(error.text().to_owned());
            let handle = handle.map_err(refused)?;
            let credentials = Credentials::forwarded(token);
            credentials.promote(&handle).await.map_err(refused)?;
            let members = promotion::promote(&handle, &credentials, id).await;
            members.map(Arc::new).map_err(|failure| match failure {
                Failure::Client(ClientError::MemberNotFound) => PromoteError::NotFound,
                Failure::Client(ClientError::MemberNotLearner) => PromoteError::NotLearner,
                Failure::Client(ClientError::LearnerNotReady) => PromoteError::NotReady,
                Failure::Client(error) if is_timeout(error) => PromoteError::TimedOut,
                other => PromoteError::Failed(other.to_string()),
            })
        })
    }

    fn lease_renew(&self, id: i64) -> BoxFuture<Result<i64, LeaseError>> {
        let handle = self.handle();
        Box::pin(async move {
            let handle = handle.map_err(|error| LeaseError::Failed(error.to_string()))?;
            match ask(&handle, |ticket| Event::LeaseKeepAlive { ticket, lease: id }).await? {
                NodeResponse::LeaseRenewed { ttl_secs: Some(ttl) } => {
                    handle.metrics().leases_renewed.inc();
                    Ok(ttl)
                }
                NodeResponse::LeaseRenewed { ttl_secs: None } => Err(LeaseError::NotFound),
                NodeResponse::NotLeader { .. } => Err(LeaseError::NotPrimary),
                _ => Err(LeaseError::Failed(Failure::wrong_reply().to_string())),
            }
        })
    }

    fn lease_time_to_live(
        &self,
        request: LeaseTimeToLiveRequest,
    ) -> BoxFuture<Result<LeaseTimeToLiveResponse, LeaseError>> {
        let (handle, listing_keys) = (self.handle(), self.listing_keys.clone());
        Box::pin(async move {
            let handle = handle.map_err(|error| LeaseError::Failed(error.to_string()))?;
            let LeaseTimeToLiveRequest { id, keys } = request;
            failpoint::wait!("beforeLookupWhenForwardLeaseTimeToLive", tokio::time::sleep);
            match ask(&handle, |ticket| Event::LeaseTimeToLive { ticket, lease: id }).await? {
                NodeResponse::LeaseTimeLeft(Some(time)) => {
                    let respond = move || leases::time_left(&handle, id, time, keys);
                    let response = if keys {
                        // This thread also sends the heartbeats. Many long lists at once would delay them, even if it only had to
                        // send the lists.
                        let _turn = listing_keys.lock().await;
                        on_reader_thread(respond).await.map_err(|failure| LeaseError::Failed(failure.to_string()))?
                    } else {
                        respond()
                    };
                    // An empty header, which the asking member replaces by its own.
                    Ok(LeaseTimeToLiveResponse { header: Some(ResponseHeader::default()), ..response })
                }
                NodeResponse::LeaseTimeLeft(None) => Err(LeaseError::NotFound),
                NodeResponse::NotLeader { .. } => Err(LeaseError::NotPrimary),
                _ => Err(LeaseError::Failed(Failure::wrong_reply().to_string())),
            }
        })
    }

    fn hash_kv(&self, revision: i64) -> BoxFuture<Result<HashKv, HashKvError>> {
        let view = self.reader.view();
        Box::pin(async move {
            let hash = on_reader_thread(move || view.kv().hash_kv(revision, view.hash_rule())).await;
            let hash = hash.map_err(|failure| HashKvError::Failed(failure.to_string()))?;
            let hash = hash.map_err(|error| match error {
                mvcc::Error::Compacted => HashKvError::Compacted,
                mvcc::Error::FutureRevision => HashKvError::FutureRevision,
                other => HashKvError::Failed(other.to_string()),
            })?;
            // The member that asks would take a different hash for corruption.
            if hash.is_ambiguous {
                return Err(HashKvError::Compacted);
            }
            Ok(HashKv {
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                hash_revision: hash.hash_revision,
                current_revision: hash.current_revision,
            })
        })
    }

    fn downgrade_enabled(&self) -> BoxFuture<Result<bool, ClientError>> {
        let handle = self.handle();
        Box::pin(async move {
            let handle = handle?;
            handle.catch_up().await?;
            Ok(handle.view().versions().downgrade.enabled())
        })
    }

    fn report(&self, request: ::peer::ReportRequest) -> BoxFuture<Option<Bytes>> {
        let autopilot = self.running.get().map(|running| running.autopilot.clone());
        Box::pin(async move { Some(autopilot?.own_report(request).await?.encode_to_vec().into()) })
    }

    fn service_checks(&self, request: Bytes) -> Option<BoxFuture<Option<Bytes>>> {
        Some(Box::pin(self.running.get()?.service_checks.clone()?.respond(request)))
    }

    fn integrity(&self, request: Bytes) -> Option<BoxFuture<Option<Bytes>>> {
        let Running { doctor, handle, .. } = self.running.get()?;
        Some(Box::pin(doctor.integrity.clone().respond(handle.clone(), request)))
    }

    fn facts(&self, proof: ::peer::WriteProof) -> BoxFuture<Option<Bytes>> {
        let doctor = self.running.get().map(|running| running.doctor.clone());
        Box::pin(async move { Some(doctor?.own_facts(proof).await?.encode_to_vec().into()) })
    }
}

/// Whether the error is one of etcd's timeouts.
fn is_timeout(error: ClientError) -> bool {
    use ClientError::{Timeout, TimeoutDueToConnectionLost, TimeoutDueToLeaderFail, TimeoutWaitAppliedIndex};
    matches!(error, Timeout | TimeoutDueToConnectionLost | TimeoutDueToLeaderFail | TimeoutWaitAppliedIndex)
}

async fn ask(handle: &MemberHandle, event: impl FnOnce(Ticket) -> Event) -> Result<NodeResponse, LeaseError> {
    let ticket = handle.next_ticket();
    match handle.ask(ticket, event(ticket)).await {
        Ok(Reply::Node(outcome)) => Ok(outcome),
        Ok(_) => Err(LeaseError::Failed(Failure::wrong_reply().to_string())),
        Err(error) if is_timeout(error) => Err(LeaseError::TimedOut),
        Err(error) => Err(LeaseError::Failed(error.text().to_owned())),
    }
}
