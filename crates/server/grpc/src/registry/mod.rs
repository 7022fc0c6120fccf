//! The Registry service. Its calls read and write ordinary keys, with the caller's permissions and limits.

mod page;

pub use self::page::{InvalidName, Page, PageRequest};

use crate::call::admission::admit;
use crate::concurrency::queue;
use crate::handlers::peer_of;
use crate::kv::throttle::Origin;
use crate::leader::leases;
use access::Credentials;
use admission::request::KvRequest;
use diagnosis_driver::Doctor;
use httpserver::ConnectionState;
use member::failure::Failure;
use member::handle::MemberHandle;
use proto::calls::Privilege;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest, TxnRequest};
use proto::mvccpb::KeyValue;
use proto::quoratepb::*;
use registry::{Host, Instance, InstanceId, Probe, Write, checker};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Request, Response, Status};

/// A change is tried again if a check, or another caller, has changed the instance in between.
const ATTEMPTS_MAX: usize = 20;
/// If a member takes longer than this, the list is returned without its last results.
const RESULTS_TIMEOUT: Duration = Duration::from_millis(500);

type Outcome = Result<Response<ServiceResponse>, Status>;

pub struct RegistryService {
    pub handle: MemberHandle,
    pub doctor: Arc<Doctor>,
}

struct Caller<'a> {
    handle: &'a MemberHandle,
    credentials: Credentials,
    peer: Arc<ConnectionState>,
    user: String,
}

impl RegistryService {
    async fn caller<M>(&self, request: Request<M>) -> Result<(Caller<'_>, M), Status> {
        let (handle, credentials, peer) = (&self.handle, admit(&self.handle, &request)?, peer_of(&request));
        let user = credentials.require(handle, Privilege::AnyUser).await.map_err(Failure::from)?.username;
        Ok((Caller { handle, credentials, peer, user }, request.into_inner()))
    }

    pub async fn register(&self, request: Request<ServiceRegisterRequest>) -> Outcome {
        let (caller, request) = self.caller(request).await?;
        let message = request.instance.ok_or_else(|| invalid("the request has no instance".to_owned()))?;
        let new = Instance::from_message(message).map_err(invalid)?;
        let instance = caller.change(&new.id, |pair| {
            self.permit_check(&new)?;
            let revision = pair.map_or(0, |pair| pair.mod_revision);
            // An invalid value is replaced like any other.
            Ok(match read(&new.id, pair) {
                Ok(old) => new.clone().replacing(&old),
                Err(_) => Instance { revision, ..new.clone() },
            })
        });
        Ok(self.response(instance.await?.to_message()))
    }

    /// Refuses a check that could never pass. The members that run the check apply the same rule again to each address
    /// that they call.
    fn permit_check(&self, instance: &Instance) -> Result<(), Failure> {
        let refused = |why: String| Failure::Refused(Code::FailedPrecondition, format!("etcdserver: {why}"));
        match (instance.check.as_ref().map(|check| &check.probe), self.handle.service_checks()) {
            (Some(_), None) => {
                Err(refused("health checks are off; start the members with --service-check-networks".into()))
            }
            (Some(Probe::Call(registry::Endpoint { host: Host::Address(address), .. })), Some(checks)) => {
                checks.networks.permit_check(*address).map_err(refused)
            }
            (Some(Probe::Call(endpoint)), _) => endpoint.check_sendable().map_err(invalid),
            _ => Ok(()),
        }
    }

    pub async fn maintenance(&self, request: Request<ServiceMaintenanceRequest>) -> Outcome {
        let (caller, request) = self.caller(request).await?;
        let id = named(&request.service, &request.id)?;
        let reason = (!request.end).then_some(request.reason);
        let instance = caller.change(&id, |pair| read(&id, pair)?.with_maintenance(reason.clone()).map_err(invalid));
        Ok(self.response(instance.await?.to_message()))
    }

    pub async fn deregister(&self, request: Request<ServiceInstanceRequest>) -> Outcome {
        let (caller, ServiceInstanceRequest { service, id }) = self.caller(request).await?;
        let checked = named(&service, &id)?;
        caller.current(&checked).await?.ok_or_else(|| not_found(&checked))?;
        let txn = caller.without_heartbeat(&checked, deletion(checked.key()));
        queue::write(caller.origin(), txn).await?;
        let id = checked.id().to_owned();
        Ok(self.response(ServiceInstance { service, id, status: "removed".to_owned(), ..Default::default() }))
    }

    /// Renews the lease of the heartbeat's key, which writes nothing. If that has expired, makes a new one.
    pub async fn heartbeat(&self, request: Request<ServiceInstanceRequest>) -> Outcome {
        let (caller, request) = self.caller(request).await?;
        let id = named(&request.service, &request.id)?;
        let instance = read(&id, caller.current(&id).await?.as_ref())?;
        let Some(Probe::Ttl { secs }) = instance.check.as_ref().map(|check| &check.probe) else {
            return Err(Status::failed_precondition(format!("etcdserver: the instance {id} has no TTL check")));
        };
        let (handle, key, value) = (&self.handle, id.heartbeat_key(), secs.to_string());
        caller.permit_put(&key).await?;
        let last = handle.view().kv().get_kv(key.as_bytes(), 0).map_err(Failure::from)?;
        let is_renewed = match last.filter(|last| last.value == value) {
            Some(last) => {
                caller
                    .credentials
                    .lease(handle, state::auth::Access::Write, last.lease)
                    .await
                    .map_err(Failure::from)?;
                leases::renew(handle, last.lease).await?.is_some()
            }
            None => false,
        };
        if !is_renewed {
            handle.check_quota(state::quota::lease_grant_cost()).await?;
            let lease = queue::new_lease_id(handle);
            crate::lease::grant_counted(caller.origin(), LeaseGrantRequest { id: lease, ttl: *secs as i64 }).await?;
            let put = Write { unchanged: Vec::new(), key, value: Some(value.into()), lease };
            queue::write(caller.origin(), put.into_txn()).await?;
        }
        // The key shows it only when the member that runs the check has seen the heartbeat.
        let status = if instance.record.maintenance.is_some() { instance.status() } else { registry::Status::Passing };
        Ok(self.response(ServiceInstance { status: status.name().to_owned(), ..instance.to_message() }))
    }

    pub async fn list(&self, request: Request<ServiceListRequest>) -> Outcome {
        let (caller, ServiceListRequest { service, id, after, last_results }) = self.caller(request).await?;
        let id = InstanceId::typed_id(&id).map_err(invalid)?;
        let request = PageRequest::new(caller.user.clone(), &service, &id).map_err(invalid)?;
        let admitted = caller.origin().pass_limits(Some(KvRequest::Range(&request.range))).await?;
        self.handle.read_index().await.map_err(Failure::from)?;
        let Page { header, instances, invalid_keys, next } = request.read(&self.handle, after).await?;
        let mut responses = Vec::new();
        if let Some(request) = last_results.then(|| checker::results_request(&instances)).flatten() {
            responses = self.doctor.ask_checks(request.into(), RESULTS_TIMEOUT).await;
        }
        let mut instances = checker::with_last_results(&instances, &responses);
        if instances.iter().any(|instance| instance.check.is_some()) && !self.are_results_refreshed().await {
            instances.iter_mut().for_each(checker::mark_unchecked);
        }
        let response = ServiceResponse { header: Some(header), instances, invalid_keys, next };
        admitted.count_read(|| prost::Message::encoded_len(&response));
        Ok(Response::new(response))
    }

    /// Whether any member keeps the results current. One voter with checks is enough, because it takes over the checks
    /// of all others. During an alarm, it can't store results.
    async fn are_results_refreshed(&self) -> bool {
        if !self.handle.view().alarms().all().is_empty() {
            return false;
        }
        let handle = &self.handle;
        if handle.service_checks().is_some() && !handle.status().is_learner() {
            return true;
        }
        checker::is_any_active(&self.doctor.ask_checks(checker::presence_request().into(), RESULTS_TIMEOUT).await)
    }

    fn response(&self, instance: ServiceInstance) -> Response<ServiceResponse> {
        let view = self.handle.view();
        let header = Some(self.handle.header(&view, view.revision()));
        Response::new(ServiceResponse { header, instances: vec![instance], ..Default::default() })
    }
}

impl Caller<'_> {
    fn origin(&self) -> Origin<'_> {
        Origin { handle: self.handle, credentials: &self.credentials, peer: &self.peer }
    }

    async fn permit_put(&self, key: &str) -> Result<(), Failure> {
        let put = PutRequest { key: key.to_owned().into(), ..Default::default() };
        Ok(self.credentials.key_request(self.handle, KvRequest::Put(&put)).await?)
    }

    /// Reads the key of an instance linearizably, for a caller that may read and write it.
    async fn current(&self, id: &InstanceId) -> Result<Option<KeyValue>, Failure> {
        let range = RangeRequest { key: id.key().into(), ..Default::default() };
        let _admitted = self.origin().pass_limits(Some(KvRequest::Range(&range))).await?;
        let found = queue::read(self.handle, &self.credentials, &range).await?;
        self.permit_put(&id.key()).await.map(|()| found.first)
    }

    /// Lets the transaction also delete the heartbeat of an instance, if there is one.
    fn without_heartbeat(&self, id: &InstanceId, mut txn: TxnRequest) -> TxnRequest {
        if self.handle.view().kv().key_meta(id.heartbeat_key().as_bytes()).is_some() {
            txn.success.extend(deletion(id.heartbeat_key()).success);
        }
        txn
    }

    /// Stores what `change` makes of the current value. Writes nothing if that is the same.
    async fn change(
        &self,
        id: &InstanceId,
        change: impl Fn(Option<&KeyValue>) -> Result<Instance, Failure>,
    ) -> Result<Instance, Failure> {
        for _ in 0..ATTEMPTS_MAX {
            let pair = self.current(id).await?;
            let instance = change(pair.as_ref())?;
            let put = instance.put();
            let continues = read(id, pair.as_ref()).is_ok_and(|old| instance.continues(&old));
            let is_same = pair.is_some_and(|pair| put.value.as_deref() == Some(&pair.value) && put.lease == pair.lease);
            let txn = if continues { put.into_txn() } else { self.without_heartbeat(id, put.into_txn()) };
            if is_same || queue::write(self.origin(), txn).await?.succeeded {
                return Ok(instance);
            }
        }
        Err(Failure::Refused(Code::Aborted, format!("etcdserver: others keep changing the instance {id}")))
    }
}

fn deletion(key: String) -> TxnRequest {
    Write { unchanged: Vec::new(), key, value: None, lease: 0 }.into_txn()
}

fn named(service: &str, id: &str) -> Result<InstanceId, Failure> {
    InstanceId::typed_id(id).and_then(|id| InstanceId::new(service, &id)).map_err(invalid)
}

fn read(id: &InstanceId, pair: Option<&KeyValue>) -> Result<Instance, Failure> {
    let pair = pair.ok_or_else(|| not_found(id))?;
    Instance::read(id, &pair.value, pair.mod_revision, pair.lease).map_err(|why| {
        Failure::Refused(Code::FailedPrecondition, format!("etcdserver: the key {} is invalid: {why}", id.key()))
    })
}

fn invalid(why: impl std::fmt::Display) -> Failure {
    Failure::Refused(Code::InvalidArgument, format!("etcdserver: {why}"))
}

fn not_found(id: &InstanceId) -> Failure {
    Failure::Refused(Code::NotFound, format!("etcdserver: the instance {id} is not registered"))
}
