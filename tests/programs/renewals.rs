//! Renewals of leases that arrive faster than they are answered.

use crate::common::Server;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use testkit::TempDir;
use tokio::task::JoinSet;

#[tokio::test]
async fn each_of_many_streams_gets_all_its_responses_in_order() {
    let scratch = TempDir::new("renewals");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let mut leases = LeaseClient::new(server.channel().await);
    leases.lease_grant(LeaseGrantRequest { id: 7, ttl: 600 }).await.expect("granted");
    let renew = async |mut leases: LeaseClient<tonic::transport::Channel>| {
        let requests = tokio_stream::iter(Vec::from_iter((1..600).map(|id| LeaseKeepAliveRequest { id })));
        let mut responses = leases.lease_keep_alive(requests).await.expect("a stream").into_inner();
        for id in 1..600 {
            let response = responses.message().await.expect("no refusal").expect("a response");
            assert_eq!((response.id, response.ttl), (id, if id == 7 { 600 } else { 0 }));
        }
        assert_eq!(responses.message().await.expect("the end"), None);
    };
    JoinSet::from_iter((0..20).map(|_| renew(leases.clone()))).join_all().await;
    server.stop();
}
