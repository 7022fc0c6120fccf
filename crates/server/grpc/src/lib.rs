//! The gRPC services. [`Services`] dispatches each call by its path.
//!
//! The KV, Lease and Watch services bypass tonic: they use `call::unary` for small messages on both sides,
//! `call::streams` for streamed responses, and `kv::range` and `kv::range_stream` for responses that are encoded straight
//! from the store.

mod accounting;
mod activity;
mod auth;
pub mod call;
pub mod cluster;
mod concurrency;
pub mod framing;
mod generated;
mod health;
pub mod kv;
pub mod leader;
mod lease;
pub mod maintenance;
mod watch;

use self::call::audited::Unlogged;
use self::call::counted::{CountedRequest, compression_error};
use self::call::deadline::{self, Deadline};
use self::call::lifecycle::{Call, CallContext};
use self::call::{
    PartialRequests, RequestBody, ResponseFuture, admission, finish, grpc_go, refuse, refused, response_body, unary,
};
use self::generated::etcdserverpb::{
    auth_server::AuthServer, cluster_server::ClusterServer, maintenance_server::MaintenanceServer,
};
use self::generated::health::health_server::HealthServer;
use self::generated::quoratepb::accounting_server::AccountingServer;
use self::generated::quoratepb::activity_server::ActivityServer;
use self::generated::quoratepb::archive_server::ArchiveServer;
use self::generated::v3electionpb::election_server::ElectionServer;
use self::generated::v3lockpb::lock_server::LockServer;
use ::activity::Recorder;
use access::table;
use httpserver::{ConnectionState, MessageDecoder, strip_gzip_encoding};
use member::failure::status;
use member::handle::MemberHandle;
use proto::errors::ClientError;
use std::sync::Arc;
use telemetry::metrics::{Flow, Method};
use telemetry::traces::Tracer;
use tonic::Status;
use tower::Service;

/// The services of one client thread.
pub struct Services {
    kv: Arc<kv::KvService>,
    lease: Arc<lease::LeaseService>,
    maintenance: MaintenanceServer<maintenance::MaintenanceService>,
    archive: ArchiveServer<maintenance::archive::ArchiveService>,
    cluster: ClusterServer<cluster::ClusterService>,
    auth: AuthServer<auth::AuthService>,
    accounting: AccountingServer<accounting::AccountingService>,
    activity: ActivityServer<activity::ActivityService>,
    lock: LockServer<concurrency::lock::LockService>,
    election: ElectionServer<concurrency::election::ElectionService>,
    health: HealthServer<health::HealthService>,
    handle: Arc<MemberHandle>,
    context: Arc<CallContext>,
}

impl Services {
    /// `tracer` is `None` if tracing is off.
    pub fn new(
        handle: &MemberHandle,
        recorder: &Arc<Recorder>,
        partial_requests: Arc<PartialRequests>,
        tracer: Option<Arc<Tracer>>,
    ) -> Arc<Services> {
        let receive_bytes_max = handle.shared.limits.receive_bytes_max();
        macro_rules! server {
            ($server:ident, $service:expr) => {
                $server::from_arc($service)
                    .max_decoding_message_size(receive_bytes_max)
                    .max_encoding_message_size(response_body::BYTES_MAX)
            };
        }
        let metrics = handle.shared.metrics.clone();
        let context = CallContext {
            metrics,
            partial_requests,
            slow: handle.shared.limits.slow_call,
            tracer,
            recorder: Some(recorder.clone()),
        };
        Arc::new(Services {
            kv: Arc::new(kv::KvService { handle: handle.clone() }),
            lease: Arc::new(lease::LeaseService { handle: handle.clone() }),
            maintenance: server!(
                MaintenanceServer,
                Arc::new(maintenance::MaintenanceService { handle: handle.clone() })
            ),
            archive: server!(ArchiveServer, Arc::new(maintenance::archive::ArchiveService { handle: handle.clone() })),
            cluster: server!(ClusterServer, Arc::new(cluster::ClusterService { handle: handle.clone() })),
            auth: server!(AuthServer, Arc::new(auth::AuthService { handle: handle.clone() })),
            accounting: server!(AccountingServer, Arc::new(accounting::AccountingService { handle: handle.clone() })),
            activity: server!(ActivityServer, Arc::new(activity::ActivityService { recorder: recorder.clone() })),
            lock: server!(LockServer, Arc::new(concurrency::lock::LockService { handle: handle.clone() })),
            election: server!(
                ElectionServer,
                Arc::new(concurrency::election::ElectionService { handle: handle.clone() })
            ),
            health: server!(HealthServer, Arc::new(health::HealthService { handle: handle.clone() })),
            handle: Arc::new(handle.clone()),
            context: Arc::new(context),
        })
    }

    /// The largest message received.
    pub fn receive_bytes_max(&self) -> usize {
        self.handle.shared.limits.receive_bytes_max()
    }

    /// The requests that have arrived only in part.
    pub fn partial_requests(&self) -> &Arc<PartialRequests> {
        &self.context.partial_requests
    }
}

impl Services {
    /// With authentication on, a call without an entry in the access table is denied.
    fn admit_listed(&self, path: &str) -> Result<(), Status> {
        if self.handle.shared.guard.is_enabled() && !table::is_listed(path) {
            return Err(status(ClientError::PermissionDenied));
        }
        Ok(())
    }

    /// Answers one gRPC request.
    pub fn serve(
        &self,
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
    fn dispatch(&self, mut request: http::Request<RequestBody>, call: Call) -> ResponseFuture {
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
        let response = self.call_service(request.map(|body| CountedRequest::new(body, &call, unpacker)), call);
        let response = audited(response);
        if is_compressed { Box::pin(async move { response.await.map(response_body::pack) }) } else { response }
    }

    fn call_service(&self, request: http::Request<CountedRequest<RequestBody>>, call: Call) -> ResponseFuture {
        let path = request.uri().path();
        if let Err(refusal) = admission::admit_path(&self.handle, path).and_then(|()| self.admit_listed(path)) {
            return Box::pin(std::future::ready(Ok(refused(refusal, call))));
        }
        macro_rules! call {
            ($server:ident) => {{
                let response = self.$server.clone().call(request);
                Box::pin(async move { response.await.map(|response| finish(grpc_go::translate(response), call)) })
            }};
        }
        macro_rules! unary {
            ($service:ident, $method:ident $(, $peer:ident)?) => {{
                let service = self.$service.clone();
                $(let $peer = call.peer().clone();)?
                unary::serve(
                    request,
                    call,
                    self.receive_bytes_max(),
                    |request| async move { service.$method(request $(, &$peer)?).await },
                )
            }};
        }
        match path {
            kv::range::PATH => return kv::range::serve(self.handle.clone(), request, call),
            "/etcdserverpb.KV/RangeStream" => return kv::range_stream::serve(self.handle.clone(), request, call),
            "/etcdserverpb.KV/Put" => {
                let (service, peer) = (self.kv.clone(), call.peer().clone());
                return unary::serve(request, call, self.receive_bytes_max(), |request| service.put(request, peer));
            }
            "/etcdserverpb.KV/Txn" => {
                let (service, peer) = (self.kv.clone(), call.peer().clone());
                return unary::serve(request, call, self.receive_bytes_max(), |request| service.txn(request, peer));
            }
            "/etcdserverpb.KV/DeleteRange" => return unary!(kv, delete_range, peer),
            "/etcdserverpb.KV/Compact" => return unary!(kv, compact),
            "/etcdserverpb.Watch/Watch" => return watch::serve(self.handle.clone(), request, call),
            "/etcdserverpb.Lease/LeaseGrant" => return unary!(lease, grant, peer),
            "/etcdserverpb.Lease/LeaseRevoke" => return unary!(lease, revoke, peer),
            "/etcdserverpb.Lease/LeaseKeepAlive" => {
                return lease::keep_alive::serve(self.handle.clone(), request, call);
            }
            "/etcdserverpb.Lease/LeaseTimeToLive" => return unary!(lease, time_to_live),
            "/etcdserverpb.Lease/LeaseLeases" => return unary!(lease, leases),
            _ => {}
        }
        match path.split('/').nth(1).unwrap_or_default() {
            "etcdserverpb.Maintenance" => call!(maintenance),
            "quoratepb.Archive" => call!(archive),
            "etcdserverpb.Cluster" => call!(cluster),
            "etcdserverpb.Auth" => call!(auth),
            "quoratepb.Accounting" => call!(accounting),
            "quoratepb.Activity" => call!(activity),
            "v3lockpb.Lock" => call!(lock),
            "v3electionpb.Election" => call!(election),
            _ => call!(health),
        }
    }
}
