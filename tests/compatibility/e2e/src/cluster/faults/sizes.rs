//! Clusters of other sizes start and survive the loss of a minority. One of four members that is split into halves only
//! serves requests that need no majority.

use super::isolated::{ClusterOptions, DiskKind, IsolatedCluster};
use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::configuration::Program;
use crate::cluster::{connected, hashes, keep_logs};
use std::time::{Duration, Instant};
use testkit::TempDir;

/// Longer than a member takes to refuse a request because there is no leader.
const REFUSAL: Duration = Duration::from_secs(20);
/// How long the remaining members may take to accept writes.
const TAKEOVER: Duration = Duration::from_secs(30);

async fn form(program: &Program, size: usize, scratch: &TempDir) -> Result<IsolatedCluster, BoxError> {
    let form = ClusterOptions {
        program: program.clone(),
        size,
        disk: DiskKind::Plain,
        proxies: false,
        extra: vec![],
        seed: size as u64,
    };
    IsolatedCluster::form(&form, scratch.path()).await
}

/// A cluster of this size loses a minority that includes the leader, continues, and recovers. A cluster of two stops
/// accepting writes until the lost member is back.
pub async fn survives(program: &Program, size: usize) -> Result<(), BoxError> {
    let began = Instant::now();
    let scratch = TempDir::new(&format!("size-{size}"));
    let mut cluster = form(program, size, &scratch).await?;
    let formed = began.elapsed().as_secs_f64();
    let done = lose_and_return(&mut cluster).await;
    if done.is_err() {
        keep_logs(scratch.path());
    }
    done.map_err(|failure| format!("{size} members: {failure}"))?;
    no_panics(&cluster)?;
    println!("ok: {size} members, formed in {formed:.1} s, {:.1} s in all", began.elapsed().as_secs_f64());
    Ok(())
}

fn no_panics(cluster: &IsolatedCluster) -> Result<(), BoxError> {
    let panics = cluster.members.panics();
    if panics.is_empty() { Ok(()) } else { Err(panics.join(", ").into()) }
}

async fn lose_and_return(cluster: &mut IsolatedCluster) -> Result<(), BoxError> {
    let size = cluster.size();
    for member in 0..size {
        cluster.client(member).put(&format!("before/{member}"), "x").await?;
    }
    connected::same_hashes(&cluster.members).await?;
    let leader = connected::leader(&cluster.members).await?;
    let lost: Vec<usize> = (0..(size - cluster.quorum()).max(1)).map(|offset| (leader + offset) % size).collect();
    for member in &lost {
        cluster.members[*member].process.kill()?;
    }
    let left: Vec<usize> = (0..size).filter(|member| !lost.contains(member)).collect();
    if left.len() >= cluster.quorum() {
        for member in &left {
            written(cluster.client(*member), &format!("without/{member}")).await?;
        }
        let rest: Vec<&MemberClient> = left.iter().map(|member| cluster.client(*member)).collect();
        hashes::compare(&rest).await?;
    } else {
        for member in &left {
            refuses(cluster.client(*member)).await?;
        }
    }
    connected::start(&mut cluster.members).await?;
    connected::same_hashes(&cluster.members).await?;
    for member in 0..size {
        let seen = cluster.client(member).all().await?.kvs.len();
        let written = size + if left.len() >= cluster.quorum() { left.len() } else { 0 };
        // A refused write may have been executed after the cluster recovered.
        if seen < written {
            return Err(format!("only {seen} of {written} keys exist").into());
        }
        cluster.client(member).put(&format!("after/{member}"), "x").await?;
    }
    connected::same_hashes(&cluster.members).await?;
    Ok(())
}

/// Repeats a write until it succeeds.
async fn written(client: &MemberClient, key: &str) -> Result<(), BoxError> {
    let deadline = Instant::now() + TAKEOVER;
    loop {
        match client.put(key, "x").await {
            Ok(_) => return Ok(()),
            Err(status) if Instant::now() > deadline => return Err(format!("no write succeeds: {status}").into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
}

/// A member without a majority refuses writes and linearizable reads with the right errors, and responds to
/// serializable reads.
async fn refuses(client: &MemberClient) -> Result<(), BoxError> {
    let patient = client.limited(REFUSAL);
    let (put, read, old) =
        tokio::join!(patient.put("refused", "x"), patient.get("before/0", false), client.get("before/0", true));
    for (what, refusal) in [("a write", put.err()), ("a linearizable read", read.err())] {
        let Some(status) = refusal else { return Err(format!("{what} succeeded without a majority").into()) };
        // As in etcd, this is the error of a write if no leader is known. A write that was already on its way to the
        // lost leader times out.
        let found_none =
            status.code() == tonic::Code::DeadlineExceeded && status.message() == "context deadline exceeded";
        let is_told = status.code() == tonic::Code::Unavailable && status.message().starts_with("etcdserver: ");
        if !(is_told || found_none && what == "a write") {
            return Err(format!("{what} was refused with {status:?}").into());
        }
    }
    match old {
        Ok(answer) if answer.kvs.len() == 1 => Ok(()),
        other => Err(format!("a serializable read returned {other:?}").into()),
    }
}

/// Splits four members into halves. Neither accepts writes, both respond to serializable reads, and together they
/// continue.
pub async fn split_of_four(program: &Program) -> Result<(), BoxError> {
    let scratch = TempDir::new("split");
    let mut cluster = form(program, 4, &scratch).await?;
    let done = split_and_heal(&mut cluster).await;
    if done.is_err() {
        keep_logs(scratch.path());
    }
    done.map_err(|failure| format!("a split of four: {failure}"))?;
    no_panics(&cluster)?;
    println!("ok: four members in two halves refuse writes, serve serializable reads, and recover");
    Ok(())
}

async fn split_and_heal(cluster: &mut IsolatedCluster) -> Result<(), BoxError> {
    cluster.client(0).put("before/0", "x").await?;
    connected::same_hashes(&cluster.members).await?;
    let leader = connected::leader(&cluster.members).await?;
    cluster.network.split(&[leader, (leader + 1) % 4]);
    cluster.network.apply()?;
    // Until the leader's election timeout has passed, it neither completes nor refuses a write.
    let (a, b, c, d) = tokio::join!(
        refuses(cluster.client(0)),
        refuses(cluster.client(1)),
        refuses(cluster.client(2)),
        refuses(cluster.client(3))
    );
    a.and(b).and(c).and(d)?;
    cluster.network.heal()?;
    connected::ready(&mut cluster.members).await?;
    for member in 0..4 {
        written(cluster.client(member), &format!("after/{member}")).await?;
    }
    connected::same_hashes(&cluster.members).await?;
    Ok(())
}
