//! Kills a server repeatedly while clients write and compact. Afterwards each acknowledged write must exist at its
//! revision, none may be applied twice, acknowledged compactions must hold, and the revision must never have decreased.

use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::configuration::{Configuration, Program};
use crate::cluster::{RECOVERY, member};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::time::Duration;
use testkit::TempDir;
use testkit::cluster::{Address, Cluster, Member};
use tokio::sync::watch;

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
pub async fn run(program: &Program, cycles: u64, seed: u64, port: u16) -> Result<String, BoxError> {
    let scratch = TempDir::new("crash");
    let server = member::new("default", &program.binary, Address::loopback(port), scratch.path())?;
    let mut cluster = Cluster::new([server.with(["--snapshot-count", SNAPSHOT_COUNT])]);
    let configuration = Configuration::apply(program, &mut cluster)?;
    // The server is dropped first, since it uses the files of the configuration.
    let mut server = cluster[0].detach();
    let url = server.client_url();
    let connect = || configuration.connect(&url, LIMIT);
    let mut random = StdRng::seed_from_u64(seed);
    let (mut acknowledged, mut highest, mut unknown, mut compactions) = (Acknowledged::new(), 0, 0, 0);
    start(&mut server, &connect()?).await?;
    for cycle in 0..cycles {
        let progress = watch::Sender::new(Progress::default());
        let mut writers = tokio::task::JoinSet::new();
        for writer in 0..WRITERS {
            writers.spawn(write(connect()?, format!("c{cycle}/w{writer}"), progress.clone()));
        }
        let compactor = tokio::spawn(compact(connect()?, progress.clone()));
        let (writes, mut receiver) = (random.random_range(WRITES), progress.subscribe());
        let enough = receiver.wait_for(|done| done.writes >= writes && done.compactions > 0);
        if tokio::time::timeout(LIMIT, enough).await.is_err() {
            return Err(format!("cycle {cycle}: only {:?} in time:\n{}", *progress.borrow(), server.tail()).into());
        }
        // Otherwise each kill would come right after a response.
        tokio::time::sleep(Duration::from_millis(random.random_range(0..30))).await;
        server.check_not_ended().map_err(|why| format!("cycle {cycle}: {why}"))?;
        server.kill()?;
        while let Some(written) = writers.join_next().await {
            acknowledged.extend(written?);
        }
        compactor.await?;
        let done = *progress.borrow();
        compactions += done.compactions;

        let client = connect()?;
        start(&mut server, &client).await?;
        let (revision, kept) = check(&client, &acknowledged, highest).await?;
        check_compacted(&client, done.compacted).await?;
        (highest, unknown) = (revision, kept - acknowledged.len());
    }
    member::stop(&mut server).await?;
    let mut files = std::fs::read_dir(server.data.join("member/snap"))?.flatten();
    if !files.any(|file| file.path().extension().is_some_and(|extension| extension == "snap")) {
        return Err("the server never took a snapshot".into());
    }
    Ok(format!(
        "crash: seed {seed}, {cycles} kills, {compactions} compactions, all {} acknowledged writes exist, and {unknown} of \
         unknown outcome, revision {highest}",
        acknowledged.len(),
    ))
}

async fn start(server: &mut Member, client: &MemberClient) -> Result<(), BoxError> {
    server.start()?;
    member::wait_until_ready(server, RECOVERY, async || client.get("probe", false).await).await
}

/// Writes new keys until the server stops. Returns the acknowledged writes.
async fn write(client: MemberClient, name: String, progress: watch::Sender<Progress>) -> Acknowledged {
    let mut acknowledged = Acknowledged::new();
    let mut receiver = progress.subscribe();
    for count in 0.. {
        // A compaction takes time for each key. Unlimited writes meanwhile would make the cycles grow exponentially.
        if receiver.wait_for(|done| done.writes < WRITES.end || done.compactions > 0).await.is_err() {
            break;
        }
        let key = format!("{name}/{count:06}");
        let Some(revision) = put(&client, &key).await else { break };
        acknowledged.insert(key, revision);
        progress.send_modify(|done| done.writes += 1);
    }
    acknowledged
}

/// Compacts again and again until the server stops, so that kills interrupt compactions.
async fn compact(client: MemberClient, progress: watch::Sender<Progress>) {
    while let Some(revision) = put(&client, OVERWRITTEN).await {
        if client.compact(revision).await.is_err() {
            return;
        }
        progress.send_modify(|done| (done.compactions, done.compacted) = (done.compactions + 1, revision));
    }
}

/// Returns the revision, or `None` if the write was not acknowledged.
async fn put(client: &MemberClient, key: &str) -> Option<i64> {
    Some(client.put(key, vec![b'x'; 100]).await.ok()?.header?.revision)
}

/// Returns an error unless the revisions before `compacted` are gone, and the newest value of their key is not.
async fn check_compacted(client: &MemberClient, compacted: i64) -> Result<(), BoxError> {
    let at = |revision| RangeRequest { key: OVERWRITTEN.into(), revision, ..Default::default() };
    match client.range(at(compacted - 1)).await {
        Err(status) if status.message().ends_with("required revision has been compacted") => {}
        other => return Err(format!("a read before the compaction at {compacted} returned {other:?}").into()),
    }
    match &client.range(at(0)).await?.kvs[..] {
        [pair] if pair.mod_revision >= compacted => Ok(()),
        other => Err(format!("{OVERWRITTEN} was acknowledged at {compacted} and is {other:?}").into()),
    }
}

/// Returns an error unless all acknowledged writes exist at their revisions. Otherwise returns the revision and the
/// number of keys.
async fn check(client: &MemberClient, acknowledged: &Acknowledged, highest: i64) -> Result<(i64, usize), BoxError> {
    let (mut next, mut found, mut revision) = (b"c".to_vec(), BTreeMap::new(), 0);
    loop {
        let page = page(client, &next).await?;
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

async fn page(client: &MemberClient, from: &[u8]) -> Result<RangeResponse, BoxError> {
    let request =
        RangeRequest { key: from.to_vec().into(), range_end: "d".into(), limit: PAGE_KEYS, ..Default::default() };
    Ok(client.range(request).await?)
}
