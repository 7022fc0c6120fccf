//! Random data on the ports, and malformed and oversized messages.

use super::{Report, count_keys, no_panic, put_keys};
use crate::BoxError;
use crate::{raw, workload};
use client::rpc::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::PutRequest;
use rand::rngs::StdRng;
use rand::{Rng, RngExt, SeedableRng};
use testkit::server::ServerConfig;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::Channel;

const METHODS: [&str; 24] = [
    "etcdserverpb.KV/Range",
    "etcdserverpb.KV/RangeStream",
    "etcdserverpb.KV/Put",
    "etcdserverpb.KV/DeleteRange",
    "etcdserverpb.KV/Txn",
    "etcdserverpb.KV/Compact",
    "etcdserverpb.Watch/Watch",
    "etcdserverpb.Lease/LeaseGrant",
    "etcdserverpb.Lease/LeaseRevoke",
    "etcdserverpb.Lease/LeaseKeepAlive",
    "etcdserverpb.Lease/LeaseTimeToLive",
    "etcdserverpb.Lease/LeaseLeases",
    "etcdserverpb.Cluster/MemberList",
    "etcdserverpb.Maintenance/Alarm",
    "etcdserverpb.Maintenance/Status",
    "etcdserverpb.Maintenance/Hash",
    "etcdserverpb.Maintenance/HashKV",
    "etcdserverpb.Maintenance/MoveLeader",
    "v3lockpb.Lock/Unlock",
    "v3electionpb.Election/Proclaim",
    "v3electionpb.Election/Resign",
    "v3electionpb.Election/Leader",
    "grpc.health.v1.Health/Check",
    "no.such.Service/Method",
];

/// Runs the tests.
pub async fn all(config: &ServerConfig, report: &mut Report, rounds: usize) -> Result<(), BoxError> {
    let mut server = config.start()?;
    let channel = workload::connect(config.url()).await?;
    put_keys(&channel, 50).await?;
    let mut random = StdRng::seed_from_u64(7);
    for port in [config.port, config.port + 1] {
        for _ in 0..rounds {
            garbage(port, &mut random).await?;
        }
    }
    report.pass("random data on the client and the peer port");
    for method in METHODS {
        for _ in 0..rounds / 10 + 1 {
            malformed(&channel, method, &mut random).await?;
        }
    }
    report.pass("malformed messages to each method");
    oversized(&channel).await?;
    report.pass("oversized requests");
    if !server.alive()? || count_keys(&channel).await? != 50 {
        return Err("the server or its data did not survive".into());
    }
    server.stop()?;
    no_panic(&config.log(), "random data on the ports")
}

/// Sends random bytes on a new connection: at its beginning, after an HTTP/2 preface, or after the beginning of an
/// HTTP/1 request.
async fn garbage(port: u16, random: &mut StdRng) -> Result<(), BoxError> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
    let mut bytes = match random.random_range(0..4) {
        0 => b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec(),
        1 => b"GET /health HTTP/1.1\r\nHost: x\r\n".to_vec(),
        2 => b"POST /etcdserverpb.KV/Put HTTP/1.1\r\nContent-Length: 99999999999999999999\r\n".to_vec(),
        _ => Vec::new(),
    };
    let mut noise = vec![0; random.random_range(1..4000)];
    random.fill_bytes(&mut noise);
    bytes.extend(noise);
    // The server may close the connection before it has read everything.
    let _written = stream.write_all(&bytes).await;
    let _shut = stream.shutdown().await;
    let mut answer = Vec::new();
    let _read = stream.read_to_end(&mut answer).await;
    Ok(())
}

/// Sends random bytes as the message of a method. The server must return an error that fits.
async fn malformed(channel: &Channel, method: &str, random: &mut StdRng) -> Result<(), BoxError> {
    let mut bytes = vec![0; random.random_range(0..300)];
    random.fill_bytes(&mut bytes);
    // An invalid field: its number is 0.
    bytes.insert(0, 0x02);
    let outcome = raw::call(channel, method, bytes.into(), Default::default()).await;
    match outcome {
        Err(status) if matches!(status.code(), Code::Internal | Code::Unimplemented | Code::Unknown) => Ok(()),
        other => Err(format!("{method} returned {other:?} for a malformed message").into()),
    }
}

async fn oversized(channel: &Channel) -> Result<(), BoxError> {
    let put = |bytes| PutRequest { key: "large".into(), value: vec![b'x'; bytes].into(), ..Default::default() };
    let mut kv = KvClient::new(channel.clone());
    for (bytes, code, text) in [
        (1_572_864, Code::InvalidArgument, "etcdserver: request is too large"),
        (3_000_000, Code::ResourceExhausted, "grpc: received message larger than max (3000012 vs. 2097152)"),
    ] {
        match kv.put(put(bytes)).await {
            Err(status) if status.code() == code && status.message() == text => {}
            other => return Err(format!("a value of {bytes} bytes: {other:?}").into()),
        }
    }
    Ok(())
}
