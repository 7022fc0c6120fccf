//! Kills a server repeatedly while clients write and compact. Afterwards each acknowledged write must exist at its
//! revision, none may be applied twice, acknowledged compactions must hold, and the revision must never have decreased.

use crate::BoxError;
use client::rpc::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;
use testkit::TempDir;
use testkit::server::ServerConfig;
use tokio::sync::watch;
use tonic::transport::Channel;

const WRITERS: usize = 20;
/// The number of acknowledged writes after which the server is killed. They are more than lie between two snapshots.
const WRITES: std::ops::Range<usize> = 150..600;
const SNAPSHOT_COUNT: &str = "100";
/// How long the writes of one cycle may take, on a busy machine.
const LIMIT: Duration = Duration::from_mins(2);
/// A key with old revisions, which compactions remove.
const OVERWRITTEN: &str = "overwritten";
/// The number of keys per range when the contents are checked.
const PAGE_KEYS: i64 = 5000;

/// Acknowledged writes: key to revision.
type Acknowledged = BTreeMap<String, i64>;

/// What the server has acknowledged since its last start.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    writes: usize,
    compactions: usize,
    /// The revision of the last compaction.
    compacted: i64,
}

/// Kills the server `cycles` times. Returns a summary, or an error if something was lost.
pub async fn run(binary: &Path, cycles: u64, seed: u64, port: u16) -> Result<String, BoxError> {
    let scratch = TempDir::new("crash");
    let config =
        ServerConfig::new(binary, scratch.path().join("data"), port).with(["--snapshot-count", SNAPSHOT_COUNT]);
    let mut random = StdRng::seed_from_u64(seed);
    let (mut acknowledged, mut highest, mut unknown, mut compactions) = (Acknowledged::new(), 0, 0, 0);
    let mut server = config.start()?;
    for cycle in 0..cycles {
        let progress = watch::Sender::new(Progress::default());
        let mut writers = tokio::task::JoinSet::new();
        for writer in 0..WRITERS {
            writers.spawn(write(config.url(), format!("c{cycle}/w{writer}"), progress.clone()));
        }
        let compactor = tokio::spawn(compact(config.url(), progress.clone()));
        let (writes, mut receiver) = (random.random_range(WRITES), progress.subscribe());
        let enough = receiver.wait_for(|done| done.writes >= writes && done.compactions > 0);
        if tokio::time::timeout(LIMIT, enough).await.is_err() {
            return Err(format!("cycle {cycle}: only {:?} in time:\n{}", *progress.borrow(), server.tail()).into());
        }
        // Otherwise each kill would come right after a response.
        tokio::time::sleep(Duration::from_millis(random.random_range(0..30))).await;
        if !server.alive()? {
            return Err(format!("cycle {cycle}: the server ended by itself:\n{}", server.tail()).into());
        }
        server.kill()?;
        while let Some(written) = writers.join_next().await {
            acknowledged.extend(written?);
        }
        compactor.await?;
        let done = *progress.borrow();
        compactions += done.compactions;

        server = config.start()?;
        let (revision, kept) = check(&config, &acknowledged, highest).await?;
        check_compacted(&config, done.compacted).await?;
        (highest, unknown) = (revision, kept - acknowledged.len());
    }
    server.stop()?;
    let mut files = std::fs::read_dir(config.data.join("member/snap"))?.flatten();
    if !files.any(|file| file.path().extension().is_some_and(|extension| extension == "snap")) {
        return Err("the server never took a snapshot".into());
    }
    Ok(format!(
        "crash: seed {seed}, {cycles} kills, {compactions} compactions, all {} acknowledged writes exist, and {unknown} of \
         unknown outcome, revision {highest}",
        acknowledged.len(),
    ))
}

/// Writes new keys until the server stops. Returns the acknowledged writes.
async fn write(url: String, name: String, progress: watch::Sender<Progress>) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    let Ok(mut kv) = KvClient::connect(url).await else { return acknowledged };
    let mut receiver = progress.subscribe();
    for count in 0.. {
        // A compaction takes time for each key. Unlimited writes meanwhile would make the cycles grow exponentially.
        if receiver.wait_for(|done| done.writes < WRITES.end || done.compactions > 0).await.is_err() {
            break;
        }
        let key = format!("{name}/{count:06}");
        let Some(revision) = put(&mut kv, &key).await else { break };
        acknowledged.insert(key, revision);
        progress.send_modify(|done| done.writes += 1);
    }
    acknowledged
}

/// Compacts again and again until the server stops, so that kills interrupt compactions.
async fn compact(url: String, progress: watch::Sender<Progress>) {
    let Ok(mut kv) = KvClient::connect(url).await else { return };
    while let Some(revision) = put(&mut kv, OVERWRITTEN).await {
        if kv.compact(CompactionRequest { revision, physical: true }).await.is_err() {
            return;
        }
        progress.send_modify(|done| (done.compactions, done.compacted) = (done.compactions + 1, revision));
    }
}

/// Returns the revision, or `None` if the write was not acknowledged.
async fn put(kv: &mut KvClient<Channel>, key: &str) -> Option<i64> {
    let request = PutRequest { key: key.to_owned().into(), value: vec![b'x'; 100].into(), ..Default::default() };
    Some(kv.put(request).await.ok()?.into_inner().header?.revision)
}

/// Returns an error unless the revisions before `compacted` are gone, and the newest value of their key is not.
async fn check_compacted(config: &ServerConfig, compacted: i64) -> Result<(), BoxError> {
    let mut kv = KvClient::connect(config.url()).await?;
    let at = |revision| RangeRequest { key: OVERWRITTEN.into(), revision, ..Default::default() };
    match kv.range(at(compacted - 1)).await {
        Err(status) if status.message().ends_with("required revision has been compacted") => {}
        other => return Err(format!("a read before the compaction at {compacted} returned {other:?}").into()),
    }
    match &kv.range(at(0)).await?.into_inner().kvs[..] {
        [pair] if pair.mod_revision >= compacted => Ok(()),
        other => Err(format!("{OVERWRITTEN} was acknowledged at {compacted} and is {other:?}").into()),
    }
}

/// Returns an error unless all acknowledged writes exist at their revisions. Otherwise returns the revision and the
/// number of keys.
async fn check(config: &ServerConfig, acknowledged: &Acknowledged, highest: i64) -> Result<(i64, usize), BoxError> {
    let mut kv = KvClient::connect(config.url()).await?.max_decoding_message_size(usize::MAX);
    let (mut next, mut found, mut revision) = (b"c".to_vec(), BTreeMap::new(), 0);
    loop {
        let page = page(&mut kv, &next).await?;
        revision = page.header.map_or(revision, |header| header.revision);
        for pair in &page.kvs {
            let key = String::from_utf8(pair.key.to_vec())?;
            if pair.version != 1 {
                return Err(format!("{key} was written {} times", pair.version).into());
            }
            found.insert(key, pair.mod_revision);
        }
        match page.kvs.last() {
            Some(last) if page.more => next = [&last.key[..], b"\0"].concat(),
            _ => break,
        }
    }
    if revision < highest {
        return Err(format!("the revision decreased from {highest} to {revision}").into());
    }
    for (key, revision) in acknowledged {
        match found.get(key) {
            Some(at) if at == revision => {}
            other => return Err(format!("{key} was acknowledged at {revision} and is at {other:?}").into()),
        }
    }
    Ok((revision, found.len()))
}

async fn page(kv: &mut KvClient<Channel>, from: &[u8]) -> Result<proto::etcdserverpb::RangeResponse, BoxError> {
    let request =
        RangeRequest { key: from.to_vec().into(), range_end: "d".into(), limit: PAGE_KEYS, ..Default::default() };
    Ok(kv.range(request).await?.into_inner())
}
