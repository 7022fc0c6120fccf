//! The gRPC services. [`Services`] takes each call through the steps that all share (`call`), and hands it to the
//! handler that `proto/calls.txt` names.

mod accounting;
mod activity;
pub mod auth;
mod autopilot;
pub mod call;
pub mod cluster;
mod concurrency;
pub mod doctor;
pub mod framing;
mod generated;
mod handlers;
mod health;
pub mod kv;
mod large;
pub mod leader;
mod lease;
pub mod maintenance;
pub mod registry;
mod search;
mod watch;
mod watch_symptoms;

use self::call::audited::Unlogged;
use self::call::counted::{CountedRequest, compression_error};
use self::call::deadline::{self, Deadline};
use self::call::lifecycle::{Call, CallContext};
use self::call::{RequestBody, ResponseFuture, admission, grpc_go, refuse, refused, response_body};
use ::activity::Recorder;
use ::activity::usage::Accounting;
use archive_driver::SharedArchiveState;
use diagnosis_driver::Doctor;
use httpserver::{ConnectionState, MessageDecoder, strip_gzip_encoding};
use member::handle::MemberHandle;
use proto::calls::{Flow, Method};
use std::sync::Arc;
use telemetry::traces::Tracer;

/// The services of one client thread.
pub struct Services {
    kv: Arc<kv::KvService>,
    lease: Arc<lease::LeaseService>,
    maintenance: Arc<maintenance::MaintenanceService>,
    archive: Arc<maintenance::archive::ArchiveService>,
    cluster: Arc<cluster::ClusterService>,
    auth: Arc<auth::AuthService>,
    accounting: Arc<accounting::AccountingService>,
    search: Arc<search::SearchService>,
    activity: Arc<activity::ActivityService>,
    autopilot: Arc<autopilot::AutopilotService>,
    doctor: Arc<doctor::DoctorService>,
    lock: Arc<concurrency::lock::LockService>,
    election: Arc<concurrency::election::ElectionService>,
    health: Arc<health::HealthService>,
    registry: Arc<registry::RegistryService>,
    handle: Arc<MemberHandle>,
    context: Arc<CallContext>,
}

impl Services {
    /// `tracer` is `None` if tracing is off.
    pub fn new(
        handle: &MemberHandle,
        recorder: &Arc<Recorder>,
        accounting: &Arc<Accounting>,
        archive: Option<Arc<SharedArchiveState>>,
        doctor: &Arc<Doctor>,
        autopilot: &Arc<autopilot_driver::AutopilotDriver>,
        tracer: Option<Arc<Tracer>>,
    ) -> Arc<Services> {
        let metrics = handle.metrics().clone();
        let context =
            CallContext { metrics, slow: handle.limits().slow_call, tracer, recorder: Some(recorder.clone()) };
        Arc::new(Services {
            kv: Arc::new(kv::KvService { handle: handle.clone() }),
            lease: Arc::new(lease::LeaseService { handle: handle.clone() }),
            maintenance: Arc::new(maintenance::MaintenanceService { handle: handle.clone() }),
            archive: Arc::new(maintenance::archive::ArchiveService { handle: handle.clone(), archive }),
            cluster: Arc::new(cluster::ClusterService { handle: handle.clone() }),
            auth: Arc::new(auth::AuthService { handle: handle.clone() }),
            accounting: Arc::new(accounting::AccountingService {
                handle: handle.clone(),
                accounting: accounting.clone(),
            }),
            search: Arc::new(search::SearchService { handle: handle.clone() }),
            activity: Arc::new(activity::ActivityService { recorder: recorder.clone() }),
            autopilot: Arc::new(autopilot::AutopilotService {
                handle: handle.clone(),
                autopilot: autopilot.clone(),
                doctor: doctor.clone(),
            }),
            doctor: Arc::new(doctor::DoctorService { handle: handle.clone(), doctor: doctor.clone() }),
            lock: Arc::new(concurrency::lock::LockService { handle: handle.clone() }),
            election: Arc::new(concurrency::election::ElectionService { handle: handle.clone() }),
            health: Arc::new(health::HealthService { handle: handle.clone() }),
            registry: Arc::new(registry::RegistryService { handle: handle.clone(), doctor: doctor.clone() }),
            handle: Arc::new(handle.clone()),
            context: Arc::new(context),
        })
    }

    /// The largest message received.
    pub fn receive_bytes_max(&self) -> usize {
        self.handle.limits().receive_bytes_max()
    }

    /// For interfaces that log calls which reach no service.
    pub fn recorder(&self) -> &Arc<Recorder> {
        &self.activity.recorder
    }

    /// Answers one gRPC request.
    pub fn serve(
        self: &Arc<Self>,
        request: http::Request<RequestBody>,
        peer: &Arc<ConnectionState>,
        deadline: Deadline,
    ) -> ResponseFuture {
        let path = request.uri().path();
        let Some(method) = Method::of_path(path) else { return refuse(grpc_go::unknown_method(path)) };
        let version = admission::client_version(request.headers());
        let deadline = match deadline {
            Ok(deadline) => deadline,
            Err(status) => return refuse(status),
        };
        let mut call = Call::begin(&self.context, method, peer, version, deadline);
        call.trace(request.headers());
        call.observe(&request);
        deadline::enforce(self.dispatch(request, call), deadline, method.flow() != Flow::Unary)
    }

    /// Dispatches a call. If the client compresses its messages, decompresses the request and compresses the response.
    fn dispatch(self: &Arc<Self>, mut request: http::Request<RequestBody>, call: Call) -> ResponseFuture {
        let unlogged = Unlogged::of(&call);
        let audited = |response| match unlogged {
            Some(unlogged) => unlogged.gate(response),
            None => response,
        };
        let is_compressed = match strip_gzip_encoding(request.headers_mut()) {
            Ok(is_compressed) => is_compressed,
            Err(refusal) => {
                return audited(Box::pin(std::future::ready(Ok(refused(compression_error(refusal), call)))));
            }
        };
        let unpacker = is_compressed.then(|| MessageDecoder::new(self.receive_bytes_max()));
        let packing = is_compressed.then(|| call.peer().clone());
        let response = self.admit(request.map(|body| CountedRequest::new(body, &call, unpacker)), call);
        let response = audited(response);
        let Some(peer) = packing else { return response };
        Box::pin(async move { response.await.map(|response| response_body::pack(response, &peer.account)) })
    }

    fn admit(self: &Arc<Self>, request: handlers::HttpRequest, call: Call) -> ResponseFuture {
        match admission::admit_method(&self.handle, call.method(), request.headers()) {
            Ok(()) if access::required::must_wait(&self.handle, call.peer().remote, call.method()) => {
                let services = self.clone();
                Box::pin(async move {
                    match access::required::authentication_on(&services.handle, call.peer().remote).await {
                        Ok(()) => services.admit(request, call).await,
                        Err(refusal) => Ok(refused(member::failure::status(refusal), call)),
                    }
                })
            }
            // When a leader stops, its clients arrive here during the election. A refusal would fail their calls and
            // end their watches permanently. Members that run etcd still believe in the old leader at that time.
            Ok(()) if admission::lacks_leader(&self.handle, request.headers()) => {
                let services = self.clone();
                Box::pin(async move {
                    services.handle.election_ended().await;
                    services.call_handler(request, call).await
                })
            }
            Ok(()) => self.call_handler(request, call),
            Err(refusal) => Box::pin(std::future::ready(Ok(refused(refusal, call)))),
        }
    }
}
