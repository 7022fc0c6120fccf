//! A member with a large database starts from its key index file.

use crate::common::{Server, get, put, until};
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use testkit::TempDir;

#[tokio::test]
async fn keys_and_their_leases_come_back_from_the_file() {
    let scratch = TempDir::new("key-index");
    let data = scratch.path().join("m1.etcd");
    let file = data.join("member/key-index");
    let server = Server::start(&data, &[]).await;
    let mut kv = server.kv().await;
    for number in 0..65 {
        put(&mut kv, &format!("k{}", number % 60), vec![number; 1 << 20]).await.expect("put");
    }
    // The file is written bit by bit, with the commits after the one that has made the database large.
    until("the file", async || {
        put(&mut kv, "more", vec![0]).await.expect("put");
        file.exists().then_some(())
    })
    .await;
    LeaseClient::new(server.channel().await).lease_grant(LeaseGrantRequest { ttl: 600, id: 7 }).await.expect("a lease");
    kv.put(PutRequest { key: "leased".into(), lease: 7, ..Default::default() }).await.expect("put");
    let before = get(&mut kv, "k3").await.kvs;
    server.stop();
    let outdated = std::fs::read(&file).expect("the file");

    let server = Server::start(&data, &[]).await;
    let mut kv = server.kv().await;
    assert_eq!(server.log().matches("loaded key index").count(), 1);
    assert!(get(&mut kv, "k3").await.kvs == before);
    assert_eq!(get(&mut kv, "leased").await.count, 1);
    LeaseClient::new(server.channel().await).lease_revoke(LeaseRevokeRequest { id: 7 }).await.expect("revoked");
    server.stop();

    std::fs::write(&file, outdated).expect("written");
    let server = Server::start(&data, &[]).await;
    assert!(server.log().contains("the database has changed since the file was written"));
    assert_eq!(get(&mut server.kv().await, "leased").await.count, 0);
    server.stop();
}
