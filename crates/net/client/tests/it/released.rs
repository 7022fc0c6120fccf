//! Every public item that a release of this crate had, with its signature, fields, variants and traits. If a line does
//! not compile, a change breaks programs that use a release: keep the item, and mark it as deprecated if need be.
//!
//! `tests/compatibility/released/client_api.py` adds the lines of a new release. Not to be edited.

#![allow(dead_code, deprecated, clippy::all, reason = "generated code that is only compiled")]

const _: fn(&client::Client) = |x| match x {
    client::Client { .. } => {}
};
const _: () = {
    async fn f(a0: &client::Client) -> Result<(), client::Error> {
        <client::Client>::login(a0).await
    }
};
const _: () = {
    fn f(a0: client::Config) -> Result<client::Client, client::Error> {
        <client::Client>::new(a0)
    }
};
const _: () = {
    fn f(a0: &client::Client, a1: Option<tokio::time::Instant>) -> client::Client {
        <client::Client>::until(a0, a1)
    }
};
const _: () = {
    fn f(a0: &client::Client, a1: &'static str, a2: &'static str) -> client::Client {
        <client::Client>::with_metadata(a0, a1, a2)
    }
};
const _: () = {
    fn f<'s>(a0: &'s client::Client) -> &'s [String] {
        <client::Client>::endpoints(a0)
    }
};
const _: () = {
    fn f<'s>(a0: &'s client::Client) -> &'s client::Config {
        <client::Client>::config(a0)
    }
};
const _: () = {
    async fn f(a0: &client::Client) -> client::Connection {
        <client::Client>::connection(a0).await
    }
};
const _: () = {
    fn f(a0: &client::Client, a1: &client::Connection, a2: &tonic::Status) -> (client::Failure, client::Error) {
        <client::Client>::judge(a0, a1, a2)
    }
};
const _: () = {
    fn f(a0: &client::Client) -> Option<String> {
        <client::Client>::last_failure(a0)
    }
};
const _: () = {
    async fn f<Q, A>(a0: &client::Client, a1: &client::Method<Q, A>, a2: Q) -> Result<A, client::Error>
    where
        Q: prost::Message + Clone + 'static,
        A: prost::Message + Default + 'static,
    {
        <client::Client>::call(a0, a1, a2).await
    }
};
const _: () = {
    async fn f<Q, A>(
        a0: &client::Client,
        a1: &'static str,
        a2: impl tokio_stream::Stream<Item = Q> + Send + 'static,
    ) -> Result<tonic::Streaming<A>, client::Error>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        <client::Client>::open(a0, a1, a2).await
    }
};
const _: () = {
    async fn f<Q, A>(a0: &client::Client, a1: &'static str, a2: Q) -> Result<tonic::Streaming<A>, client::Error>
    where
        Q: prost::Message + Send + Sync + 'static,
        A: prost::Message + Default + Send + Sync + 'static,
    {
        <client::Client>::open_answers(a0, a1, a2).await
    }
};
const _: () = {
    async fn f<T>(a0: &client::Client, a1: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, client::Error> {
        <client::Client>::within(a0, a1).await
    }
};
const _: () = {
    fn f(a0: &client::Client, a1: i64) -> client::KeepAlive {
        <client::Client>::keep_alive(a0, a1)
    }
};
const _: () = {
    fn f(a0: &client::Client, a1: proto::etcdserverpb::WatchCreateRequest) -> client::Watch {
        <client::Client>::watch(a0, a1)
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin>() {}
    has::<client::Client>()
};
const _: fn(client::Code) -> tonic::Code = |x| x;
const _: fn(&client::Config) = |x| match x {
    client::Config {
        endpoints: a0,
        tls: a1,
        dial_timeout: a2,
        keepalive_time: a3,
        keepalive_timeout: a4,
        keepalive_while_idle: a5,
        max_send_bytes: a6,
        max_recv_bytes: a7,
        credentials: a8,
        token: a9,
        observer: a10,
    } => {
        let _: &Vec<String> = a0;
        let _: &Option<tls::Connector> = a1;
        let _: &std::time::Duration = a2;
        let _: &std::time::Duration = a3;
        let _: &std::time::Duration = a4;
        let _: &bool = a5;
        let _: &usize = a6;
        let _: &usize = a7;
        let _: &Option<client::Credentials> = a8;
        let _: &Option<String> = a9;
        let _: &Option<client::Observer> = a10;
    }
};
const _: fn() = || {
    fn has<T: Clone + Default + Send + Sync + Unpin>() {}
    has::<client::Config>()
};
const _: fn(&client::Connection) = |x| match x {
    client::Connection { channel: a0, .. } => {
        let _: &tonic::transport::channel::Channel = a0;
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin>() {}
    has::<client::Connection>()
};
const _: fn(&client::Credentials) = |x| match x {
    client::Credentials { user: a0, password: a1 } => {
        let _: &String = a0;
        let _: &String = a1;
    }
};
const _: fn() = || {
    fn has<T: Clone + Eq + PartialEq + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::Credentials>()
};
const _: fn(&client::Error) = |x| match x {
    client::Error::Status { code: a0, text: a1 } => {
        let _: &tonic::Code = a0;
        let _: &String = a1;
    }
    client::Error::DeadlineExceeded { cause: a0 } => {
        let _: &Option<String> = a0;
    }
    client::Error::NoEndpoints => {}
    client::Error::BadEndpoint { 0: a0 } => {
        let _: &String = a0;
    }
    client::Error::BadToken => {}
    client::Error::WatchCanceled { reason: a0 } => {
        let _: &String = a0;
    }
    client::Error::SessionExpired => {}
    client::Error::ElectionLost => {}
};
const _: () = {
    fn f(a0: &client::Error) -> tonic::Code {
        <client::Error>::code(a0)
    }
};
const _: () = {
    fn f(a0: &client::Error) -> Option<proto::errors::ClientError> {
        <client::Error>::known(a0)
    }
};
const _: () = {
    fn f(a0: &client::Error) -> String {
        <client::Error>::rpc_text(a0)
    }
};
const _: fn() = || {
    fn has<
        T: Clone + Eq + PartialEq + Send + Sync + Unpin + std::error::Error + std::fmt::Debug + std::fmt::Display,
    >() {
    }
    has::<client::Error>()
};
const _: fn(&client::Failure) = |x| match x {
    client::Failure::Refused => {}
    client::Failure::NotSent => {}
    client::Failure::Broken => {}
};
const _: fn() = || {
    fn has<T: Clone + Eq + PartialEq + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::Failure>()
};
const _: fn(&client::KeepAlive) = |x| match x {
    client::KeepAlive { .. } => {}
};
const _: () = {
    async fn f(
        a0: &mut client::KeepAlive,
    ) -> Result<Option<proto::etcdserverpb::LeaseKeepAliveResponse>, client::Error> {
        <client::KeepAlive>::next(a0).await
    }
};
const _: fn() = || {
    fn has<T: Send + Sync + Unpin>() {}
    has::<client::KeepAlive>()
};
const _: usize = client::MAX_RECV_BYTES;
const _: usize = client::MAX_SEND_BYTES;
const _: fn(&client::Method<(), ()>) = |x| match x {
    client::Method { path: a0, read: a1, .. } => {
        let _: &&'static str = a0;
        let _: &bool = a1;
    }
};
const _: fn() = || {
    fn has<T: Send + Sync + Unpin>() {}
    has::<client::Method<(), ()>>()
};
const _: fn(client::Observer) -> std::sync::Arc<dyn Fn(&client::Refusal<'_>) + Send + Sync> = |x| x;
const _: fn(&client::RawCodec) = |x| match x {
    client::RawCodec => {}
};
const _: fn() = || {
    fn has<
        T: Clone
            + Copy
            + Default
            + Send
            + Sync
            + Unpin
            + std::fmt::Debug
            + tonic::codec::Codec<
                Encode = bytes::Bytes,
                Decode = bytes::Bytes,
                Encoder = client::RawCodec,
                Decoder = client::RawCodec,
            > + tonic::codec::Decoder<Item = bytes::Bytes, Error = tonic::Status>
            + tonic::codec::Encoder<Item = bytes::Bytes, Error = tonic::Status>,
    >() {
    }
    has::<client::RawCodec>()
};
const _: fn(&client::Refusal<'static>) = |x| match x {
    client::Refusal { method: a0, endpoint: a1, attempt: a2, code: a3, text: a4 } => {
        let _: &&'static str = a0;
        let _: &&'static str = a1;
        let _: &u32 = a2;
        let _: &tonic::Code = a3;
        let _: &String = a4;
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::Refusal<'static>>()
};
const _: fn(&client::Watch) = |x| match x {
    client::Watch { .. } => {}
};
const _: () = {
    async fn f(a0: &mut client::Watch) -> Option<Result<proto::etcdserverpb::WatchResponse, client::Error>> {
        <client::Watch>::next(a0).await
    }
};
const _: () = {
    async fn f(a0: &client::Watch) -> () {
        <client::Watch>::request_progress(a0).await
    }
};
const _: fn() = || {
    fn has<T: Send + Sync + Unpin>() {}
    has::<client::Watch>()
};
const _: () = {
    fn f(a0: tonic::Code) -> String {
        client::code_name(a0)
    }
};
const _: fn(&client::concurrency::Election<'static>) = |x| match x {
    client::concurrency::Election { .. } => {}
};
const _: () = {
    fn f<'a>(a0: &'a client::concurrency::Session, a1: &str) -> client::concurrency::Election<'a> {
        <client::concurrency::Election<'a>>::new(a0, a1)
    }
};
const _: () = {
    fn f<'s, 'a>(a0: &'s client::concurrency::Election<'a>) -> &'s bytes::Bytes {
        <client::concurrency::Election<'a>>::key(a0)
    }
};
const _: () = {
    async fn f<'a>(a0: &mut client::concurrency::Election<'a>, a1: bytes::Bytes) -> Result<(), client::Error> {
        <client::concurrency::Election<'a>>::campaign(a0, a1).await
    }
};
const _: () = {
    async fn f<'a>(a0: &mut client::concurrency::Election<'a>, a1: bytes::Bytes) -> Result<(), client::Error> {
        <client::concurrency::Election<'a>>::proclaim(a0, a1).await
    }
};
const _: () = {
    async fn f<'a>(a0: &mut client::concurrency::Election<'a>) -> Result<(), client::Error> {
        <client::concurrency::Election<'a>>::resign(a0).await
    }
};
const _: fn() = || {
    fn has<T: Send + Sync + Unpin>() {}
    has::<client::concurrency::Election<'static>>()
};
const _: fn(&client::concurrency::Mutex<'static>) = |x| match x {
    client::concurrency::Mutex { .. } => {}
};
const _: () = {
    fn f<'a>(a0: &'a client::concurrency::Session, a1: &str) -> client::concurrency::Mutex<'a> {
        <client::concurrency::Mutex<'a>>::new(a0, a1)
    }
};
const _: () = {
    fn f<'s, 'a>(a0: &'s client::concurrency::Mutex<'a>) -> &'s bytes::Bytes {
        <client::concurrency::Mutex<'a>>::key(a0)
    }
};
const _: () = {
    fn f<'s, 'a>(a0: &'s client::concurrency::Mutex<'a>) -> Option<&'s proto::etcdserverpb::ResponseHeader> {
        <client::concurrency::Mutex<'a>>::header(a0)
    }
};
const _: () = {
    async fn f<'a>(a0: &mut client::concurrency::Mutex<'a>) -> Result<(), client::Error> {
        <client::concurrency::Mutex<'a>>::lock(a0).await
    }
};
const _: () = {
    async fn f<'a>(a0: &mut client::concurrency::Mutex<'a>) -> Result<(), client::Error> {
        <client::concurrency::Mutex<'a>>::unlock(a0).await
    }
};
const _: fn() = || {
    fn has<T: Send + Sync + Unpin>() {}
    has::<client::concurrency::Mutex<'static>>()
};
const _: fn(&client::concurrency::Observer) = |x| match x {
    client::concurrency::Observer { .. } => {}
};
const _: () = {
    fn f(a0: &client::Client, a1: &str) -> client::concurrency::Observer {
        <client::concurrency::Observer>::new(a0, a1)
    }
};
const _: () = {
    async fn f(a0: &mut client::concurrency::Observer) -> Result<proto::etcdserverpb::RangeResponse, client::Error> {
        <client::concurrency::Observer>::next(a0).await
    }
};
const _: fn() = || {
    fn has<T: Send + Sync + Unpin>() {}
    has::<client::concurrency::Observer>()
};
const _: fn(&client::concurrency::Session) = |x| match x {
    client::concurrency::Session { .. } => {}
};
const _: () = {
    async fn f(a0: &client::Client, a1: i64) -> Result<client::concurrency::Session, client::Error> {
        <client::concurrency::Session>::open(a0, a1).await
    }
};
const _: () = {
    fn f(a0: &client::concurrency::Session) -> i64 {
        <client::concurrency::Session>::lease(a0)
    }
};
const _: () = {
    async fn f(a0: &client::concurrency::Session) -> () {
        <client::concurrency::Session>::lost(a0).await
    }
};
const _: () = {
    async fn f(a0: client::concurrency::Session) -> Result<(), client::Error> {
        <client::concurrency::Session>::close(a0).await
    }
};
const _: fn() = || {
    fn has<T: Send + Sync + Unpin>() {}
    has::<client::concurrency::Session>()
};
const _: () = {
    fn f(a0: &[u8]) -> bytes::Bytes {
        client::concurrency::prefix_end(a0)
    }
};
const _: () = {
    fn f(a0: &tls::Settings) -> Result<tls::Connector, tls::SetupError> {
        client::connector(a0)
    }
};
const _: () = {
    fn f(a0: &proto::etcdserverpb::WatchResponse) -> client::Error {
        client::end_reason(a0)
    }
};
const _: fn(&client::http1::Fault) = |x| match x {
    client::http1::Fault { text: a0, sent: a1, of_network: a2 } => {
        let _: &String = a0;
        let _: &bool = a1;
        let _: &bool = a2;
    }
};
const _: () = {
    fn f(a0: impl ToString) -> client::http1::Fault {
        <client::http1::Fault>::unsent(a0)
    }
};
const _: () = {
    fn f(a0: impl ToString) -> client::http1::Fault {
        <client::http1::Fault>::answered(a0)
    }
};
const _: fn() = || {
    fn has<T: Clone + Eq + PartialEq + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::http1::Fault>()
};
const _: () = {
    async fn f(a0: hyper::body::Incoming) -> Result<bytes::Bytes, client::http1::Fault> {
        client::http1::body(a0).await
    }
};
const _: () = {
    fn f(a0: &tls::Settings, a1: bool, a2: &[String]) -> Result<Option<tls::Connector>, tls::SetupError> {
        client::http1::connector(a0, a1, a2)
    }
};
const _: () = {
    async fn f(
        a0: &str,
        a1: &str,
        a2: Option<&tls::Connector>,
    ) -> Result<http::response::Response<bytes::Bytes>, client::http1::Fault> {
        client::http1::page(a0, a1, a2).await
    }
};
const _: () = {
    fn f(a0: &str, a1: bool) -> Result<gotext::Url, String> {
        client::http1::read_endpoint(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &gotext::Url,
        a1: Option<&tls::Connector>,
        a2: http::request::Request<http_body_util::Full<bytes::Bytes>>,
    ) -> Result<http::response::Response<hyper::body::Incoming>, client::http1::Fault> {
        client::http1::send(a0, a1, a2).await
    }
};
const _: () = {
    async fn f(a0: &client::Client, a1: i64) -> Result<proto::etcdserverpb::LeaseKeepAliveResponse, client::Error> {
        client::keep_alive_once(a0, a1).await
    }
};
const _: client::Method<proto::etcdserverpb::AlarmRequest, proto::etcdserverpb::AlarmResponse> = client::methods::ALARM;
const _: client::Method<proto::etcdserverpb::AuthenticateRequest, proto::etcdserverpb::AuthenticateResponse> =
    client::methods::AUTHENTICATE;
const _: client::Method<proto::etcdserverpb::AuthDisableRequest, proto::etcdserverpb::AuthDisableResponse> =
    client::methods::AUTH_DISABLE;
const _: client::Method<proto::etcdserverpb::AuthEnableRequest, proto::etcdserverpb::AuthEnableResponse> =
    client::methods::AUTH_ENABLE;
const _: client::Method<proto::etcdserverpb::AuthStatusRequest, proto::etcdserverpb::AuthStatusResponse> =
    client::methods::AUTH_STATUS;
const _: client::Method<proto::etcdserverpb::CompactionRequest, proto::etcdserverpb::CompactionResponse> =
    client::methods::COMPACT;
const _: client::Method<proto::etcdserverpb::DefragmentRequest, proto::etcdserverpb::DefragmentResponse> =
    client::methods::DEFRAGMENT;
const _: client::Method<proto::etcdserverpb::DeleteRangeRequest, proto::etcdserverpb::DeleteRangeResponse> =
    client::methods::DELETE_RANGE;
const _: client::Method<proto::etcdserverpb::DowngradeRequest, proto::etcdserverpb::DowngradeResponse> =
    client::methods::DOWNGRADE;
const _: client::Method<proto::etcdserverpb::HashRequest, proto::etcdserverpb::HashResponse> = client::methods::HASH;
const _: client::Method<proto::etcdserverpb::HashKvRequest, proto::etcdserverpb::HashKvResponse> =
    client::methods::HASH_KV;
const _: client::Method<proto::etcdserverpb::LeaseGrantRequest, proto::etcdserverpb::LeaseGrantResponse> =
    client::methods::LEASE_GRANT;
const _: client::Method<proto::etcdserverpb::LeaseLeasesRequest, proto::etcdserverpb::LeaseLeasesResponse> =
    client::methods::LEASE_LEASES;
const _: client::Method<proto::etcdserverpb::LeaseRevokeRequest, proto::etcdserverpb::LeaseRevokeResponse> =
    client::methods::LEASE_REVOKE;
const _: client::Method<proto::etcdserverpb::LeaseTimeToLiveRequest, proto::etcdserverpb::LeaseTimeToLiveResponse> =
    client::methods::LEASE_TIME_TO_LIVE;
const _: client::Method<proto::etcdserverpb::MemberAddRequest, proto::etcdserverpb::MemberAddResponse> =
    client::methods::MEMBER_ADD;
const _: client::Method<proto::etcdserverpb::MemberListRequest, proto::etcdserverpb::MemberListResponse> =
    client::methods::MEMBER_LIST;
const _: client::Method<proto::etcdserverpb::MemberPromoteRequest, proto::etcdserverpb::MemberPromoteResponse> =
    client::methods::MEMBER_PROMOTE;
const _: client::Method<proto::etcdserverpb::MemberRemoveRequest, proto::etcdserverpb::MemberRemoveResponse> =
    client::methods::MEMBER_REMOVE;
const _: client::Method<proto::etcdserverpb::MemberUpdateRequest, proto::etcdserverpb::MemberUpdateResponse> =
    client::methods::MEMBER_UPDATE;
const _: client::Method<proto::etcdserverpb::MoveLeaderRequest, proto::etcdserverpb::MoveLeaderResponse> =
    client::methods::MOVE_LEADER;
const _: client::Method<proto::etcdserverpb::PutRequest, proto::etcdserverpb::PutResponse> = client::methods::PUT;
const _: client::Method<proto::etcdserverpb::RangeRequest, proto::etcdserverpb::RangeResponse> = client::methods::RANGE;
const _: client::Method<proto::etcdserverpb::AuthRoleAddRequest, proto::etcdserverpb::AuthRoleAddResponse> =
    client::methods::ROLE_ADD;
const _: client::Method<proto::etcdserverpb::AuthRoleDeleteRequest, proto::etcdserverpb::AuthRoleDeleteResponse> =
    client::methods::ROLE_DELETE;
const _: client::Method<proto::etcdserverpb::AuthRoleGetRequest, proto::etcdserverpb::AuthRoleGetResponse> =
    client::methods::ROLE_GET;
const _: client::Method<
    proto::etcdserverpb::AuthRoleGrantPermissionRequest,
    proto::etcdserverpb::AuthRoleGrantPermissionResponse,
> = client::methods::ROLE_GRANT_PERMISSION;
const _: client::Method<proto::etcdserverpb::AuthRoleListRequest, proto::etcdserverpb::AuthRoleListResponse> =
    client::methods::ROLE_LIST;
const _: client::Method<
    proto::etcdserverpb::AuthRoleRevokePermissionRequest,
    proto::etcdserverpb::AuthRoleRevokePermissionResponse,
> = client::methods::ROLE_REVOKE_PERMISSION;
const _: client::Method<proto::etcdserverpb::StatusRequest, proto::etcdserverpb::StatusResponse> =
    client::methods::STATUS;
const _: client::Method<proto::etcdserverpb::TxnRequest, proto::etcdserverpb::TxnResponse> = client::methods::TXN;
const _: client::Method<proto::etcdserverpb::AuthUserAddRequest, proto::etcdserverpb::AuthUserAddResponse> =
    client::methods::USER_ADD;
const _: client::Method<
    proto::etcdserverpb::AuthUserChangePasswordRequest,
    proto::etcdserverpb::AuthUserChangePasswordResponse,
> = client::methods::USER_CHANGE_PASSWORD;
const _: client::Method<proto::etcdserverpb::AuthUserDeleteRequest, proto::etcdserverpb::AuthUserDeleteResponse> =
    client::methods::USER_DELETE;
const _: client::Method<proto::etcdserverpb::AuthUserGetRequest, proto::etcdserverpb::AuthUserGetResponse> =
    client::methods::USER_GET;
const _: client::Method<proto::etcdserverpb::AuthUserGrantRoleRequest, proto::etcdserverpb::AuthUserGrantRoleResponse> =
    client::methods::USER_GRANT_ROLE;
const _: client::Method<proto::etcdserverpb::AuthUserListRequest, proto::etcdserverpb::AuthUserListResponse> =
    client::methods::USER_LIST;
const _: client::Method<
    proto::etcdserverpb::AuthUserRevokeRoleRequest,
    proto::etcdserverpb::AuthUserRevokeRoleResponse,
> = client::methods::USER_REVOKE_ROLE;
const _: fn(&client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::etcdserverpb::auth_client::AuthClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::etcdserverpb::auth_client::AuthClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthEnableRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthEnableResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::auth_enable(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthDisableRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthDisableResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::auth_disable(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthStatusRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthStatusResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::auth_status(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthenticateRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthenticateResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::authenticate(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthUserAddRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthUserAddResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::user_add(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthUserGetRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthUserGetResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::user_get(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthUserListRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthUserListResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::user_list(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthUserDeleteRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthUserDeleteResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::user_delete(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthUserChangePasswordRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthUserChangePasswordResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::user_change_password(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthUserGrantRoleRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthUserGrantRoleResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::user_grant_role(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthUserRevokeRoleRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthUserRevokeRoleResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::user_revoke_role(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthRoleAddRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthRoleAddResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::role_add(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthRoleGetRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthRoleGetResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::role_get(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthRoleListRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthRoleListResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::role_list(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthRoleDeleteRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthRoleDeleteResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::role_delete(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthRoleGrantPermissionRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthRoleGrantPermissionResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::role_grant_permission(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AuthRoleRevokePermissionRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AuthRoleRevokePermissionResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>::role_revoke_permission(a0, a1)
            .await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::etcdserverpb::auth_client::AuthClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::etcdserverpb::cluster_client::ClusterClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::channel::Channel>>::connect(a0)
            .await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::etcdserverpb::cluster_client::ClusterClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::MemberAddRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::MemberAddResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::member_add(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::MemberRemoveRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::MemberRemoveResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::member_remove(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::MemberUpdateRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::MemberUpdateResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::member_update(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::MemberListRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::MemberListResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::member_list(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::MemberPromoteRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::MemberPromoteResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>::member_promote(a0, a1)
            .await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::etcdserverpb::cluster_client::ClusterClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::etcdserverpb::kv_client::KvClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(a0: tonic::transport::Channel) -> client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::etcdserverpb::kv_client::KvClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::max_decoding_message_size(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::max_encoding_message_size(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::RangeRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::RangeResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::range(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::RangeRequest>,
    ) -> Result<tonic::Response<tonic::Streaming<proto::etcdserverpb::RangeStreamResponse>>, tonic::Status> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::range_stream(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::PutRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::PutResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::put(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::DeleteRangeRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::DeleteRangeResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::delete_range(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::TxnRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::TxnResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::txn(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::CompactionRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::CompactionResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>::compact(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::etcdserverpb::kv_client::KvClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::etcdserverpb::lease_client::LeaseClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::etcdserverpb::lease_client::LeaseClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::LeaseGrantRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::LeaseGrantResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::lease_grant(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::LeaseRevokeRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::LeaseRevokeResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::lease_revoke(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: impl tonic::IntoStreamingRequest<Message = proto::etcdserverpb::LeaseKeepAliveRequest>,
    ) -> Result<tonic::Response<tonic::Streaming<proto::etcdserverpb::LeaseKeepAliveResponse>>, tonic::Status> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::lease_keep_alive(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::LeaseTimeToLiveRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::LeaseTimeToLiveResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::lease_time_to_live(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::LeaseLeasesRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::LeaseLeasesResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>::lease_leases(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::etcdserverpb::lease_client::LeaseClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>) = |x| match x
{
    client::rpc::etcdserverpb::maintenance_client::MaintenanceClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::channel::Channel>>::connect(
            a0,
        )
        .await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::with_origin(
            a0, a1,
        )
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::with_interceptor(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::send_compressed(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::accept_compressed(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::max_decoding_message_size(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::max_encoding_message_size(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::AlarmRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::AlarmResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::alarm(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::StatusRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::StatusResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::status(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::DefragmentRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::DefragmentResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::defragment(
            a0, a1,
        )
        .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::HashRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::HashResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::hash(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::HashKvRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::HashKvResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::hash_kv(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::SnapshotRequest>,
    ) -> Result<tonic::Response<tonic::Streaming<proto::etcdserverpb::SnapshotResponse>>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::snapshot(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::MoveLeaderRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::MoveLeaderResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::move_leader(
            a0, a1,
        )
        .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::etcdserverpb::DowngradeRequest>,
    ) -> Result<tonic::Response<proto::etcdserverpb::DowngradeResponse>, tonic::Status> {
        <client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>::downgrade(a0, a1)
            .await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::etcdserverpb::maintenance_client::MaintenanceClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::etcdserverpb::watch_client::WatchClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::etcdserverpb::watch_client::WatchClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel> {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>,
        a1: impl tonic::IntoStreamingRequest<Message = proto::etcdserverpb::WatchRequest>,
    ) -> Result<tonic::Response<tonic::Streaming<proto::etcdserverpb::WatchResponse>>, tonic::Status> {
        <client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>::watch(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::etcdserverpb::watch_client::WatchClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::health::health_client::HealthClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::health::health_client::HealthClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::health::health_client::HealthClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::health::health_client::HealthClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(a0: tonic::transport::Channel) -> client::rpc::health::health_client::HealthClient<tonic::transport::Channel> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::health::health_client::HealthClient<tonic::transport::Channel> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::health::health_client::HealthClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::health::health_client::HealthClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::health::health_client::HealthClient<tonic::transport::Channel> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::health::health_client::HealthClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::health::health_client::HealthClient<tonic::transport::Channel> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::health::health_client::HealthClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::health::health_client::HealthClient<tonic::transport::Channel> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::max_decoding_message_size(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::health::health_client::HealthClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::health::health_client::HealthClient<tonic::transport::Channel> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::max_encoding_message_size(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::health::health_client::HealthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::health::HealthCheckRequest>,
    ) -> Result<tonic::Response<proto::health::HealthCheckResponse>, tonic::Status> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::check(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::health::health_client::HealthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::health::HealthListRequest>,
    ) -> Result<tonic::Response<proto::health::HealthListResponse>, tonic::Status> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::list(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::health::health_client::HealthClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::health::HealthCheckRequest>,
    ) -> Result<tonic::Response<tonic::Streaming<proto::health::HealthCheckResponse>>, tonic::Status> {
        <client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>::watch(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::health::health_client::HealthClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::v3electionpb::election_client::ElectionClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::channel::Channel>>::connect(a0)
            .await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::v3electionpb::election_client::ElectionClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::with_interceptor(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::accept_compressed(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::max_decoding_message_size(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::max_encoding_message_size(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::v3electionpb::CampaignRequest>,
    ) -> Result<tonic::Response<proto::v3electionpb::CampaignResponse>, tonic::Status> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::campaign(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::v3electionpb::ProclaimRequest>,
    ) -> Result<tonic::Response<proto::v3electionpb::ProclaimResponse>, tonic::Status> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::proclaim(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::v3electionpb::LeaderRequest>,
    ) -> Result<tonic::Response<proto::v3electionpb::LeaderResponse>, tonic::Status> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::leader(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::v3electionpb::LeaderRequest>,
    ) -> Result<tonic::Response<tonic::Streaming<proto::v3electionpb::LeaderResponse>>, tonic::Status> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::observe(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::v3electionpb::ResignRequest>,
    ) -> Result<tonic::Response<proto::v3electionpb::ResignResponse>, tonic::Status> {
        <client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>::resign(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::v3electionpb::election_client::ElectionClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::v3lockpb::lock_client::LockClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(a0: tonic::transport::Channel) -> client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::v3lockpb::lock_client::LockClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::max_decoding_message_size(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::max_encoding_message_size(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::v3lockpb::LockRequest>,
    ) -> Result<tonic::Response<proto::v3lockpb::LockResponse>, tonic::Status> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::lock(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::v3lockpb::UnlockRequest>,
    ) -> Result<tonic::Response<proto::v3lockpb::UnlockResponse>, tonic::Status> {
        <client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>::unlock(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::v3lockpb::lock_client::LockClient<tonic::transport::Channel>>()
};
const _: &str = client::streams::LEASE_KEEP_ALIVE;
const _: &str = client::streams::RANGE_STREAM;
const _: &str = client::streams::SNAPSHOT;
const _: &str = client::streams::WATCH;
const _: fn(client::AttemptObserver) -> std::sync::Arc<dyn Fn(&client::FailedAttempt<'_>) + Send + Sync> = |x| x;
const _: () = {
    fn f(a0: &client::Client, a1: &client::Connection, a2: &tonic::Status) -> (client::Failure, client::Error) {
        <client::Client>::report_failure(a0, a1, a2)
    }
};
const _: () = {
    async fn f<Req, Res>(a0: &client::Client, a1: &client::Method<Req, Res>, a2: Req) -> Result<Res, client::Error>
    where
        Req: prost::Message + Clone + 'static,
        Res: prost::Message + Default + 'static,
    {
        <client::Client>::call(a0, a1, a2).await
    }
};
const _: () = {
    async fn f<Req, Res>(
        a0: &client::Client,
        a1: &'static str,
        a2: impl tokio_stream::Stream<Item = Req> + Send + 'static,
    ) -> Result<tonic::Streaming<Res>, client::Error>
    where
        Req: prost::Message + Send + Sync + 'static,
        Res: prost::Message + Default + Send + Sync + 'static,
    {
        <client::Client>::open(a0, a1, a2).await
    }
};
const _: () = {
    async fn f<Req, Res>(a0: &client::Client, a1: &'static str, a2: Req) -> Result<tonic::Streaming<Res>, client::Error>
    where
        Req: prost::Message + Send + Sync + 'static,
        Res: prost::Message + Default + Send + Sync + 'static,
    {
        <client::Client>::open_answers(a0, a1, a2).await
    }
};
const _: fn(&client::Config) = |x| match x {
    client::Config {
        endpoints: a0,
        tls: a1,
        dial_timeout: a2,
        keepalive_time: a3,
        keepalive_timeout: a4,
        keepalive_while_idle: a5,
        max_send_bytes: a6,
        max_recv_bytes: a7,
        credentials: a8,
        token: a9,
        observer: a10,
    } => {
        let _: &Vec<String> = a0;
        let _: &Option<tls::Connector> = a1;
        let _: &std::time::Duration = a2;
        let _: &std::time::Duration = a3;
        let _: &std::time::Duration = a4;
        let _: &bool = a5;
        let _: &usize = a6;
        let _: &usize = a7;
        let _: &Option<client::Credentials> = a8;
        let _: &Option<String> = a9;
        let _: &Option<client::AttemptObserver> = a10;
    }
};
const _: fn(&client::FailedAttempt<'static>) = |x| match x {
    client::FailedAttempt { method: a0, endpoint: a1, attempt: a2, code: a3, text: a4 } => {
        let _: &&'static str = a0;
        let _: &&'static str = a1;
        let _: &u32 = a2;
        let _: &tonic::Code = a3;
        let _: &String = a4;
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::FailedAttempt<'static>>()
};
const _: fn(client::Observer) -> client::AttemptObserver = |x| x;
const _: fn(client::Refusal<'static>) -> client::FailedAttempt<'static> = |x| x;
const _: client::Method<proto::quoratepb::ArchiveStatusRequest, proto::quoratepb::ArchiveStatusResponse> =
    client::methods::ARCHIVE_STATUS;
const _: client::Method<proto::quoratepb::TopRequest, proto::quoratepb::TopResponse> = client::methods::TOP;
const _: client::Method<proto::quoratepb::UsageRequest, proto::quoratepb::UsageResponse> = client::methods::USAGE;
const _: fn(&client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::quoratepb::accounting_client::AccountingClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::channel::Channel>>::connect(a0)
            .await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::quoratepb::accounting_client::AccountingClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::with_interceptor(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::send_compressed(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::accept_compressed(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::max_decoding_message_size(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::max_encoding_message_size(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::UsageRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::UsageResponse>, tonic::Status> {
        <client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>::usage(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::quoratepb::accounting_client::AccountingClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::quoratepb::activity_client::ActivityClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::quoratepb::activity_client::ActivityClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::TopRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::TopResponse>, tonic::Status> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::top(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::AuditStatusRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::AuditStatusResponse>, tonic::Status> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::audit_status(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::quoratepb::archive_client::ArchiveClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::quoratepb::archive_client::ArchiveClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::ArchiveStatusRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::ArchiveStatusResponse>, tonic::Status> {
        <client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>::archive_status(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::quoratepb::archive_client::ArchiveClient<tonic::transport::Channel>>()
};
const _: () = {
    fn f(a0: client::Config, a1: u32) -> Result<client::Client, client::Error> {
        <client::Client>::with_stream_window(a0, a1)
    }
};
const _: () = {
    fn f(a0: &client::Client) -> Vec<client::Connection> {
        <client::Client>::open_connections(a0)
    }
};
const _: () = {
    fn f(a0: &client::Connection) -> usize {
        <client::Connection>::endpoint_index(a0)
    }
};
const _: () = {
    let _same_signature = [client::concurrency::prefix_end, proto::keys::prefix_end];
};
const _: client::Method<proto::quoratepb::AuditStatusRequest, proto::quoratepb::AuditStatusResponse> =
    client::methods::AUDIT_STATUS;
const _: client::Method<proto::quoratepb::AutopilotStatusRequest, proto::quoratepb::AutopilotStatusResponse> =
    client::methods::AUTOPILOT_STATUS;
const _: client::Method<proto::v3electionpb::CampaignRequest, proto::v3electionpb::CampaignResponse> =
    client::methods::CAMPAIGN;
const _: client::Method<proto::quoratepb::DiagnoseRequest, proto::quoratepb::DiagnoseResponse> =
    client::methods::DIAGNOSE;
const _: client::Method<proto::quoratepb::DisconnectRequest, proto::quoratepb::DisconnectResponse> =
    client::methods::DISCONNECT;
const _: client::Method<proto::health::HealthCheckRequest, proto::health::HealthCheckResponse> =
    client::methods::HEALTH_CHECK;
const _: client::Method<proto::health::HealthListRequest, proto::health::HealthListResponse> =
    client::methods::HEALTH_LIST;
const _: client::Method<proto::v3electionpb::LeaderRequest, proto::v3electionpb::LeaderResponse> =
    client::methods::LEADER;
const _: client::Method<proto::v3lockpb::LockRequest, proto::v3lockpb::LockResponse> = client::methods::LOCK;
const _: client::Method<proto::v3electionpb::ProclaimRequest, proto::v3electionpb::ProclaimResponse> =
    client::methods::PROCLAIM;
const _: client::Method<proto::quoratepb::ReadinessRequest, proto::quoratepb::ReadinessResponse> =
    client::methods::READINESS;
const _: client::Method<proto::quoratepb::RepairRequest, proto::quoratepb::RepairResponse> = client::methods::REPAIR;
const _: client::Method<proto::v3electionpb::ResignRequest, proto::v3electionpb::ResignResponse> =
    client::methods::RESIGN;
const _: client::Method<proto::quoratepb::SearchRequest, proto::quoratepb::SearchResponse> = client::methods::SEARCH;
const _: client::Method<proto::quoratepb::ServiceInstanceRequest, proto::quoratepb::ServiceResponse> =
    client::methods::SERVICE_DEREGISTER;
const _: client::Method<proto::quoratepb::ServiceInstanceRequest, proto::quoratepb::ServiceResponse> =
    client::methods::SERVICE_HEARTBEAT;
const _: client::Method<proto::quoratepb::ServiceListRequest, proto::quoratepb::ServiceResponse> =
    client::methods::SERVICE_LIST;
const _: client::Method<proto::quoratepb::ServiceMaintenanceRequest, proto::quoratepb::ServiceResponse> =
    client::methods::SERVICE_MAINTENANCE;
const _: client::Method<proto::quoratepb::ServiceRegisterRequest, proto::quoratepb::ServiceResponse> =
    client::methods::SERVICE_REGISTER;
const _: client::Method<proto::v3lockpb::UnlockRequest, proto::v3lockpb::UnlockResponse> = client::methods::UNLOCK;
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::DisconnectRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::DisconnectResponse>, tonic::Status> {
        <client::rpc::quoratepb::activity_client::ActivityClient<tonic::transport::Channel>>::disconnect(a0, a1).await
    }
};
const _: fn(&client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::quoratepb::autopilot_client::AutopilotClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::channel::Channel>>::connect(a0)
            .await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::quoratepb::autopilot_client::AutopilotClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::accept_compressed(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::max_decoding_message_size(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::max_encoding_message_size(a0, a1)
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::AutopilotStatusRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::AutopilotStatusResponse>, tonic::Status> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::autopilot_status(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::ReadinessRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::ReadinessResponse>, tonic::Status> {
        <client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>::readiness(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::quoratepb::autopilot_client::AutopilotClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::quoratepb::doctor_client::DoctorClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::quoratepb::doctor_client::DoctorClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::DiagnoseRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::DiagnoseResponse>, tonic::Status> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::diagnose(a0, a1).await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::RepairRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::RepairResponse>, tonic::Status> {
        <client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>::repair(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::quoratepb::doctor_client::DoctorClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::quoratepb::registry_client::RegistryClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::quoratepb::registry_client::RegistryClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::ServiceRegisterRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::ServiceResponse>, tonic::Status> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::service_register(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::ServiceInstanceRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::ServiceResponse>, tonic::Status> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::service_deregister(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::ServiceMaintenanceRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::ServiceResponse>, tonic::Status> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::service_maintenance(
            a0, a1,
        )
        .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::ServiceInstanceRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::ServiceResponse>, tonic::Status> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::service_heartbeat(a0, a1)
            .await
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::ServiceListRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::ServiceResponse>, tonic::Status> {
        <client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>::service_list(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::quoratepb::registry_client::RegistryClient<tonic::transport::Channel>>()
};
const _: fn(&client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>) = |x| match x {
    client::rpc::quoratepb::search_client::SearchClient { .. } => {}
};
const _: () = {
    async fn f<D>(
        a0: D,
    ) -> Result<
        client::rpc::quoratepb::search_client::SearchClient<tonic::transport::channel::Channel>,
        tonic::transport::Error,
    >
    where
        D: TryInto<tonic::transport::Endpoint>,
        D::Error: Into<tonic::codegen::StdError>,
    {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::channel::Channel>>::connect(a0).await
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
    ) -> client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::new(a0)
    }
};
const _: () = {
    fn f(
        a0: tonic::transport::Channel,
        a1: http::uri::Uri,
    ) -> client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::with_origin(a0, a1)
    }
};
const _: () = {
    fn f<F>(
        a0: tonic::transport::Channel,
        a1: F,
    ) -> client::rpc::quoratepb::search_client::SearchClient<
        tonic::service::interceptor::InterceptedService<tonic::transport::Channel, F>,
    >
    where
        F: tonic::service::interceptor::Interceptor,
    {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::with_interceptor(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::send_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>,
        a1: tonic::codec::CompressionEncoding,
    ) -> client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::accept_compressed(a0, a1)
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::max_decoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    fn f(
        a0: client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>,
        a1: usize,
    ) -> client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel> {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::max_encoding_message_size(
            a0, a1,
        )
    }
};
const _: () = {
    async fn f(
        a0: &mut client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>,
        a1: impl tonic::IntoRequest<proto::quoratepb::SearchRequest>,
    ) -> Result<tonic::Response<proto::quoratepb::SearchResponse>, tonic::Status> {
        <client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>::search(a0, a1).await
    }
};
const _: fn() = || {
    fn has<T: Clone + Send + Sync + Unpin + std::fmt::Debug>() {}
    has::<client::rpc::quoratepb::search_client::SearchClient<tonic::transport::Channel>>()
};
const _: &str = client::streams::HEALTH_WATCH;
const _: &str = client::streams::OBSERVE;
const _: fn(i32, bytes::Bytes, bytes::Bytes) -> proto::authpb::Permission =
    |perm_type, key, range_end| proto::authpb::Permission { perm_type, key, range_end };
const _: fn(bytes::Bytes, Vec<proto::authpb::Permission>) -> proto::authpb::Role =
    |name, key_permission| proto::authpb::Role { name, key_permission };
const _: fn(bytes::Bytes, bytes::Bytes, Vec<String>, Option<proto::authpb::UserAddOptions>) -> proto::authpb::User =
    |name, password, roles, options| proto::authpb::User { name, password, roles, options };
const _: fn(bool) -> proto::authpb::UserAddOptions = |no_password| proto::authpb::UserAddOptions { no_password };
const _: fn(&proto::authpb::permission::Type) = |x| match x {
    proto::authpb::permission::Type::Read => {}
    proto::authpb::permission::Type::Write => {}
    proto::authpb::permission::Type::Readwrite => {}
};
const _: fn(u64, i32) -> proto::etcdserverpb::AlarmMember =
    |member_id, alarm| proto::etcdserverpb::AlarmMember { member_id, alarm };
const _: fn(i32, u64, i32) -> proto::etcdserverpb::AlarmRequest =
    |action, member_id, alarm| proto::etcdserverpb::AlarmRequest { action, member_id, alarm };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::etcdserverpb::AlarmMember>,
) -> proto::etcdserverpb::AlarmResponse = |header, alarms| proto::etcdserverpb::AlarmResponse { header, alarms };
const _: fn(&proto::etcdserverpb::AlarmType) = |x| match x {
    proto::etcdserverpb::AlarmType::None => {}
    proto::etcdserverpb::AlarmType::Nospace => {}
    proto::etcdserverpb::AlarmType::Corrupt => {}
};
const _: fn() -> proto::etcdserverpb::AuthDisableRequest = || proto::etcdserverpb::AuthDisableRequest {};
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthDisableResponse =
    |header| proto::etcdserverpb::AuthDisableResponse { header };
const _: fn() -> proto::etcdserverpb::AuthEnableRequest = || proto::etcdserverpb::AuthEnableRequest {};
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthEnableResponse =
    |header| proto::etcdserverpb::AuthEnableResponse { header };
const _: fn(String) -> proto::etcdserverpb::AuthRoleAddRequest =
    |name| proto::etcdserverpb::AuthRoleAddRequest { name };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthRoleAddResponse =
    |header| proto::etcdserverpb::AuthRoleAddResponse { header };
const _: fn(String) -> proto::etcdserverpb::AuthRoleDeleteRequest =
    |role| proto::etcdserverpb::AuthRoleDeleteRequest { role };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthRoleDeleteResponse =
    |header| proto::etcdserverpb::AuthRoleDeleteResponse { header };
const _: fn(String) -> proto::etcdserverpb::AuthRoleGetRequest =
    |role| proto::etcdserverpb::AuthRoleGetRequest { role };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::authpb::Permission>,
) -> proto::etcdserverpb::AuthRoleGetResponse =
    |header, perm| proto::etcdserverpb::AuthRoleGetResponse { header, perm };
const _: fn(String, Option<proto::authpb::Permission>) -> proto::etcdserverpb::AuthRoleGrantPermissionRequest =
    |name, perm| proto::etcdserverpb::AuthRoleGrantPermissionRequest { name, perm };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthRoleGrantPermissionResponse =
    |header| proto::etcdserverpb::AuthRoleGrantPermissionResponse { header };
const _: fn() -> proto::etcdserverpb::AuthRoleListRequest = || proto::etcdserverpb::AuthRoleListRequest {};
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, Vec<String>) -> proto::etcdserverpb::AuthRoleListResponse =
    |header, roles| proto::etcdserverpb::AuthRoleListResponse { header, roles };
const _: fn(String, bytes::Bytes, bytes::Bytes) -> proto::etcdserverpb::AuthRoleRevokePermissionRequest =
    |role, key, range_end| proto::etcdserverpb::AuthRoleRevokePermissionRequest { role, key, range_end };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthRoleRevokePermissionResponse =
    |header| proto::etcdserverpb::AuthRoleRevokePermissionResponse { header };
const _: fn() -> proto::etcdserverpb::AuthStatusRequest = || proto::etcdserverpb::AuthStatusRequest {};
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, bool, u64) -> proto::etcdserverpb::AuthStatusResponse =
    |header, enabled, auth_revision| proto::etcdserverpb::AuthStatusResponse { header, enabled, auth_revision };
const _: fn(String, String, Option<proto::authpb::UserAddOptions>, String) -> proto::etcdserverpb::AuthUserAddRequest =
    |name, password, options, hashed_password| proto::etcdserverpb::AuthUserAddRequest {
        name,
        password,
        options,
        hashed_password,
    };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthUserAddResponse =
    |header| proto::etcdserverpb::AuthUserAddResponse { header };
const _: fn(String, String, String) -> proto::etcdserverpb::AuthUserChangePasswordRequest =
    |name, password, hashed_password| proto::etcdserverpb::AuthUserChangePasswordRequest {
        name,
        password,
        hashed_password,
    };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthUserChangePasswordResponse =
    |header| proto::etcdserverpb::AuthUserChangePasswordResponse { header };
const _: fn(String) -> proto::etcdserverpb::AuthUserDeleteRequest =
    |name| proto::etcdserverpb::AuthUserDeleteRequest { name };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthUserDeleteResponse =
    |header| proto::etcdserverpb::AuthUserDeleteResponse { header };
const _: fn(String) -> proto::etcdserverpb::AuthUserGetRequest =
    |name| proto::etcdserverpb::AuthUserGetRequest { name };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, Vec<String>) -> proto::etcdserverpb::AuthUserGetResponse =
    |header, roles| proto::etcdserverpb::AuthUserGetResponse { header, roles };
const _: fn(String, String) -> proto::etcdserverpb::AuthUserGrantRoleRequest =
    |user, role| proto::etcdserverpb::AuthUserGrantRoleRequest { user, role };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthUserGrantRoleResponse =
    |header| proto::etcdserverpb::AuthUserGrantRoleResponse { header };
const _: fn() -> proto::etcdserverpb::AuthUserListRequest = || proto::etcdserverpb::AuthUserListRequest {};
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, Vec<String>) -> proto::etcdserverpb::AuthUserListResponse =
    |header, users| proto::etcdserverpb::AuthUserListResponse { header, users };
const _: fn(String, String) -> proto::etcdserverpb::AuthUserRevokeRoleRequest =
    |name, role| proto::etcdserverpb::AuthUserRevokeRoleRequest { name, role };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::AuthUserRevokeRoleResponse =
    |header| proto::etcdserverpb::AuthUserRevokeRoleResponse { header };
const _: fn(String, String) -> proto::etcdserverpb::AuthenticateRequest =
    |name, password| proto::etcdserverpb::AuthenticateRequest { name, password };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, String) -> proto::etcdserverpb::AuthenticateResponse =
    |header, token| proto::etcdserverpb::AuthenticateResponse { header, token };
const _: fn(i64, bool) -> proto::etcdserverpb::CompactionRequest =
    |revision, physical| proto::etcdserverpb::CompactionRequest { revision, physical };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::CompactionResponse =
    |header| proto::etcdserverpb::CompactionResponse { header };
const _: fn(
    i32,
    i32,
    bytes::Bytes,
    bytes::Bytes,
    Option<proto::etcdserverpb::compare::TargetUnion>,
) -> proto::etcdserverpb::Compare = |result, target, key, range_end, target_union| proto::etcdserverpb::Compare {
    result,
    target,
    key,
    range_end,
    target_union,
};
const _: fn() -> proto::etcdserverpb::DefragmentRequest = || proto::etcdserverpb::DefragmentRequest {};
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::DefragmentResponse =
    |header| proto::etcdserverpb::DefragmentResponse { header };
const _: fn(bytes::Bytes, bytes::Bytes, bool) -> proto::etcdserverpb::DeleteRangeRequest =
    |key, range_end, prev_kv| proto::etcdserverpb::DeleteRangeRequest { key, range_end, prev_kv };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    i64,
    Vec<proto::mvccpb::KeyValue>,
) -> proto::etcdserverpb::DeleteRangeResponse =
    |header, deleted, prev_kvs| proto::etcdserverpb::DeleteRangeResponse { header, deleted, prev_kvs };
const _: fn(bool, String) -> proto::etcdserverpb::DowngradeInfo =
    |enabled, target_version| proto::etcdserverpb::DowngradeInfo { enabled, target_version };
const _: fn(i32, String) -> proto::etcdserverpb::DowngradeRequest =
    |action, version| proto::etcdserverpb::DowngradeRequest { action, version };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, String) -> proto::etcdserverpb::DowngradeResponse =
    |header, version| proto::etcdserverpb::DowngradeResponse { header, version };
const _: fn(String) -> proto::etcdserverpb::DowngradeVersionTestRequest =
    |ver| proto::etcdserverpb::DowngradeVersionTestRequest { ver };
const _: fn() -> proto::etcdserverpb::EmptyResponse = || proto::etcdserverpb::EmptyResponse {};
const _: fn(i64) -> proto::etcdserverpb::HashKvRequest = |revision| proto::etcdserverpb::HashKvRequest { revision };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, u32, i64, i64) -> proto::etcdserverpb::HashKvResponse =
    |header, hash, compact_revision, hash_revision| proto::etcdserverpb::HashKvResponse {
        header,
        hash,
        compact_revision,
        hash_revision,
    };
const _: fn() -> proto::etcdserverpb::HashRequest = || proto::etcdserverpb::HashRequest {};
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, u32) -> proto::etcdserverpb::HashResponse =
    |header, hash| proto::etcdserverpb::HashResponse { header, hash };
const _: fn(String, String, String) -> proto::etcdserverpb::InternalAuthenticateRequest =
    |name, password, simple_token| proto::etcdserverpb::InternalAuthenticateRequest { name, password, simple_token };
const _: fn(
    u64,
    Option<proto::etcdserverpb::RangeRequest>,
    Option<proto::etcdserverpb::PutRequest>,
    Option<proto::etcdserverpb::DeleteRangeRequest>,
    Option<proto::etcdserverpb::TxnRequest>,
    Option<proto::etcdserverpb::CompactionRequest>,
    Option<proto::etcdserverpb::LeaseGrantRequest>,
    Option<proto::etcdserverpb::LeaseRevokeRequest>,
    Option<proto::etcdserverpb::AlarmRequest>,
    Option<proto::etcdserverpb::LeaseCheckpointRequest>,
    Option<proto::etcdserverpb::RequestHeader>,
    Option<proto::etcdserverpb::AuthEnableRequest>,
    Option<proto::etcdserverpb::AuthDisableRequest>,
    Option<proto::etcdserverpb::InternalAuthenticateRequest>,
    Option<proto::etcdserverpb::AuthStatusRequest>,
    Option<proto::etcdserverpb::AuthUserAddRequest>,
    Option<proto::etcdserverpb::AuthUserDeleteRequest>,
    Option<proto::etcdserverpb::AuthUserGetRequest>,
    Option<proto::etcdserverpb::AuthUserChangePasswordRequest>,
    Option<proto::etcdserverpb::AuthUserGrantRoleRequest>,
    Option<proto::etcdserverpb::AuthUserRevokeRoleRequest>,
    Option<proto::etcdserverpb::AuthUserListRequest>,
    Option<proto::etcdserverpb::AuthRoleListRequest>,
    Option<proto::etcdserverpb::AuthRoleAddRequest>,
    Option<proto::etcdserverpb::AuthRoleDeleteRequest>,
    Option<proto::etcdserverpb::AuthRoleGetRequest>,
    Option<proto::etcdserverpb::AuthRoleGrantPermissionRequest>,
    Option<proto::etcdserverpb::AuthRoleRevokePermissionRequest>,
    Option<proto::membershippb::ClusterVersionSetRequest>,
    Option<proto::membershippb::ClusterMemberAttrSetRequest>,
    Option<proto::membershippb::DowngradeInfoSetRequest>,
    Option<proto::etcdserverpb::DowngradeVersionTestRequest>,
) -> proto::etcdserverpb::InternalRaftRequest =
    |id,
     range,
     put,
     delete_range,
     txn,
     compaction,
     lease_grant,
     lease_revoke,
     alarm,
     lease_checkpoint,
     header,
     auth_enable,
     auth_disable,
     authenticate,
     auth_status,
     auth_user_add,
     auth_user_delete,
     auth_user_get,
     auth_user_change_password,
     auth_user_grant_role,
     auth_user_revoke_role,
     auth_user_list,
     auth_role_list,
     auth_role_add,
     auth_role_delete,
     auth_role_get,
     auth_role_grant_permission,
     auth_role_revoke_permission,
     cluster_version_set,
     cluster_member_attr_set,
     downgrade_info_set,
     downgrade_version_test| proto::etcdserverpb::InternalRaftRequest {
        id,
        range,
        put,
        delete_range,
        txn,
        compaction,
        lease_grant,
        lease_revoke,
        alarm,
        lease_checkpoint,
        header,
        auth_enable,
        auth_disable,
        authenticate,
        auth_status,
        auth_user_add,
        auth_user_delete,
        auth_user_get,
        auth_user_change_password,
        auth_user_grant_role,
        auth_user_revoke_role,
        auth_user_list,
        auth_role_list,
        auth_role_add,
        auth_role_delete,
        auth_role_get,
        auth_role_grant_permission,
        auth_role_revoke_permission,
        cluster_version_set,
        cluster_member_attr_set,
        downgrade_info_set,
        downgrade_version_test,
    };
const _: fn(i64, i64) -> proto::etcdserverpb::LeaseCheckpoint =
    |id, remaining_ttl| proto::etcdserverpb::LeaseCheckpoint { id, remaining_ttl };
const _: fn(Vec<proto::etcdserverpb::LeaseCheckpoint>) -> proto::etcdserverpb::LeaseCheckpointRequest =
    |checkpoints| proto::etcdserverpb::LeaseCheckpointRequest { checkpoints };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::LeaseCheckpointResponse =
    |header| proto::etcdserverpb::LeaseCheckpointResponse { header };
const _: fn(i64, i64) -> proto::etcdserverpb::LeaseGrantRequest =
    |ttl, id| proto::etcdserverpb::LeaseGrantRequest { ttl, id };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, i64, i64, String) -> proto::etcdserverpb::LeaseGrantResponse =
    |header, id, ttl, error| proto::etcdserverpb::LeaseGrantResponse { header, id, ttl, error };
const _: fn(i64) -> proto::etcdserverpb::LeaseKeepAliveRequest = |id| proto::etcdserverpb::LeaseKeepAliveRequest { id };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, i64, i64) -> proto::etcdserverpb::LeaseKeepAliveResponse =
    |header, id, ttl| proto::etcdserverpb::LeaseKeepAliveResponse { header, id, ttl };
const _: fn() -> proto::etcdserverpb::LeaseLeasesRequest = || proto::etcdserverpb::LeaseLeasesRequest {};
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::etcdserverpb::LeaseStatus>,
) -> proto::etcdserverpb::LeaseLeasesResponse =
    |header, leases| proto::etcdserverpb::LeaseLeasesResponse { header, leases };
const _: fn(i64) -> proto::etcdserverpb::LeaseRevokeRequest = |id| proto::etcdserverpb::LeaseRevokeRequest { id };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::LeaseRevokeResponse =
    |header| proto::etcdserverpb::LeaseRevokeResponse { header };
const _: fn(i64) -> proto::etcdserverpb::LeaseStatus = |id| proto::etcdserverpb::LeaseStatus { id };
const _: fn(i64, bool) -> proto::etcdserverpb::LeaseTimeToLiveRequest =
    |id, keys| proto::etcdserverpb::LeaseTimeToLiveRequest { id, keys };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    i64,
    i64,
    i64,
    Vec<bytes::Bytes>,
) -> proto::etcdserverpb::LeaseTimeToLiveResponse = |header, id, ttl, granted_ttl, keys| {
    proto::etcdserverpb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }
};
const _: fn(u64, String, Vec<String>, Vec<String>, bool) -> proto::etcdserverpb::Member =
    |id, name, peer_urls, client_urls, is_learner| proto::etcdserverpb::Member {
        id,
        name,
        peer_urls,
        client_urls,
        is_learner,
    };
const _: fn(Vec<String>, bool) -> proto::etcdserverpb::MemberAddRequest =
    |peer_urls, is_learner| proto::etcdserverpb::MemberAddRequest { peer_urls, is_learner };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Option<proto::etcdserverpb::Member>,
    Vec<proto::etcdserverpb::Member>,
) -> proto::etcdserverpb::MemberAddResponse =
    |header, member, members| proto::etcdserverpb::MemberAddResponse { header, member, members };
const _: fn(bool) -> proto::etcdserverpb::MemberListRequest =
    |linearizable| proto::etcdserverpb::MemberListRequest { linearizable };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::etcdserverpb::Member>,
) -> proto::etcdserverpb::MemberListResponse =
    |header, members| proto::etcdserverpb::MemberListResponse { header, members };
const _: fn(u64) -> proto::etcdserverpb::MemberPromoteRequest = |id| proto::etcdserverpb::MemberPromoteRequest { id };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::etcdserverpb::Member>,
) -> proto::etcdserverpb::MemberPromoteResponse =
    |header, members| proto::etcdserverpb::MemberPromoteResponse { header, members };
const _: fn(u64) -> proto::etcdserverpb::MemberRemoveRequest = |id| proto::etcdserverpb::MemberRemoveRequest { id };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::etcdserverpb::Member>,
) -> proto::etcdserverpb::MemberRemoveResponse =
    |header, members| proto::etcdserverpb::MemberRemoveResponse { header, members };
const _: fn(u64, Vec<String>) -> proto::etcdserverpb::MemberUpdateRequest =
    |id, peer_urls| proto::etcdserverpb::MemberUpdateRequest { id, peer_urls };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::etcdserverpb::Member>,
) -> proto::etcdserverpb::MemberUpdateResponse =
    |header, members| proto::etcdserverpb::MemberUpdateResponse { header, members };
const _: fn(u64, u64) -> proto::etcdserverpb::Metadata =
    |node_id, cluster_id| proto::etcdserverpb::Metadata { node_id, cluster_id };
const _: fn(u64) -> proto::etcdserverpb::MoveLeaderRequest =
    |target_id| proto::etcdserverpb::MoveLeaderRequest { target_id };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::etcdserverpb::MoveLeaderResponse =
    |header| proto::etcdserverpb::MoveLeaderResponse { header };
const _: fn(bytes::Bytes, bytes::Bytes, i64, bool, bool, bool) -> proto::etcdserverpb::PutRequest =
    |key, value, lease, prev_kv, ignore_value, ignore_lease| proto::etcdserverpb::PutRequest {
        key,
        value,
        lease,
        prev_kv,
        ignore_value,
        ignore_lease,
    };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Option<proto::mvccpb::KeyValue>,
) -> proto::etcdserverpb::PutResponse = |header, prev_kv| proto::etcdserverpb::PutResponse { header, prev_kv };
const _: fn(
    bytes::Bytes,
    bytes::Bytes,
    i64,
    i64,
    i32,
    i32,
    bool,
    bool,
    bool,
    i64,
    i64,
    i64,
    i64,
) -> proto::etcdserverpb::RangeRequest =
    |key,
     range_end,
     limit,
     revision,
     sort_order,
     sort_target,
     serializable,
     keys_only,
     count_only,
     min_mod_revision,
     max_mod_revision,
     min_create_revision,
     max_create_revision| proto::etcdserverpb::RangeRequest {
        key,
        range_end,
        limit,
        revision,
        sort_order,
        sort_target,
        serializable,
        keys_only,
        count_only,
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
    };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::mvccpb::KeyValue>,
    bool,
    i64,
) -> proto::etcdserverpb::RangeResponse =
    |header, kvs, more, count| proto::etcdserverpb::RangeResponse { header, kvs, more, count };
const _: fn(Option<proto::etcdserverpb::RangeResponse>) -> proto::etcdserverpb::RangeStreamResponse =
    |range_response| proto::etcdserverpb::RangeStreamResponse { range_response };
const _: fn(u64, String, u64) -> proto::etcdserverpb::RequestHeader =
    |id, username, auth_revision| proto::etcdserverpb::RequestHeader { id, username, auth_revision };
const _: fn(Option<proto::etcdserverpb::request_op::Request>) -> proto::etcdserverpb::RequestOp =
    |request| proto::etcdserverpb::RequestOp { request };
const _: fn(u64, u64, i64, u64) -> proto::etcdserverpb::ResponseHeader =
    |cluster_id, member_id, revision, raft_term| proto::etcdserverpb::ResponseHeader {
        cluster_id,
        member_id,
        revision,
        raft_term,
    };
const _: fn(Option<proto::etcdserverpb::response_op::Response>) -> proto::etcdserverpb::ResponseOp =
    |response| proto::etcdserverpb::ResponseOp { response };
const _: fn() -> proto::etcdserverpb::SnapshotRequest = || proto::etcdserverpb::SnapshotRequest {};
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    u64,
    bytes::Bytes,
    String,
) -> proto::etcdserverpb::SnapshotResponse = |header, remaining_bytes, blob, version| {
    proto::etcdserverpb::SnapshotResponse { header, remaining_bytes, blob, version }
};
const _: fn() -> proto::etcdserverpb::StatusRequest = || proto::etcdserverpb::StatusRequest {};
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    String,
    i64,
    u64,
    u64,
    u64,
    u64,
    Vec<String>,
    i64,
    bool,
    String,
    i64,
    Option<proto::etcdserverpb::DowngradeInfo>,
) -> proto::etcdserverpb::StatusResponse =
    |header,
     version,
     db_size,
     leader,
     raft_index,
     raft_term,
     raft_applied_index,
     errors,
     db_size_in_use,
     is_learner,
     storage_version,
     db_size_quota,
     downgrade_info| proto::etcdserverpb::StatusResponse {
        header,
        version,
        db_size,
        leader,
        raft_index,
        raft_term,
        raft_applied_index,
        errors,
        db_size_in_use,
        is_learner,
        storage_version,
        db_size_quota,
        downgrade_info,
    };
const _: fn(
    Vec<proto::etcdserverpb::Compare>,
    Vec<proto::etcdserverpb::RequestOp>,
    Vec<proto::etcdserverpb::RequestOp>,
) -> proto::etcdserverpb::TxnRequest =
    |compare, success, failure| proto::etcdserverpb::TxnRequest { compare, success, failure };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    bool,
    Vec<proto::etcdserverpb::ResponseOp>,
) -> proto::etcdserverpb::TxnResponse =
    |header, succeeded, responses| proto::etcdserverpb::TxnResponse { header, succeeded, responses };
const _: fn(
    u64,
    String,
    String,
    String,
    bool,
    String,
    u64,
    Option<bool>,
    i64,
    bool,
    u64,
    bool,
    bool,
    bool,
    i64,
    bool,
    Option<bool>,
) -> proto::etcdserverpb::V2Request = |id,
                                       method,
                                       path,
                                       val,
                                       dir,
                                       prev_value,
                                       prev_index,
                                       prev_exist,
                                       expiration,
                                       wait,
                                       since,
                                       recursive,
                                       sorted,
                                       quorum,
                                       time,
                                       stream,
                                       refresh| proto::etcdserverpb::V2Request {
    id,
    method,
    path,
    val,
    dir,
    prev_value,
    prev_index,
    prev_exist,
    expiration,
    wait,
    since,
    recursive,
    sorted,
    quorum,
    time,
    stream,
    refresh,
};
const _: fn(i64) -> proto::etcdserverpb::WatchCancelRequest =
    |watch_id| proto::etcdserverpb::WatchCancelRequest { watch_id };
const _: fn(
    bytes::Bytes,
    bytes::Bytes,
    i64,
    bool,
    Vec<i32>,
    bool,
    i64,
    bool,
) -> proto::etcdserverpb::WatchCreateRequest =
    |key, range_end, start_revision, progress_notify, filters, prev_kv, watch_id, fragment| {
        proto::etcdserverpb::WatchCreateRequest {
            key,
            range_end,
            start_revision,
            progress_notify,
            filters,
            prev_kv,
            watch_id,
            fragment,
        }
    };
const _: fn() -> proto::etcdserverpb::WatchProgressRequest = || proto::etcdserverpb::WatchProgressRequest {};
const _: fn(Option<proto::etcdserverpb::watch_request::RequestUnion>) -> proto::etcdserverpb::WatchRequest =
    |request_union| proto::etcdserverpb::WatchRequest { request_union };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    i64,
    bool,
    bool,
    i64,
    String,
    bool,
    Vec<proto::mvccpb::Event>,
) -> proto::etcdserverpb::WatchResponse =
    |header, watch_id, created, canceled, compact_revision, cancel_reason, fragment, events| {
        proto::etcdserverpb::WatchResponse {
            header,
            watch_id,
            created,
            canceled,
            compact_revision,
            cancel_reason,
            fragment,
            events,
        }
    };
const _: fn(&proto::etcdserverpb::alarm_request::AlarmAction) = |x| match x {
    proto::etcdserverpb::alarm_request::AlarmAction::Get => {}
    proto::etcdserverpb::alarm_request::AlarmAction::Activate => {}
    proto::etcdserverpb::alarm_request::AlarmAction::Deactivate => {}
};
const _: fn(&proto::etcdserverpb::compare::CompareResult) = |x| match x {
    proto::etcdserverpb::compare::CompareResult::Equal => {}
    proto::etcdserverpb::compare::CompareResult::Greater => {}
    proto::etcdserverpb::compare::CompareResult::Less => {}
    proto::etcdserverpb::compare::CompareResult::NotEqual => {}
};
const _: fn(&proto::etcdserverpb::compare::CompareTarget) = |x| match x {
    proto::etcdserverpb::compare::CompareTarget::Version => {}
    proto::etcdserverpb::compare::CompareTarget::Create => {}
    proto::etcdserverpb::compare::CompareTarget::Mod => {}
    proto::etcdserverpb::compare::CompareTarget::Value => {}
    proto::etcdserverpb::compare::CompareTarget::Lease => {}
};
const _: fn(&proto::etcdserverpb::compare::TargetUnion) = |x| match x {
    proto::etcdserverpb::compare::TargetUnion::Version { 0: a0 } => {
        let _: &i64 = a0;
    }
    proto::etcdserverpb::compare::TargetUnion::CreateRevision { 0: a0 } => {
        let _: &i64 = a0;
    }
    proto::etcdserverpb::compare::TargetUnion::ModRevision { 0: a0 } => {
        let _: &i64 = a0;
    }
    proto::etcdserverpb::compare::TargetUnion::Value { 0: a0 } => {
        let _: &bytes::Bytes = a0;
    }
    proto::etcdserverpb::compare::TargetUnion::Lease { 0: a0 } => {
        let _: &i64 = a0;
    }
};
const _: fn(&proto::etcdserverpb::downgrade_request::DowngradeAction) = |x| match x {
    proto::etcdserverpb::downgrade_request::DowngradeAction::Validate => {}
    proto::etcdserverpb::downgrade_request::DowngradeAction::Enable => {}
    proto::etcdserverpb::downgrade_request::DowngradeAction::Cancel => {}
};
const _: fn(&proto::etcdserverpb::range_request::SortOrder) = |x| match x {
    proto::etcdserverpb::range_request::SortOrder::None => {}
    proto::etcdserverpb::range_request::SortOrder::Ascend => {}
    proto::etcdserverpb::range_request::SortOrder::Descend => {}
};
const _: fn(&proto::etcdserverpb::range_request::SortTarget) = |x| match x {
    proto::etcdserverpb::range_request::SortTarget::Key => {}
    proto::etcdserverpb::range_request::SortTarget::Version => {}
    proto::etcdserverpb::range_request::SortTarget::Create => {}
    proto::etcdserverpb::range_request::SortTarget::Mod => {}
    proto::etcdserverpb::range_request::SortTarget::Value => {}
};
const _: fn(&proto::etcdserverpb::request_op::Request) = |x| match x {
    proto::etcdserverpb::request_op::Request::RequestRange { 0: a0 } => {
        let _: &proto::etcdserverpb::RangeRequest = a0;
    }
    proto::etcdserverpb::request_op::Request::RequestPut { 0: a0 } => {
        let _: &proto::etcdserverpb::PutRequest = a0;
    }
    proto::etcdserverpb::request_op::Request::RequestDeleteRange { 0: a0 } => {
        let _: &proto::etcdserverpb::DeleteRangeRequest = a0;
    }
    proto::etcdserverpb::request_op::Request::RequestTxn { 0: a0 } => {
        let _: &proto::etcdserverpb::TxnRequest = a0;
    }
};
const _: fn(&proto::etcdserverpb::response_op::Response) = |x| match x {
    proto::etcdserverpb::response_op::Response::ResponseRange { 0: a0 } => {
        let _: &proto::etcdserverpb::RangeResponse = a0;
    }
    proto::etcdserverpb::response_op::Response::ResponsePut { 0: a0 } => {
        let _: &proto::etcdserverpb::PutResponse = a0;
    }
    proto::etcdserverpb::response_op::Response::ResponseDeleteRange { 0: a0 } => {
        let _: &proto::etcdserverpb::DeleteRangeResponse = a0;
    }
    proto::etcdserverpb::response_op::Response::ResponseTxn { 0: a0 } => {
        let _: &proto::etcdserverpb::TxnResponse = a0;
    }
};
const _: fn(&proto::etcdserverpb::watch_create_request::FilterType) = |x| match x {
    proto::etcdserverpb::watch_create_request::FilterType::Noput => {}
    proto::etcdserverpb::watch_create_request::FilterType::Nodelete => {}
};
const _: fn(&proto::etcdserverpb::watch_request::RequestUnion) = |x| match x {
    proto::etcdserverpb::watch_request::RequestUnion::CreateRequest { 0: a0 } => {
        let _: &proto::etcdserverpb::WatchCreateRequest = a0;
    }
    proto::etcdserverpb::watch_request::RequestUnion::CancelRequest { 0: a0 } => {
        let _: &proto::etcdserverpb::WatchCancelRequest = a0;
    }
    proto::etcdserverpb::watch_request::RequestUnion::ProgressRequest { 0: a0 } => {
        let _: &proto::etcdserverpb::WatchProgressRequest = a0;
    }
};
const _: fn(String) -> proto::health::HealthCheckRequest = |service| proto::health::HealthCheckRequest { service };
const _: fn(i32) -> proto::health::HealthCheckResponse = |status| proto::health::HealthCheckResponse { status };
const _: fn() -> proto::health::HealthListRequest = || proto::health::HealthListRequest {};
const _: fn(
    std::collections::HashMap<String, proto::health::HealthCheckResponse>,
) -> proto::health::HealthListResponse = |statuses| proto::health::HealthListResponse { statuses };
const _: fn(&proto::health::health_check_response::ServingStatus) = |x| match x {
    proto::health::health_check_response::ServingStatus::Unknown => {}
    proto::health::health_check_response::ServingStatus::Serving => {}
    proto::health::health_check_response::ServingStatus::NotServing => {}
    proto::health::health_check_response::ServingStatus::ServiceUnknown => {}
};
const _: fn(i32, Option<proto::mvccpb::KeyValue>, Option<proto::mvccpb::KeyValue>) -> proto::mvccpb::Event =
    |event_type, kv, prev_kv| proto::mvccpb::Event { event_type, kv, prev_kv };
const _: fn(bytes::Bytes, i64, i64, i64, bytes::Bytes, i64) -> proto::mvccpb::KeyValue =
    |key, create_revision, mod_revision, version, value, lease| proto::mvccpb::KeyValue {
        key,
        create_revision,
        mod_revision,
        version,
        value,
        lease,
    };
const _: fn(&proto::mvccpb::event::EventType) = |x| match x {
    proto::mvccpb::event::EventType::Put => {}
    proto::mvccpb::event::EventType::Delete => {}
};
const _: fn() -> proto::quoratepb::ArchiveStatusRequest = || proto::quoratepb::ArchiveStatusRequest {};
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    bool,
    String,
    bool,
    bool,
    i64,
    i64,
    i64,
    i64,
    String,
    bool,
) -> proto::quoratepb::ArchiveStatusResponse =
    |header,
     enabled,
     url,
     encrypted,
     writing,
     revision,
     lag_ms,
     snapshot_time_ms,
     verified_time_ms,
     error,
     incomplete| proto::quoratepb::ArchiveStatusResponse {
        header,
        enabled,
        url,
        encrypted,
        writing,
        revision,
        lag_ms,
        snapshot_time_ms,
        verified_time_ms,
        error,
        incomplete,
    };
const _: fn(String, i64) -> proto::quoratepb::Attempt = |error, took_ms| proto::quoratepb::Attempt { error, took_ms };
const _: fn(i64) -> proto::quoratepb::AuditStatusRequest = |limit| proto::quoratepb::AuditStatusRequest { limit };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    bool,
    String,
    i64,
    i64,
    String,
    Vec<String>,
) -> proto::quoratepb::AuditStatusResponse = |header, enabled, destination, written_lines, lost_lines, error, lines| {
    proto::quoratepb::AuditStatusResponse { header, enabled, destination, written_lines, lost_lines, error, lines }
};
const _: fn() -> proto::quoratepb::AutopilotStatusRequest = || proto::quoratepb::AutopilotStatusRequest {};
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    bool,
    bool,
    i64,
    Vec<proto::quoratepb::MemberHealth>,
    Vec<String>,
    u64,
    bool,
) -> proto::quoratepb::AutopilotStatusResponse =
    |header, enabled, paused, size, members, notes, max_learners, rewrites_settings| {
        proto::quoratepb::AutopilotStatusResponse {
            header,
            enabled,
            paused,
            size,
            members,
            notes,
            max_learners,
            rewrites_settings,
        }
    };
const _: fn(String, String, String, i64, i64, String) -> proto::quoratepb::CertificateFacts =
    |flag, path, subject, not_before_ms, not_after_ms, error| proto::quoratepb::CertificateFacts {
        flag,
        path,
        subject,
        not_before_ms,
        not_after_ms,
        error,
    };
const _: fn(
    Vec<proto::etcdserverpb::Member>,
    u64,
    Vec<proto::quoratepb::MemberFacts>,
    Vec<proto::quoratepb::FailedEndpoint>,
    Vec<proto::quoratepb::Trial>,
    Vec<String>,
    Vec<String>,
    bool,
) -> proto::quoratepb::ClusterFacts =
    |members, members_index, facts, failed_endpoints, trials, untried, split_endpoints, split_has_other_id| {
        proto::quoratepb::ClusterFacts {
            members,
            members_index,
            facts,
            failed_endpoints,
            trials,
            untried,
            split_endpoints,
            split_has_other_id,
        }
    };
const _: fn(u64, i64, i64, u32) -> proto::quoratepb::CompactionHash = |member_id, revision, previous_revision, hash| {
    proto::quoratepb::CompactionHash { member_id, revision, previous_revision, hash }
};
const _: fn(String, bool, String, bool, Vec<String>, String) -> proto::quoratepb::ConflictFacts =
    |membership, membership_outvoted, other_cluster, outnumbered, stopped_steps, strangers| {
        proto::quoratepb::ConflictFacts {
            membership,
            membership_outvoted,
            other_cluster,
            outnumbered,
            stopped_steps,
            strangers,
        }
    };
const _: fn(u64, u64, u64) -> proto::quoratepb::DatabaseRequest =
    |transfer, offset, index_min| proto::quoratepb::DatabaseRequest { transfer, offset, index_min };
const _: fn() -> proto::quoratepb::DiagnoseRequest = || proto::quoratepb::DiagnoseRequest {};
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Option<proto::quoratepb::Diagnosis>,
    Option<proto::quoratepb::ClusterFacts>,
) -> proto::quoratepb::DiagnoseResponse =
    |header, diagnosis, facts| proto::quoratepb::DiagnoseResponse { header, diagnosis, facts };
const _: fn(
    Vec<proto::quoratepb::Finding>,
    Vec<String>,
    u64,
    i64,
    i64,
    i64,
    Vec<String>,
) -> proto::quoratepb::Diagnosis = |findings, unchecked, leader, voters, voters_up, failures_tolerated, data_checks| {
    proto::quoratepb::Diagnosis { findings, unchecked, leader, voters, voters_up, failures_tolerated, data_checks }
};
const _: fn(String) -> proto::quoratepb::DisconnectRequest = |caller| proto::quoratepb::DisconnectRequest { caller };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, i64) -> proto::quoratepb::DisconnectResponse =
    |header, connections| proto::quoratepb::DisconnectResponse { header, connections };
const _: fn(i64, i64, i64, String, i64, String, i64) -> proto::quoratepb::DiskFacts =
    |syncs, slow_syncs, stalled_ms, path, free_bytes, path_without_inodes, commit_ms| proto::quoratepb::DiskFacts {
        syncs,
        slow_syncs,
        stalled_ms,
        path,
        free_bytes,
        path_without_inodes,
        commit_ms,
    };
const _: fn(i32, i64, i64, u64, i64, bytes::Bytes) -> proto::quoratepb::Episode =
    |kind, ended_ms_ago, length_ms, term, revision, detail| proto::quoratepb::Episode {
        kind,
        ended_ms_ago,
        length_ms,
        term,
        revision,
        detail,
    };
const _: fn(String, String) -> proto::quoratepb::FailedEndpoint =
    |endpoint, error| proto::quoratepb::FailedEndpoint { endpoint, error };
const _: fn(String, bool, u64, String, String, String, String, Vec<String>, bool) -> proto::quoratepb::Finding =
    |kind, critical, member_id, title, evidence, consequence, remedy, commands, past| proto::quoratepb::Finding {
        kind,
        critical,
        member_id,
        title,
        evidence,
        consequence,
        remedy,
        commands,
        past,
    };
const _: fn(String, i64, i64, i64, i64, i64, i64) -> proto::quoratepb::Holding =
    |caller, memory_bytes, connections, calls, watchers, leases, waiting_requests| proto::quoratepb::Holding {
        caller,
        memory_bytes,
        connections,
        calls,
        watchers,
        leases,
        waiting_requests,
    };
const _: fn(
    u64,
    String,
    bool,
    bool,
    String,
    String,
    bool,
    bool,
    Vec<proto::quoratepb::StateDigest>,
    u64,
    Vec<proto::quoratepb::CompactionHash>,
    Vec<u64>,
    Vec<u64>,
    Vec<u64>,
    String,
    Vec<u64>,
    bool,
    bool,
    bool,
    String,
    i64,
    bool,
    i64,
    i64,
) -> proto::quoratepb::IntegrityFacts =
    |id,
     damage,
     damage_corrected,
     stalled,
     lost_directory,
     log_damage,
     log_damage_needed,
     verified,
     digests,
     recent_index,
     compaction_hashes,
     equal_ids,
     equal_keys_ids,
     differing_ids,
     difference,
     outvoted_ids,
     disputed,
     wants_repair,
     repairing,
     repair_obstacle,
     repairs_in_last_day,
     paused,
     scrub_percent,
     scrubbed_ms_ago| proto::quoratepb::IntegrityFacts {
        id,
        damage,
        damage_corrected,
        stalled,
        lost_directory,
        log_damage,
        log_damage_needed,
        verified,
        digests,
        recent_index,
        compaction_hashes,
        equal_ids,
        equal_keys_ids,
        differing_ids,
        difference,
        outvoted_ids,
        disputed,
        wants_repair,
        repairing,
        repair_obstacle,
        repairs_in_last_day,
        paused,
        scrub_percent,
        scrubbed_ms_ago,
    };
const _: fn(u64, u64, Option<proto::quoratepb::DatabaseRequest>, u64, bool) -> proto::quoratepb::IntegrityRequest =
    |cluster_id, member_id, database, sender_id, sender_unopened| proto::quoratepb::IntegrityRequest {
        cluster_id,
        member_id,
        database,
        sender_id,
        sender_unopened,
    };
const _: fn(
    Option<proto::quoratepb::IntegrityFacts>,
    String,
    u64,
    bytes::Bytes,
    u64,
    bytes::Bytes,
    u32,
) -> proto::quoratepb::IntegrityResponse = |facts, refusal, transfer, snapshot, database_bytes, part, checksum| {
    proto::quoratepb::IntegrityResponse { facts, refusal, transfer, snapshot, database_bytes, part, checksum }
};
const _: fn(bytes::Bytes, String) -> proto::quoratepb::InvalidServiceKey =
    |key, error| proto::quoratepb::InvalidServiceKey { key, error };
const _: fn(u64, String, i64, i64, i32, bool) -> proto::quoratepb::LinkFacts =
    |to, error, round_trip_us, clock_ahead_ms, cause, drops_large_packets| proto::quoratepb::LinkFacts {
        to,
        error,
        round_trip_us,
        clock_ahead_ms,
        cause,
        drops_large_packets,
    };
const _: fn(bytes::Bytes, i64, i64, i64, i64, i64, String) -> proto::quoratepb::Load =
    |name, calls, errors, received_bytes, sent_bytes, duration_us, address| proto::quoratepb::Load {
        name,
        calls,
        errors,
        received_bytes,
        sent_bytes,
        duration_us,
        address,
    };
const _: fn(
    u64,
    i32,
    String,
    String,
    String,
    u64,
    u64,
    u64,
    u64,
    Vec<proto::etcdserverpb::AlarmMember>,
    Vec<proto::quoratepb::LinkFacts>,
    Option<proto::quoratepb::StoreFacts>,
    Option<proto::quoratepb::DiskFacts>,
    i64,
    Vec<proto::quoratepb::CertificateFacts>,
    Vec<proto::quoratepb::Setting>,
    i64,
    Option<proto::quoratepb::ArchiveStatusResponse>,
    bool,
    String,
    Vec<proto::quoratepb::Shortage>,
    i64,
    i64,
    Option<proto::quoratepb::ServiceFacts>,
    Option<proto::quoratepb::ConflictFacts>,
    Option<proto::quoratepb::IntegrityFacts>,
    Option<proto::quoratepb::Attempt>,
    Option<proto::quoratepb::Attempt>,
    Vec<proto::quoratepb::Episode>,
    Option<proto::quoratepb::SizeFacts>,
    Vec<proto::quoratepb::UnusableFile>,
    String,
    bool,
) -> proto::quoratepb::MemberFacts = |id,
                                      detail,
                                      error,
                                      version,
                                      quorate_version,
                                      leader,
                                      term,
                                      applied_index,
                                      overdue_index,
                                      alarms,
                                      links,
                                      store,
                                      disk,
                                      time_ms,
                                      certificates,
                                      settings,
                                      election_timeout_ms,
                                      archive,
                                      archive_lost_objects,
                                      audit_error,
                                      shortages,
                                      slow_watchers,
                                      invalid_limit_keys,
                                      services,
                                      conflicts,
                                      integrity,
                                      write,
                                      read,
                                      episodes,
                                      size,
                                      unusable_files,
                                      refused_certificate,
                                      has_users| proto::quoratepb::MemberFacts {
    id,
    detail,
    error,
    version,
    quorate_version,
    leader,
    term,
    applied_index,
    overdue_index,
    alarms,
    links,
    store,
    disk,
    time_ms,
    certificates,
    settings,
    election_timeout_ms,
    archive,
    archive_lost_objects,
    audit_error,
    shortages,
    slow_watchers,
    invalid_limit_keys,
    services,
    conflicts,
    integrity,
    write,
    read,
    episodes,
    size,
    unusable_files,
    refused_certificate,
    has_users,
};
const _: fn(u64, String, String, String, u64, u64, bool) -> proto::quoratepb::MemberHealth =
    |id, name, role, state, priority, sync_us, heard| proto::quoratepb::MemberHealth {
        id,
        name,
        role,
        state,
        priority,
        sync_us,
        heard,
    };
const _: fn(Vec<u64>) -> proto::quoratepb::MemberLinks = |connected| proto::quoratepb::MemberLinks { connected };
const _: fn(Option<proto::etcdserverpb::Member>, String, Vec<u64>, bool) -> proto::quoratepb::MemberReadiness =
    |member, error, disconnected, tells_links| proto::quoratepb::MemberReadiness {
        member,
        error,
        disconnected,
        tells_links,
    };
const _: fn(
    u64,
    u64,
    u64,
    u64,
    bool,
    bool,
    bool,
    u64,
    Option<proto::quoratepb::AutopilotStatusResponse>,
    bool,
    u64,
    Vec<String>,
    u64,
    bool,
    Option<proto::quoratepb::MemberLinks>,
    u64,
    bool,
    bool,
) -> proto::quoratepb::MemberReport =
    |id,
     priority,
     syncs,
     syncs_us,
     stopping,
     disk_hangs,
     has_room,
     handover_wait_ms,
     status,
     reads_learner_limit,
     steps,
     stopped_steps,
     max_learners,
     outvoted,
     links,
     applied_index,
     data_unfit,
     writes_stall| proto::quoratepb::MemberReport {
        id,
        priority,
        syncs,
        syncs_us,
        stopping,
        disk_hangs,
        has_room,
        handover_wait_ms,
        status,
        reads_learner_limit,
        steps,
        stopped_steps,
        max_learners,
        outvoted,
        links,
        applied_index,
        data_unfit,
        writes_stall,
    };
const _: fn(bytes::Bytes, i64, i64, i64, i64, i64, i64, i64) -> proto::quoratepb::PrefixUsage =
    |prefix, keys, bytes, writes, watchers, quota_keys, quota_bytes, history_bytes| proto::quoratepb::PrefixUsage {
        prefix,
        keys,
        bytes,
        writes,
        watchers,
        quota_keys,
        quota_bytes,
        history_bytes,
    };
const _: fn() -> proto::quoratepb::ReadinessRequest = || proto::quoratepb::ReadinessRequest {};
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::quoratepb::MemberReadiness>,
) -> proto::quoratepb::ReadinessResponse = |header, members| proto::quoratepb::ReadinessResponse { header, members };
const _: fn(u64) -> proto::quoratepb::RepairRequest = |member_id| proto::quoratepb::RepairRequest { member_id };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, u64) -> proto::quoratepb::RepairResponse =
    |header, donor_id| proto::quoratepb::RepairResponse { header, donor_id };
const _: fn(bytes::Bytes, i64, i64, bool, bytes::Bytes, i64, i64) -> proto::quoratepb::SearchHit =
    |key, mod_revision, value_size, in_key, excerpt, match_start, match_end| proto::quoratepb::SearchHit {
        key,
        mod_revision,
        value_size,
        in_key,
        excerpt,
        match_start,
        match_end,
    };
const _: fn(bytes::Bytes, bytes::Bytes, String, bool, bool, i32, i64, i64, u64) -> proto::quoratepb::SearchRequest =
    |key, range_end, pattern, regex, ignore_case, target, revision, limit, key_offset| {
        proto::quoratepb::SearchRequest {
            key,
            range_end,
            pattern,
            regex,
            ignore_case,
            target,
            revision,
            limit,
            key_offset,
        }
    };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::quoratepb::SearchHit>,
    bytes::Bytes,
    i64,
    i64,
) -> proto::quoratepb::SearchResponse = |header, hits, next_key, revision, scanned| proto::quoratepb::SearchResponse {
    header,
    hits,
    next_key,
    revision,
    scanned,
};
const _: fn(String, i64, String) -> proto::quoratepb::ServiceChange =
    |status, time_ms, output| proto::quoratepb::ServiceChange { status, time_ms, output };
const _: fn(String, String, String, u32, u32, String, bool) -> proto::quoratepb::ServiceCheck =
    |target, interval, timeout, failures, successes, deregister_after, tls_skip_verify| {
        proto::quoratepb::ServiceCheck {
            target,
            interval,
            timeout,
            failures,
            successes,
            deregister_after,
            tls_skip_verify,
        }
    };
const _: fn(i64, Vec<String>, i64, Vec<bytes::Bytes>, i64, i64, i64, i64) -> proto::quoratepb::ServiceFacts =
    |down,
     down_names,
     invalid_keys,
     invalid_names,
     instances,
     critical_instances,
     held_removals,
     unchecked_instances| proto::quoratepb::ServiceFacts {
        down,
        down_names,
        invalid_keys,
        invalid_names,
        instances,
        critical_instances,
        held_removals,
        unchecked_instances,
    };
const _: fn(
    String,
    String,
    String,
    u32,
    Vec<String>,
    Vec<String>,
    u32,
    Option<proto::quoratepb::ServiceCheck>,
    i64,
    String,
    String,
    Vec<proto::quoratepb::ServiceChange>,
    Option<proto::quoratepb::ServiceChange>,
) -> proto::quoratepb::ServiceInstance =
    |service, id, address, port, tags, meta, weight, check, lease, status, maintenance_reason, changes, last_result| {
        proto::quoratepb::ServiceInstance {
            service,
            id,
            address,
            port,
            tags,
            meta,
            weight,
            check,
            lease,
            status,
            maintenance_reason,
            changes,
            last_result,
        }
    };
const _: fn(String, String) -> proto::quoratepb::ServiceInstanceRequest =
    |service, id| proto::quoratepb::ServiceInstanceRequest { service, id };
const _: fn(String, String, bytes::Bytes, bool) -> proto::quoratepb::ServiceListRequest =
    |service, id, after, last_results| proto::quoratepb::ServiceListRequest { service, id, after, last_results };
const _: fn(String, String, bool, String) -> proto::quoratepb::ServiceMaintenanceRequest =
    |service, id, end, reason| proto::quoratepb::ServiceMaintenanceRequest { service, id, end, reason };
const _: fn(Option<proto::quoratepb::ServiceInstance>) -> proto::quoratepb::ServiceRegisterRequest =
    |instance| proto::quoratepb::ServiceRegisterRequest { instance };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Vec<proto::quoratepb::ServiceInstance>,
    Vec<proto::quoratepb::InvalidServiceKey>,
    bytes::Bytes,
) -> proto::quoratepb::ServiceResponse =
    |header, instances, invalid_keys, next| proto::quoratepb::ServiceResponse { header, instances, invalid_keys, next };
const _: fn(String, String) -> proto::quoratepb::Setting = |name, value| proto::quoratepb::Setting { name, value };
const _: fn(i32, bytes::Bytes) -> proto::quoratepb::Shortage = |cause, name| proto::quoratepb::Shortage { cause, name };
const _: fn(i64, Vec<u64>) -> proto::quoratepb::SizeFacts =
    |wanted_voters, permanent_learner_ids| proto::quoratepb::SizeFacts { wanted_voters, permanent_learner_ids };
const _: fn(
    i64,
    String,
    String,
    String,
    bytes::Bytes,
    bytes::Bytes,
    i64,
    i64,
    String,
) -> proto::quoratepb::SlowRequest =
    |time_ms, caller, address, method, key, range_end, duration_us, sent_bytes, code| proto::quoratepb::SlowRequest {
        time_ms,
        caller,
        address,
        method,
        key,
        range_end,
        duration_us,
        sent_bytes,
        code,
    };
const _: fn(u64, i64, i64, i64, u64, i64, u64, u32, u32, u32) -> proto::quoratepb::StateDigest =
    |index, revision, compact_revision, live_keys, records, swept_revision, leases, users, alarms, members| {
        proto::quoratepb::StateDigest {
            index,
            revision,
            compact_revision,
            live_keys,
            records,
            swept_revision,
            leases,
            users,
            alarms,
            members,
        }
    };
const _: fn(i64, i64, i64, i64, i64, bool, Vec<proto::quoratepb::PrefixUsage>) -> proto::quoratepb::StoreFacts =
    |revision, compact_revision, file_bytes, used_bytes, quota_bytes, gets_compacted, history| {
        proto::quoratepb::StoreFacts {
            revision,
            compact_revision,
            file_bytes,
            used_bytes,
            quota_bytes,
            gets_compacted,
            history,
        }
    };
const _: fn(i64) -> proto::quoratepb::TopRequest = |limit| proto::quoratepb::TopRequest { limit };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    i64,
    Vec<proto::quoratepb::Load>,
    Vec<proto::quoratepb::Load>,
    Vec<proto::quoratepb::Load>,
    Vec<proto::quoratepb::SlowRequest>,
    Option<proto::quoratepb::Load>,
    i64,
    Vec<proto::quoratepb::Holding>,
) -> proto::quoratepb::TopResponse =
    |header, window_ms, callers, prefixes, methods, slow_requests, total, members, holdings| {
        proto::quoratepb::TopResponse {
            header,
            window_ms,
            callers,
            prefixes,
            methods,
            slow_requests,
            total,
            members,
            holdings,
        }
    };
const _: fn(
    u64,
    String,
    String,
    Option<proto::quoratepb::Attempt>,
    Option<proto::quoratepb::Attempt>,
    i64,
    Vec<u64>,
    Vec<u64>,
    Option<proto::etcdserverpb::HashKvResponse>,
) -> proto::quoratepb::Trial =
    |member_id, endpoint, error, write, read, revision, member_ids, refused_issuer_ids, hash| proto::quoratepb::Trial {
        member_id,
        endpoint,
        error,
        write,
        read,
        revision,
        member_ids,
        refused_issuer_ids,
        hash,
    };
const _: fn(String, String, String) -> proto::quoratepb::UnusableFile =
    |setting, path, error| proto::quoratepb::UnusableFile { setting, path, error };
const _: fn(bytes::Bytes, i64, i64) -> proto::quoratepb::UsageRequest =
    |prefix, depth, limit| proto::quoratepb::UsageRequest { prefix, depth, limit };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Option<proto::quoratepb::PrefixUsage>,
    Vec<proto::quoratepb::PrefixUsage>,
    bool,
    i64,
    bool,
) -> proto::quoratepb::UsageResponse = |header, total, prefixes, more, window_ms, in_namespace| {
    proto::quoratepb::UsageResponse { header, total, prefixes, more, window_ms, in_namespace }
};
const _: fn(&proto::quoratepb::episode::Kind) = |x| match x {
    proto::quoratepb::episode::Kind::Election => {}
    proto::quoratepb::episode::Kind::Handover => {}
    proto::quoratepb::episode::Kind::Stall => {}
    proto::quoratepb::episode::Kind::Pause => {}
    proto::quoratepb::episode::Kind::SlowSync => {}
    proto::quoratepb::episode::Kind::Crash => {}
    proto::quoratepb::episode::Kind::Restart => {}
    proto::quoratepb::episode::Kind::Deletion => {}
    proto::quoratepb::episode::Kind::RefusedCall => {}
    proto::quoratepb::episode::Kind::SlowCall => {}
    proto::quoratepb::episode::Kind::CutWatch => {}
    proto::quoratepb::episode::Kind::FutureWatch => {}
    proto::quoratepb::episode::Kind::LockWait => {}
};
const _: fn(&proto::quoratepb::link_facts::Cause) = |x| match x {
    proto::quoratepb::link_facts::Cause::Unknown => {}
    proto::quoratepb::link_facts::Cause::OwnCertificate => {}
    proto::quoratepb::link_facts::Cause::OtherCertificate => {}
    proto::quoratepb::link_facts::Cause::Closed => {}
};
const _: fn(&proto::quoratepb::member_facts::Detail) = |x| match x {
    proto::quoratepb::member_facts::Detail::Nothing => {}
    proto::quoratepb::member_facts::Detail::Version => {}
    proto::quoratepb::member_facts::Detail::Status => {}
    proto::quoratepb::member_facts::Detail::All => {}
};
const _: fn(&proto::quoratepb::search_request::Target) = |x| match x {
    proto::quoratepb::search_request::Target::Both => {}
    proto::quoratepb::search_request::Target::Keys => {}
    proto::quoratepb::search_request::Target::Values => {}
};
const _: fn(&proto::quoratepb::shortage::Cause) = |x| match x {
    proto::quoratepb::shortage::Cause::Limit => {}
    proto::quoratepb::shortage::Cause::Memory => {}
    proto::quoratepb::shortage::Cause::Connections => {}
    proto::quoratepb::shortage::Cause::Quota => {}
};
const _: fn(bytes::Bytes, i64, bytes::Bytes) -> proto::v3electionpb::CampaignRequest =
    |name, lease, value| proto::v3electionpb::CampaignRequest { name, lease, value };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Option<proto::v3electionpb::LeaderKey>,
) -> proto::v3electionpb::CampaignResponse = |header, leader| proto::v3electionpb::CampaignResponse { header, leader };
const _: fn(bytes::Bytes, bytes::Bytes, i64, i64) -> proto::v3electionpb::LeaderKey =
    |name, key, rev, lease| proto::v3electionpb::LeaderKey { name, key, rev, lease };
const _: fn(bytes::Bytes) -> proto::v3electionpb::LeaderRequest = |name| proto::v3electionpb::LeaderRequest { name };
const _: fn(
    Option<proto::etcdserverpb::ResponseHeader>,
    Option<proto::mvccpb::KeyValue>,
) -> proto::v3electionpb::LeaderResponse = |header, kv| proto::v3electionpb::LeaderResponse { header, kv };
const _: fn(Option<proto::v3electionpb::LeaderKey>, bytes::Bytes) -> proto::v3electionpb::ProclaimRequest =
    |leader, value| proto::v3electionpb::ProclaimRequest { leader, value };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::v3electionpb::ProclaimResponse =
    |header| proto::v3electionpb::ProclaimResponse { header };
const _: fn(Option<proto::v3electionpb::LeaderKey>) -> proto::v3electionpb::ResignRequest =
    |leader| proto::v3electionpb::ResignRequest { leader };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::v3electionpb::ResignResponse =
    |header| proto::v3electionpb::ResignResponse { header };
const _: fn(bytes::Bytes, i64) -> proto::v3lockpb::LockRequest =
    |name, lease| proto::v3lockpb::LockRequest { name, lease };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>, bytes::Bytes) -> proto::v3lockpb::LockResponse =
    |header, key| proto::v3lockpb::LockResponse { header, key };
const _: fn(bytes::Bytes) -> proto::v3lockpb::UnlockRequest = |key| proto::v3lockpb::UnlockRequest { key };
const _: fn(Option<proto::etcdserverpb::ResponseHeader>) -> proto::v3lockpb::UnlockResponse =
    |header| proto::v3lockpb::UnlockResponse { header };
const _: () = {
    fn f(a0: &client::Client, a1: Option<std::net::SocketAddr>) -> client::Client {
        <client::Client>::with_new_connections(a0, a1)
    }
};
const _: () = {
    async fn f(a0: &client::Config, a1: &str) -> std::io::Result<Vec<std::net::SocketAddr>> {
        <client::Config>::addresses_of(a0, a1).await
    }
};
const _: client::Method<proto::quoratepb::AutopilotStatusRequest, proto::reports::AutopilotStatusResponse> =
    client::methods::reports::AUTOPILOT_STATUS;
const _: client::Method<proto::quoratepb::DiagnoseRequest, proto::reports::DiagnoseResponse> =
    client::methods::reports::DIAGNOSE;
const _: client::Method<proto::quoratepb::ReadinessRequest, proto::reports::ReadinessResponse> =
    client::methods::reports::READINESS;
const _: () = {
    fn f() -> () {
        client::use_https_proxy()
    }
};
const _: fn(i64, i64, i64) -> proto::quoratepb::LatencyFacts =
    |limit_ms, slow_seconds, slow_minutes| proto::quoratepb::LatencyFacts { limit_ms, slow_seconds, slow_minutes };
const _: fn(proto::reports::AutopilotStatusResponse) = |x| {
    let _: Option<proto::etcdserverpb::ResponseHeader> = x.header;
    let _: bool = x.enabled;
    let _: bool = x.paused;
    let _: i64 = x.size;
    let _: Vec<proto::reports::MemberHealth> = x.members;
    let _: Vec<String> = x.notes;
    let _: u64 = x.max_learners;
    let _: bool = x.rewrites_settings;
};
const _: fn(proto::reports::ClusterFacts) = |x| {
    let _: Vec<proto::etcdserverpb::Member> = x.members;
    let _: u64 = x.members_index;
    let _: Vec<proto::reports::MemberFacts> = x.facts;
    let _: Vec<proto::quoratepb::FailedEndpoint> = x.failed_endpoints;
    let _: Vec<proto::quoratepb::Trial> = x.trials;
    let _: Vec<String> = x.untried;
    let _: Vec<String> = x.split_endpoints;
    let _: bool = x.split_has_other_id;
};
const _: fn(proto::reports::DiagnoseResponse) = |x| {
    let _: Option<proto::etcdserverpb::ResponseHeader> = x.header;
    let _: Option<proto::quoratepb::Diagnosis> = x.diagnosis;
    let _: Option<proto::reports::ClusterFacts> = x.facts;
};
const _: fn(proto::reports::Episode) = |x| {
    let _: i32 = x.kind;
    let _: i64 = x.ended_ms_ago;
    let _: i64 = x.length_ms;
    let _: u64 = x.term;
    let _: i64 = x.revision;
    let _: bytes::Bytes = x.detail;
};
const _: fn(proto::reports::IntegrityFacts) = |x| {
    let _: u64 = x.id;
    let _: String = x.damage;
    let _: bool = x.damage_corrected;
    let _: bool = x.stalled;
    let _: String = x.lost_directory;
    let _: String = x.log_damage;
    let _: bool = x.log_damage_needed;
    let _: bool = x.verified;
    let _: Vec<proto::quoratepb::StateDigest> = x.digests;
    let _: u64 = x.recent_index;
    let _: Vec<proto::quoratepb::CompactionHash> = x.compaction_hashes;
    let _: Vec<u64> = x.equal_ids;
    let _: Vec<u64> = x.equal_keys_ids;
    let _: Vec<u64> = x.differing_ids;
    let _: String = x.difference;
    let _: Vec<u64> = x.outvoted_ids;
    let _: bool = x.disputed;
    let _: bool = x.wants_repair;
    let _: bool = x.repairing;
    let _: String = x.repair_obstacle;
    let _: i64 = x.repairs_in_last_day;
    let _: bool = x.paused;
    let _: i64 = x.scrub_percent;
    let _: i64 = x.scrubbed_ms_ago;
    let _: bool = x.overruled;
    let _: bool = x.verdict_lost;
    let _: Vec<String> = x.kept;
    let _: Vec<String> = x.diverged;
};
const _: fn(proto::reports::IntegrityResponse) = |x| {
    let _: Option<proto::reports::IntegrityFacts> = x.facts;
    let _: String = x.refusal;
    let _: u64 = x.transfer;
    let _: bytes::Bytes = x.snapshot;
    let _: u64 = x.database_bytes;
    let _: bytes::Bytes = x.part;
    let _: u32 = x.checksum;
};
const _: fn(proto::reports::LinkFacts) = |x| {
    let _: u64 = x.to;
    let _: String = x.error;
    let _: i64 = x.round_trip_us;
    let _: i64 = x.clock_ahead_ms;
    let _: i32 = x.cause;
    let _: bool = x.drops_large_packets;
    let _: bool = x.has_old_connection;
};
const _: fn(proto::reports::MemberFacts) = |x| {
    let _: u64 = x.id;
    let _: i32 = x.detail;
    let _: String = x.error;
    let _: String = x.version;
    let _: String = x.quorate_version;
    let _: u64 = x.leader;
    let _: u64 = x.term;
    let _: u64 = x.applied_index;
    let _: u64 = x.overdue_index;
    let _: Vec<proto::etcdserverpb::AlarmMember> = x.alarms;
    let _: Vec<proto::reports::LinkFacts> = x.links;
    let _: Option<proto::quoratepb::StoreFacts> = x.store;
    let _: Option<proto::quoratepb::DiskFacts> = x.disk;
    let _: i64 = x.time_ms;
    let _: Vec<proto::quoratepb::CertificateFacts> = x.certificates;
    let _: Vec<proto::quoratepb::Setting> = x.settings;
    let _: i64 = x.election_timeout_ms;
    let _: Option<proto::quoratepb::ArchiveStatusResponse> = x.archive;
    let _: bool = x.archive_lost_objects;
    let _: String = x.audit_error;
    let _: Vec<proto::quoratepb::Shortage> = x.shortages;
    let _: i64 = x.slow_watchers;
    let _: i64 = x.invalid_limit_keys;
    let _: Option<proto::quoratepb::ServiceFacts> = x.services;
    let _: Option<proto::quoratepb::ConflictFacts> = x.conflicts;
    let _: Option<proto::reports::IntegrityFacts> = x.integrity;
    let _: Option<proto::quoratepb::Attempt> = x.write;
    let _: Option<proto::quoratepb::Attempt> = x.read;
    let _: Vec<proto::reports::Episode> = x.episodes;
    let _: Option<proto::quoratepb::SizeFacts> = x.size;
    let _: Vec<proto::quoratepb::UnusableFile> = x.unusable_files;
    let _: String = x.refused_certificate;
    let _: bool = x.has_users;
    let _: bool = x.stopping;
    let _: bool = x.wants_users;
    let _: Vec<String> = x.moved_to;
    let _: bool = x.forces_new_cluster;
    let _: bool = x.has_stale_password;
    let _: bool = x.is_in_memory;
    let _: Option<proto::quoratepb::LatencyFacts> = x.write_latency;
    let _: Option<proto::quoratepb::LatencyFacts> = x.read_latency;
    let _: bool = x.tells_next_start;
    let _: String = x.peer_port_opening;
};
const _: fn(proto::reports::MemberHealth) = |x| {
    let _: u64 = x.id;
    let _: String = x.name;
    let _: String = x.role;
    let _: String = x.state;
    let _: u64 = x.priority;
    let _: u64 = x.sync_us;
    let _: bool = x.heard;
    let _: u64 = x.silent_ms;
};
const _: fn(proto::reports::MemberReadiness) = |x| {
    let _: Option<proto::etcdserverpb::Member> = x.member;
    let _: String = x.error;
    let _: Vec<u64> = x.disconnected;
    let _: bool = x.tells_links;
    let _: String = x.start_obstacle;
    let _: bool = x.tells_all;
};
const _: fn(proto::reports::MemberReport) = |x| {
    let _: u64 = x.id;
    let _: u64 = x.priority;
    let _: u64 = x.syncs;
    let _: u64 = x.syncs_us;
    let _: bool = x.stopping;
    let _: bool = x.disk_hangs;
    let _: bool = x.has_room;
    let _: u64 = x.handover_wait_ms;
    let _: Option<proto::reports::AutopilotStatusResponse> = x.status;
    let _: bool = x.reads_learner_limit;
    let _: u64 = x.steps;
    let _: Vec<String> = x.stopped_steps;
    let _: u64 = x.max_learners;
    let _: bool = x.outvoted;
    let _: Option<proto::quoratepb::MemberLinks> = x.links;
    let _: u64 = x.applied_index;
    let _: bool = x.data_unfit;
    let _: bool = x.writes_stall;
    let _: Vec<u64> = x.doubtful_links;
};
const _: fn(proto::reports::ReadinessResponse) = |x| {
    let _: Option<proto::etcdserverpb::ResponseHeader> = x.header;
    let _: Vec<proto::reports::MemberReadiness> = x.members;
};
const _: &[proto::reports::episode::Kind] = &[
    proto::reports::episode::Kind::Election,
    proto::reports::episode::Kind::Handover,
    proto::reports::episode::Kind::Stall,
    proto::reports::episode::Kind::Pause,
    proto::reports::episode::Kind::SlowSync,
    proto::reports::episode::Kind::Crash,
    proto::reports::episode::Kind::Restart,
    proto::reports::episode::Kind::Deletion,
    proto::reports::episode::Kind::RefusedCall,
    proto::reports::episode::Kind::SlowCall,
    proto::reports::episode::Kind::CutWatch,
    proto::reports::episode::Kind::FutureWatch,
    proto::reports::episode::Kind::LockWait,
    proto::reports::episode::Kind::RefusedHandshake,
    proto::reports::episode::Kind::FailedRenewal,
];
const _: &[proto::reports::link_facts::Cause] = &[
    proto::reports::link_facts::Cause::Unknown,
    proto::reports::link_facts::Cause::OwnCertificate,
    proto::reports::link_facts::Cause::OtherCertificate,
    proto::reports::link_facts::Cause::Closed,
];
const _: &[proto::reports::member_facts::Detail] = &[
    proto::reports::member_facts::Detail::Nothing,
    proto::reports::member_facts::Detail::Version,
    proto::reports::member_facts::Detail::Status,
    proto::reports::member_facts::Detail::All,
];
const _: () = {
    fn f(a0: &client::Client) -> client::Client {
        <client::Client>::accepting_learner(a0)
    }
};
const _: fn(proto::reports::IntegrityFacts) = |x| {
    let _: u64 = x.id;
    let _: String = x.damage;
    let _: bool = x.damage_corrected;
    let _: bool = x.stalled;
    let _: String = x.lost_directory;
    let _: String = x.log_damage;
    let _: bool = x.log_damage_needed;
    let _: bool = x.verified;
    let _: Vec<proto::quoratepb::StateDigest> = x.digests;
    let _: u64 = x.recent_index;
    let _: Vec<proto::quoratepb::CompactionHash> = x.compaction_hashes;
    let _: Vec<u64> = x.equal_ids;
    let _: Vec<u64> = x.equal_keys_ids;
    let _: Vec<u64> = x.differing_ids;
    let _: String = x.difference;
    let _: Vec<u64> = x.outvoted_ids;
    let _: bool = x.disputed;
    let _: bool = x.wants_repair;
    let _: bool = x.repairing;
    let _: String = x.repair_obstacle;
    let _: i64 = x.repairs_in_last_day;
    let _: bool = x.paused;
    let _: i64 = x.scrub_percent;
    let _: i64 = x.scrubbed_ms_ago;
    let _: bool = x.overruled;
    let _: bool = x.verdict_lost;
    let _: Vec<String> = x.kept;
    let _: Vec<String> = x.diverged;
    let _: bool = x.needs_no_hashes;
};
const _: fn(proto::reports::MemberReport) = |x| {
    let _: u64 = x.id;
    let _: u64 = x.priority;
    let _: u64 = x.syncs;
    let _: u64 = x.syncs_us;
    let _: bool = x.stopping;
    let _: bool = x.disk_hangs;
    let _: bool = x.has_room;
    let _: u64 = x.handover_wait_ms;
    let _: Option<proto::reports::AutopilotStatusResponse> = x.status;
    let _: bool = x.reads_learner_limit;
    let _: u64 = x.steps;
    let _: Vec<String> = x.stopped_steps;
    let _: u64 = x.max_learners;
    let _: bool = x.outvoted;
    let _: Option<proto::quoratepb::MemberLinks> = x.links;
    let _: u64 = x.applied_index;
    let _: bool = x.data_unfit;
    let _: bool = x.writes_stall;
    let _: Vec<u64> = x.doubtful_links;
    let _: u64 = x.roles_hash;
};
