//! The console's listener: the files of the web pages, the JSON gateway, and the endpoints under `/api/` for what the
//! gateway lacks.
//!
//! The console has no rights of its own. Every call carries the token of the person at the browser, also to other
//! members. A browser sends cookies and client certificates by itself, even for a foreign page, so neither gives
//! a right here. The name in a certificate only appears in logs and limits.

mod files;
mod guard;
mod identity;
mod indent;
mod keyfile;
mod keys;
mod locks;
mod maintenance;
mod members;
mod overview;
mod session;
mod snapshot;
mod token;
mod yaml;

use access::Credentials;
use access::connection::{ConnInfo, GatewayName};
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri, header};
use config::Config;
use diagnosis_driver::Doctor;
use grpc::Services;
use member::handle::MemberHandle;
use prost::Message;
use proto::calls::Method as GrpcMethod;
use serde::de::DeserializeOwned;
use serde_json::Value;
use sockets::security::ConsoleTls;
use std::sync::Arc;
use tonic::Status;
use web::gateway::{Gateway, Responses, Sender};
use web::with_type;

/// The gateway makes it the metadata [`proto::calls::ACCEPTS_LEARNER`].
static ACCEPTS_LEARNER_HEADER: HeaderName = HeaderName::from_static("grpc-metadata-quorate-accepts-learner");

/// What the consoles of all client threads share.
pub struct Shared {
    write: bool,
    max_txn_ops: u64,
    max_request_bytes: u64,
    common_flags: Vec<String>,
    installation: String,
    hosts: guard::Hosts,
    files: files::Files,
    members: members::Members,
    tickets: snapshot::Tickets,
}

impl Shared {
    pub fn new(config: &Config, tls: ConsoleTls) -> Arc<Shared> {
        Arc::new(Shared {
            write: config.console.write,
            max_txn_ops: config.max_txn_ops,
            max_request_bytes: config.max_request_bytes,
            common_flags: config.console.common_flags.clone(),
            installation: identity::installation(config),
            hosts: guard::Hosts::new(&config.console),
            files: files::Files::default(),
            members: members::Members::new(tls.connector, config),
            tickets: snapshot::Tickets::default(),
        })
    }
}

/// The console, as served by one client thread.
struct Console {
    shared: Arc<Shared>,
    identity: identity::Identity,
    handle: MemberHandle,
    gateway: Gateway,
    doctor: Arc<Doctor>,
}

/// The sender of a request to `/api/`.
struct Caller {
    /// Only `Authorization`, if it was sent, and [`ACCEPTS_LEARNER_HEADER`].
    headers: HeaderMap,
    sender: Sender,
}

/// The router for console URLs. Without `shared` there are none.
pub fn router(
    shared: Option<&Arc<Shared>>,
    services: &Arc<Services>,
    handle: &MemberHandle,
    doctor: &Arc<Doctor>,
) -> Router {
    let Some(shared) = shared.cloned() else { return Router::new() };
    let gateway = Gateway::new(services, handle);
    let gateway = if shared.write { gateway } else { gateway.read_only() };
    let identity = identity::Identity::new(handle, shared.installation.clone());
    let console = Console { shared, identity, handle: handle.clone(), gateway, doctor: doctor.clone() };
    Router::new().fallback(serve).with_state(Arc::new(console))
}

async fn serve(State(console): State<Arc<Console>>, mut request: Request) -> Response<Body> {
    if let Some(name) = request.extensions_mut().remove::<ConnInfo>().and_then(|conn| conn.common_name) {
        request.extensions_mut().insert(GatewayName(name));
    }
    merge_leading_slashes(request.uri_mut());
    let has_token_header = token::move_to_authorization(request.headers_mut());
    // A page can't turn to another member.
    request.headers_mut().insert(ACCEPTS_LEARNER_HEADER.clone(), HeaderValue::from_static("true"));
    let mut response = console.route(request).await;
    if has_token_header {
        token::avoid_challenge(&mut response);
    }
    guard::mark(response.headers_mut());
    response
}

/// nginx sends `//` for `location /etcd` with `proxy_pass http://host/`.
fn merge_leading_slashes(uri: &mut Uri) {
    let Some(rest) = uri.path_and_query().and_then(|target| target.as_str().strip_prefix("//")) else { return };
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = format!("/{}", rest.trim_start_matches('/')).parse().ok();
    if let Ok(merged) = Uri::from_parts(parts) {
        *uri = merged;
    }
}

impl Console {
    async fn route(&self, request: Request) -> Response<Body> {
        if let Some(refusal) = self.shared.hosts.refuse(&request) {
            self.log_refusal(&request, "the console does not serve this host name").await;
            return refusal;
        }
        let path = request.uri().path();
        let is_api = path.starts_with("/api/");
        if !is_api && !path.starts_with("/v3/") {
            return self.shared.files.serve(&request);
        }
        let remote = web::peer_of(request.extensions()).remote;
        // These endpoints read the member's state without a call that would wait.
        if is_api && let Err(refusal) = access::required::authentication_on(&self.handle, remote).await {
            return self.gateway.error(&member::failure::status(refusal));
        }
        let response = if path == snapshot::PATH && request.method() == Method::GET {
            snapshot::download(self, request).await
        } else if let Some(refusal) = guard::refuse_call(&request, &self.shared.hosts) {
            self.log_refusal(&request, "the request does not come from the console's own page").await;
            Ok(refusal)
        } else if !self.identity.is_for_this_cluster(request.headers()) {
            self.log_refusal(&request, "the request is meant for another cluster").await;
            Err(Status::failed_precondition(identity::OTHER_CLUSTER))
        } else if is_api {
            self.api(request).await.map(|json| with_type(StatusCode::OK, "application/json", json.to_string()))
        } else {
            Ok(self.gateway.serve(request).await)
        };
        response.unwrap_or_else(|status| self.gateway.error(&status))
    }

    fn log_refusal(&self, request: &Request, why: &str) -> impl Future<Output = ()> + use<> {
        let method = match request.uri().path() {
            "/api/overview" => Some(GrpcMethod::Diagnose),
            "/api/children" | "/api/history" | "/api/deleted" => Some(GrpcMethod::Range),
            "/api/locks" => Some(GrpcMethod::LeaseLeases),
            "/api/move-leader" => Some(GrpcMethod::MoveLeader),
            "/api/defragment" => Some(GrpcMethod::Defragment),
            snapshot::PATH => Some(GrpcMethod::Snapshot),
            _ => None,
        };
        self.gateway.log_refusal(request, method, why)
    }

    /// Logs the result of a call that has not passed this member's services.
    async fn logged<T>(
        &self,
        caller: &Caller,
        (method, request): (GrpcMethod, &impl Message),
        result: Result<T, Status>,
    ) -> Result<T, Status> {
        let error = result.as_ref().err().cloned();
        self.gateway.log((method, &request.encode_to_vec()), &caller.headers, &caller.sender, error.as_ref()).await;
        result
    }

    async fn api(&self, request: Request) -> Result<Value, Status> {
        let caller = Caller::of(&request);
        let (parts, body) = request.into_parts();
        match parts.uri.path() {
            "/api/session" => session::serve(self, &caller).await,
            "/api/overview" => {
                self.logged(&caller, (GrpcMethod::Diagnose, &()), overview::serve(self, &caller).await).await
            }
            "/api/children" => keys::children(self, &caller, self.parse(&caller, body).await?).await,
            "/api/history" => keys::history(self, &caller, self.parse(&caller, body).await?).await,
            "/api/deleted" => keys::deleted(self, &caller, self.parse(&caller, body).await?).await,
            "/api/locks" => locks::names(self, &caller, self.parse(&caller, body).await?).await,
            "/api/check-yaml" => yaml::check(self, &caller, self.parse(&caller, body).await?).await,
            "/api/indent-yaml" => yaml::indent(self, &caller, self.parse(&caller, body).await?).await,
            "/api/read-file" => keyfile::read(self, &caller, self.parse(&caller, body).await?).await,
            "/api/check-import" => keyfile::check(self, &caller, self.parse(&caller, body).await?).await,
            "/api/has-password" => session::has_password(self, &caller, self.parse(&caller, body).await?).await,
            "/api/write-yaml" => keyfile::write(self, &caller, self.parse(&caller, body).await?).await,
            "/api/common-flags" => session::common_flags(self, &caller).await,
            "/api/move-leader" => maintenance::move_leader(self, &caller, self.parse(&caller, body).await?).await,
            "/api/defragment" => maintenance::defragment(self, &caller, self.parse(&caller, body).await?).await,
            snapshot::PATH => snapshot::issue_ticket(self, &caller).await,
            _ => Err(Status::not_found("Not Found")),
        }
    }

    /// Reads a JSON object. An empty body stands for an empty object.
    async fn parse<T: DeserializeOwned>(&self, caller: &Caller, body: Body) -> Result<T, Status> {
        let text = self.gateway.read_object(body, &caller.sender.peer).await?;
        let text = text.as_deref().unwrap_or(b"{}");
        serde_json::from_slice(text).map_err(|error| Status::invalid_argument(format!("invalid request: {error}")))
    }

    /// Starts a call of this member as if the caller had sent it, so that permissions, limits and logs apply.
    async fn open(&self, caller: &Caller, method: GrpcMethod, request: &impl Message) -> Result<Responses, Status> {
        self.gateway.invoke(method.path(), &caller.headers, caller.sender.clone(), &request.encode_to_vec()).await
    }

    /// Like [`Console::open`], for a unary call.
    async fn call<T: Message + Default>(
        &self,
        caller: &Caller,
        method: GrpcMethod,
        request: &impl Message,
    ) -> Result<T, Status> {
        let response = self.open(caller, method, request).await?.only().await?;
        T::decode(response).map_err(|error| Status::internal(error.to_string()))
    }
}

impl Caller {
    fn of(request: &Request) -> Caller {
        let kept = |name: HeaderName| Some((name.clone(), request.headers().get(name)?.clone()));
        let headers = [header::AUTHORIZATION, ACCEPTS_LEARNER_HEADER.clone()].into_iter().filter_map(kept).collect();
        Caller { headers, sender: Sender::of(request.extensions()) }
    }

    fn credentials(&self) -> Credentials {
        Credentials::shown(&self.headers, &Extensions::new())
    }
}

/// Bytes as the gateway writes them.
fn base64(bytes: &[u8]) -> String {
    base64::Engine::encode(&base64::engine::general_purpose::STANDARD, bytes)
}
