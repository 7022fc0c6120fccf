//! A client of one member, which connects when needed and limits the time of each call.

use super::session::Session;
use client::rpc::etcdserverpb::cluster_client::ClusterClient;
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use hyper_util::rt::TokioIo;
use proto::etcdserverpb::*;
use std::time::Duration;
use tokio::net::TcpStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

const CONNECT: Duration = Duration::from_secs(1);

/// The connection with the user's token.
type Caller = InterceptedService<Channel, Session>;

/// A client of one member.
#[derive(Clone, Debug)]
pub struct MemberClient {
    channel: Channel,
    limit: Duration,
    session: Session,
}

impl MemberClient {
    /// Creates a client whose calls end after `limit`.
    pub fn new(url: &str, limit: Duration) -> Result<MemberClient, crate::BoxError> {
        let endpoint = Endpoint::from_shared(url.to_owned())?.connect_timeout(CONNECT).tcp_nodelay(true);
        Ok(MemberClient { channel: endpoint.connect_lazy(), limit, session: Session::default() })
    }

    /// Like [`MemberClient::new`], for a URL with `https`.
    pub fn with_tls(url: &str, limit: Duration, connector: &tls::Connector) -> Result<MemberClient, crate::BoxError> {
        let address = url.strip_prefix("https://").ok_or("the URL has no TLS")?.to_owned();
        let connector = connector.clone();
        let sockets = tower::service_fn(move |_: http::Uri| {
            let (address, connector) = (address.clone(), connector.clone());
            async move {
                let socket = TcpStream::connect(&address).await?;
                socket.set_nodelay(true)?;
                Ok::<_, std::io::Error>(TokioIo::new(connector.connect(&address, socket).await?))
            }
        });
        let endpoint = Endpoint::from_shared(url.to_owned())?.connect_timeout(CONNECT);
        Ok(MemberClient { channel: endpoint.connect_with_connector_lazy(sockets), limit, session: Session::default() })
    }

    /// The same connection with another time limit.
    pub fn limited(&self, limit: Duration) -> MemberClient {
        MemberClient { limit, ..self.clone() }
    }

    /// The same connection for a user.
    pub fn of(self, session: &Session) -> MemberClient {
        MemberClient { session: session.clone(), ..self }
    }

    /// The connection without a token.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    fn caller(&self) -> Caller {
        InterceptedService::new(self.channel(), self.session.clone())
    }

    /// Checks that the member accepts the user's token. A watch would not report an invalid one until it ends.
    pub async fn greet(&self) -> Result<(), Status> {
        if self.session.is_user() { self.get("probe", true).await.map(|_| ()) } else { Ok(()) }
    }

    pub fn watch(&self) -> WatchClient<Caller> {
        WatchClient::new(self.caller()).max_decoding_message_size(usize::MAX)
    }

    /// Makes a call, and repeats it if the user had to log in again.
    async fn within<Q: Clone, T, F>(&self, request: Q, call: impl Fn(Caller, Q) -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let answer = async {
            let first = call(self.caller(), request.clone()).await;
            let Err(status) = &first else {
                self.session.accepted();
                return first;
            };
            match self.session.renewed(self.channel(), status).await {
                true => call(self.caller(), request).await.inspect(|_| self.session.accepted()),
                false => first,
            }
        };
        match tokio::time::timeout(self.limit, answer).await {
            Ok(answer) => answer.map(Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded("no response in time")),
        }
    }

    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let call = |caller, request| async move {
            KvClient::new(caller).max_decoding_message_size(usize::MAX).range(request).await
        };
        self.within(request, call).await
    }

    /// Reads one key. `serializable` allows a stale value.
    pub async fn get(&self, key: &str, serializable: bool) -> Result<RangeResponse, Status> {
        self.range(RangeRequest { key: key.to_owned().into(), serializable, ..Default::default() }).await
    }

    /// Reads all keys at the latest revision.
    pub async fn all(&self) -> Result<RangeResponse, Status> {
        self.range(RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() }).await
    }

    pub async fn put(&self, key: &str, value: impl Into<bytes::Bytes>) -> Result<PutResponse, Status> {
        self.put_with(PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() }).await
    }

    pub async fn put_with(&self, request: PutRequest) -> Result<PutResponse, Status> {
        self.within(request, |caller, request| async move { KvClient::new(caller).put(request).await }).await
    }

    pub async fn delete(&self, key: &str) -> Result<DeleteRangeResponse, Status> {
        let request = DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() };
        self.within(request, |caller, request| async move { KvClient::new(caller).delete_range(request).await }).await
    }

    pub async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Status> {
        self.within(request, |caller, request| async move { KvClient::new(caller).txn(request).await }).await
    }

    pub async fn compact(&self, revision: i64) -> Result<CompactionResponse, Status> {
        let request = CompactionRequest { revision, physical: true };
        self.within(request, |caller, request| async move { KvClient::new(caller).compact(request).await }).await
    }

    pub async fn status(&self) -> Result<StatusResponse, Status> {
        let request = StatusRequest {};
        self.within(request, |caller, request| async move { MaintenanceClient::new(caller).status(request).await })
            .await
    }

    pub async fn hash_kv(&self, revision: i64) -> Result<HashKvResponse, Status> {
        let request = HashKvRequest { revision };
        self.within(request, |caller, request| async move { MaintenanceClient::new(caller).hash_kv(request).await })
            .await
    }

    pub async fn move_leader(&self, target: u64) -> Result<MoveLeaderResponse, Status> {
        let request = MoveLeaderRequest { target_id: target };
        self.within(request, |caller, request| async move { MaintenanceClient::new(caller).move_leader(request).await })
            .await
    }

    pub async fn grant(&self, ttl: i64) -> Result<LeaseGrantResponse, Status> {
        let request = LeaseGrantRequest { ttl, id: 0 };
        self.within(request, |caller, request| async move { LeaseClient::new(caller).lease_grant(request).await }).await
    }

    /// Renews a lease once. Returns the TTL, which is 0 if the lease does not exist.
    pub async fn keep_alive(&self, id: i64) -> Result<i64, Status> {
        let renewal = |caller, request| async move {
            let mut answers =
                LeaseClient::new(caller).lease_keep_alive(tokio_stream::once(request)).await?.into_inner();
            let answer = answers.message().await?.ok_or_else(|| Status::unavailable("no answer"))?;
            Ok(Response::new(answer.ttl))
        };
        self.within(LeaseKeepAliveRequest { id }, renewal).await
    }

    pub async fn members(&self) -> Result<MemberListResponse, Status> {
        let request = MemberListRequest { linearizable: false };
        self.within(request, |caller, request| async move { ClusterClient::new(caller).member_list(request).await })
            .await
    }

    pub async fn member_add(&self, peer_url: &str, learner: bool) -> Result<MemberAddResponse, Status> {
        let request = MemberAddRequest { peer_urls: vec![peer_url.to_owned()], is_learner: learner };
        self.within(request, |caller, request| async move { ClusterClient::new(caller).member_add(request).await })
            .await
    }

    pub async fn member_promote(&self, id: u64) -> Result<MemberPromoteResponse, Status> {
        let request = MemberPromoteRequest { id };
        self.within(request, |caller, request| async move { ClusterClient::new(caller).member_promote(request).await })
            .await
    }

    pub async fn member_update(&self, id: u64, peer_urls: &[String]) -> Result<MemberUpdateResponse, Status> {
        let request = MemberUpdateRequest { id, peer_urls: peer_urls.to_vec() };
        self.within(request, |caller, request| async move { ClusterClient::new(caller).member_update(request).await })
            .await
    }

    pub async fn member_remove(&self, id: u64) -> Result<MemberRemoveResponse, Status> {
        let request = MemberRemoveRequest { id };
        self.within(request, |caller, request| async move { ClusterClient::new(caller).member_remove(request).await })
            .await
    }
}
