//! Calls to one member. A call that fails in any way returns `None`, and is not repeated, since members are expected to be
//! down, frozen or without a majority.
//!
//! The calls use gRPC, where root's certificate is a login. The JSON gateway would need a token, which only a member with a
//! majority can give.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use client::{Method, methods, streams};
use hyper_util::rt::TokioIo;
use operator::{Member, MemberState};
use prost::Message;
use proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest, AuthUserAddRequest, AuthUserGrantRoleRequest,
    HashKvRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, RangeRequest, ResponseHeader,
    StatusRequest, StatusResponse,
};
use proto::keys::prefix_end;
use serde_json::Value;
use testkit::production::{ClientFiles, Production};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use crate::BoxError;
use crate::network::{PEER_PORT, host_name, machine_in};

/// The name of the user, and of its role.
const ROOT: &str = "root";

/// The test's side of mutual TLS.
#[derive(Clone)]
pub struct Connectors {
    grpc: tls::Connector,
    pages: tls::Connector,
    peer_pages: tls::Connector,
}

/// It connects at the first call, and again at the next call after a failure.
pub struct Connection {
    address: SocketAddr,
    timeout: Duration,
    tls: Option<Connectors>,
    channel: Channel,
    /// It runs only during calls, and closes all sockets when it is dropped.
    runtime: Runtime,
}

impl Connectors {
    pub fn new(production: &Production) -> Result<Connectors, BoxError> {
        let settings =
            |ClientFiles { ca, cert, key }| tls::Settings { trusted_ca: ca, cert, key, ..tls::Settings::default() };
        let root = settings(production.client_files());
        // A peer certificate has only a host name, and the test doesn't know which name the server at an address has.
        let peer = tls::Settings { skip_verify: true, ..settings(production.peer_files(&host_name(1))) };
        Ok(Connectors {
            grpc: client::connector(&root)?,
            pages: tls::Connector::new(&root, &[])?,
            peer_pages: tls::Connector::new(&peer, &[])?,
        })
    }
}

pub fn put_request(key: &str, value: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..PutRequest::default() }
}

impl Connection {
    /// `timeout` applies to each call.
    pub fn new(address: SocketAddr, timeout: Duration, tls: Option<Connectors>) -> Connection {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
        let channel = runtime.block_on(async { channel(address, timeout, tls.as_ref()) });
        Connection { address, timeout, tls, channel, runtime }
    }

    pub fn call<Q, R>(&self, method: &Method<Q, R>, request: Q) -> Option<R>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        self.exchange(method.path, request)
    }

    pub fn put(&self, key: &str, value: &str) -> Option<ResponseHeader> {
        self.call(&methods::PUT, put_request(key, value))?.header
    }

    /// The header of a linearizable read.
    pub fn read_header(&self) -> Option<ResponseHeader> {
        self.call(&methods::RANGE, RangeRequest { key: "none".into(), ..RangeRequest::default() })?.header
    }

    pub fn can_read(&self) -> bool {
        self.read_header().is_some()
    }

    /// The keys and values in a folder such as `a/`, without that prefix, by a linearizable read.
    pub fn read_folder(&self, folder: &str) -> Option<BTreeMap<String, String>> {
        self.range(folder, RangeRequest::default())
    }

    pub fn renew(&self, lease: i64) -> Option<LeaseKeepAliveResponse> {
        self.exchange(streams::LEASE_KEEP_ALIVE, LeaseKeepAliveRequest { id: lease })
    }

    pub fn status(&self) -> Option<StatusResponse> {
        self.call(&methods::STATUS, StatusRequest {})
    }

    /// Does for etcd what Quorate does by itself with `--enable-auth`. Returns whether authentication is on afterwards.
    pub fn enable_auth(&self, password: &str) -> bool {
        let is_enabled = || Some(self.call(&methods::AUTH_STATUS, AuthStatusRequest {})?.enabled);
        if is_enabled() == Some(false) {
            // A step fails if an earlier attempt has done it, so only the final state counts.
            let user = AuthUserAddRequest { name: ROOT.into(), password: password.into(), ..Default::default() };
            self.call(&methods::USER_ADD, user);
            self.call(&methods::ROLE_ADD, AuthRoleAddRequest { name: ROOT.into() });
            self.call(&methods::USER_GRANT_ROLE, AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() });
            self.call(&methods::AUTH_ENABLE, AuthEnableRequest {});
        }
        is_enabled() == Some(true)
    }

    /// The body of `/readyz`, also if the member is not ready.
    pub fn readiness(&self) -> Option<String> {
        Some(self.readyz(self.timeout)?.1)
    }

    /// The members as this one has applied them. They come from its peer URL, where a learner tells them too.
    pub fn members(&self) -> Option<BTreeMap<u64, Member>> {
        let address = SocketAddr::new(self.address.ip(), PEER_PORT);
        let (_, body) = self.page(address, "/members", self.tls.as_ref().map(|tls| &tls.peer_pages), self.timeout)?;
        let member = |member: &Value| {
            let host = machine_in(member["peerURLs"][0].as_str()?)?;
            Some((member["id"].as_u64()?, Member { host, is_learner: member["isLearner"] == true }))
        };
        serde_json::from_str::<Vec<Value>>(&body).ok()?.iter().map(member).collect()
    }

    pub fn state(&self) -> Option<MemberState> {
        let status = self.status()?;
        let header = status.header?;
        let members = self.members()?;
        let hash = self.call(&methods::HASH_KV, HashKvRequest::default());
        let serializable = RangeRequest { serializable: true, ..RangeRequest::default() };
        let settings = self.range("/quorate/cluster/", serializable)?;
        let later = self.status()?;
        let has_same_revision = later.header?.revision == header.revision;
        Some(MemberState {
            cluster: header.cluster_id,
            id: header.member_id,
            // Without a majority the answer takes seconds, during which no other member would be looked at.
            is_ready: self.readyz(self.timeout / 2).is_some_and(|(is_ready, _)| is_ready),
            applied_index: status.raft_applied_index,
            is_consistent: has_same_revision && later.raft_applied_index == status.raft_applied_index,
            members,
            revision: header.revision,
            hash: hash.map(|hash| (hash.compact_revision, hash.hash.into())),
            size: settings.get("size").and_then(|size| size.parse().ok()),
            is_paused: settings.get("paused").is_some_and(|paused| paused == "true"),
        })
    }

    fn range(&self, folder: &str, request: RangeRequest) -> Option<BTreeMap<String, String>> {
        let request =
            RangeRequest { key: folder.to_owned().into(), range_end: prefix_end(folder.as_bytes()), ..request };
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok();
        let pairs = self.call(&methods::RANGE, request)?.kvs;
        pairs.iter().map(|pair| Some((text(pair.key.strip_prefix(folder.as_bytes())?)?, text(&pair.value)?))).collect()
    }

    /// One request and one response. That suits a stream too, if the server ends it after the client.
    fn exchange<Q, R>(&self, path: &'static str, request: Q) -> Option<R>
    where
        Q: Message + 'static,
        R: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        self.within(self.timeout, async {
            grpc.ready().await.ok()?;
            let (request, path) = (tonic::Request::new(request), PathAndQuery::from_static(path));
            Some(grpc.unary(request, path, ProstCodec::default()).await.ok()?.into_inner())
        })
    }

    fn readyz(&self, timeout: Duration) -> Option<(bool, String)> {
        self.page(self.address, "/readyz", self.tls.as_ref().map(|tls| &tls.pages), timeout)
    }

    /// Whether the status is a success, and the body.
    fn page(
        &self,
        address: SocketAddr,
        path: &str,
        tls: Option<&tls::Connector>,
        timeout: Duration,
    ) -> Option<(bool, String)> {
        let page = self.within(timeout, async { client::http1::page(&address.to_string(), path, tls).await.ok() })?;
        Some((page.status().is_success(), String::from_utf8_lossy(page.body()).into_owned()))
    }

    fn within<T>(&self, timeout: Duration, work: impl Future<Output = Option<T>>) -> Option<T> {
        self.runtime.block_on(async { tokio::time::timeout(timeout, work).await.ok()? })
    }
}

/// The channel belongs to the runtime in which this is called.
fn channel(address: SocketAddr, timeout: Duration, tls: Option<&Connectors>) -> Channel {
    let scheme = if tls.is_some() { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{address}")).expect("an address makes a valid URL");
    let endpoint = endpoint.connect_timeout(timeout);
    let Some(connector) = tls.map(|tls| tls.grpc.clone()) else { return endpoint.connect_lazy() };
    endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        let connector = connector.clone();
        async move {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            Ok::<_, std::io::Error>(TokioIo::new(connector.connect(&address.to_string(), socket).await?))
        }
    }))
}
