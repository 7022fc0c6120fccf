//! Sends a large database to a new member. Both members read and write it page by page, so their memory must not grow
//! with its size. A single member is filled and restarted, and another one joins. The peaks of both count until the new
//! member is a voter. Then the same is checked for a range with an equally large response.

use super::client::MemberClient;
use super::connected::ConnectedMember;
use super::member;
use crate::BoxError;
use proto::etcdserverpb::RangeRequest;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::cluster::{Cluster, Member, initial_cluster};

/// The numbers of the two members.
const SENDER: usize = 0;
const RECEIVER: usize = 1;
/// The size of a value.
const VALUE: usize = 1 << 20;
/// The number of concurrent writes.
const WRITERS: u64 = 16;
/// The number of log entries that the sender keeps, too few for a new member.
const KEPT: u64 = 4;
/// The limit for the sender's additional memory compared with an idle member of the same size, in KiB: its page cache
/// (32 MiB), the log entries that it keeps, and the buffered parts of the stream.
pub const SENDER_KIB: u64 = 64 << 10;
/// The limit for the receiver's additional memory compared with an empty member, in KiB: the page caches of the old and
/// of the received database, the entries that follow, and the buffered parts of the stream.
pub const RECEIVER_KIB: u64 = 96 << 10;
/// The limit for the additional memory of a range, in KiB: a batch of its records, the page cache, and the buffered
/// parts of the response.
pub const RANGE_KIB: u64 = 64 << 10;
/// The number of keys in the range, with [`VALUE`] bytes each.
const RANGE_KEYS: i64 = 256;
/// The timeout of a step: a constant part, and a part per MiB.
const TIMEOUT: Duration = Duration::from_mins(2);
const TIMEOUT_PER_MIB: Duration = Duration::from_millis(500);

/// Resident memory in KiB.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    pub idle: u64,
    pub peak: u64,
}

impl Memory {
    /// The growth of the memory.
    pub fn above(self) -> u64 {
        self.peak.saturating_sub(self.idle)
    }
}

/// The result of a run.
#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    /// The size of the sent database.
    pub bytes: i64,
    /// The time from the start of the new member until it was a voter.
    pub took: Duration,
    pub sender: Memory,
    pub receiver: Memory,
    /// The sender's memory while a client reads much of the database in one response.
    pub range: Memory,
}

/// Sends a database of about this size, with ports from `port` on.
pub async fn run(binary: &Path, mib: u64, port: u16) -> Result<Transfer, BoxError> {
    let scratch = TempDir::new("transfer");
    let timeout = TIMEOUT + TIMEOUT_PER_MIB * u32::try_from(mib)?;
    let (quota, kept) = (((mib + 256) * 2) << 20, KEPT.to_string());
    let mut cluster = Cluster::default();
    for index in 0..2 {
        let member = member::new(&format!("m{index}"), binary, member::address(port, index), scratch.path())?
            .with([format!("--quota-backend-bytes={quota}"), "--max-wals=1".to_owned()])
            .with([format!("--snapshot-count={kept}"), format!("--snapshot-catchup-entries={kept}")]);
        cluster.insert(index, ConnectedMember::new(member, timeout)?);
    }
    let done = send(&mut cluster, mib, timeout).await;
    done.map_err(|failure| format!("{failure}\n{}", cluster.tails()).into())
}

async fn send(cluster: &mut Cluster<ConnectedMember>, mib: u64, timeout: Duration) -> Result<Transfer, BoxError> {
    let (sending, receiving) = (cluster[SENDER].client.clone(), cluster[RECEIVER].client.clone());
    let sender = &mut cluster[SENDER];
    sender.process.start()?;
    sender.ready_within(timeout).await?;
    let empty = resident(&sender.process, "VmRSS:")?;
    fill(&sending, mib).await?;
    // Excludes the memory that writing the database needed.
    member::stop(&mut sender.process).await?;
    sender.process.start()?;
    sender.ready_within(timeout).await?;
    let idle = resident(&sender.process, "VmRSS:")?;
    let bytes = sending.status().await?.db_size;
    if u64::try_from(bytes)? < mib << 20 {
        return Err(format!("the database has only {bytes} bytes").into());
    }

    forget_peak(&cluster[SENDER].process)?;
    let both = initial_cluster(cluster.members());
    let receiver = &mut cluster[RECEIVER].process;
    let id = sending.member_add(&receiver.peer_url(), true).await?.member.ok_or("no member was added")?.id;
    receiver.join(both);
    let began = Instant::now();
    receiver.start()?;
    let deadline = began + timeout;
    while let Err(status) = sending.member_promote(id).await {
        if !status.message().contains("in sync with leader") || Instant::now() > deadline || !receiver.is_running()? {
            return Err(format!("the new member is not promoted: {status}").into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let took = began.elapsed();
    let (sender, receiver) = (&cluster[SENDER].process, &cluster[RECEIVER].process);
    let sender_memory = Memory { idle, peak: resident(sender, "VmHWM:")? };
    let receiver_memory = Memory { idle: empty, peak: resident(receiver, "VmHWM:")? };

    same(&sending, &receiving).await?;
    if !receiver.log().contains("received and saved database snapshot") {
        return Err("the new member received log entries instead of a snapshot".into());
    }
    let range = range(sender, &sending).await?;
    Ok(Transfer { bytes, took, sender: sender_memory, receiver: receiver_memory, range })
}

async fn range(member: &Member, client: &MemberClient) -> Result<Memory, BoxError> {
    forget_peak(member)?;
    let idle = resident(member, "VmRSS:")?;
    let all = RangeRequest { key: "big/".into(), range_end: "big0".into(), limit: RANGE_KEYS, ..Default::default() };
    let found = client.range(all).await?.kvs.iter().filter(|kv| kv.value.len() == VALUE).count();
    if found != RANGE_KEYS as usize {
        return Err(format!("a range returned {found} keys instead of {RANGE_KEYS}").into());
    }
    Ok(Memory { idle, peak: resident(member, "VmHWM:")? })
}

/// Writes `mib` different values of 1 MiB.
async fn fill(client: &MemberClient, mib: u64) -> Result<(), BoxError> {
    let mut writers = tokio::task::JoinSet::new();
    for first in 0..WRITERS {
        let (client, mut random) = (client.clone(), SmallRng::seed_from_u64(first));
        writers.spawn(async move {
            for number in (first..mib).step_by(WRITERS as usize) {
                let mut value = vec![0; VALUE];
                random.fill_bytes(&mut value);
                client.put(&format!("big/{number:08}"), value).await?;
            }
            Ok::<_, tonic::Status>(())
        });
    }
    while let Some(done) = writers.join_next().await {
        done??;
    }
    Ok(())
}

/// Checks that both members have the same hash at the newest revision.
async fn same(one: &MemberClient, other: &MemberClient) -> Result<(), BoxError> {
    let mut hashes = Vec::new();
    let revision = one.get("probe", false).await?.header.map_or(0, |header| header.revision);
    for client in [one, other] {
        // Waits until this member has applied the revision.
        client.get("probe", false).await?;
        hashes.push(client.hash_kv(revision).await?.hash);
    }
    if hashes[0] == hashes[1] { Ok(()) } else { Err(format!("the hashes differ: {hashes:?}").into()) }
}

fn resident(member: &Member, line: &str) -> Result<u64, BoxError> {
    member::memory_kib(member, line).ok_or_else(|| format!("{} has no {line}", member.name).into())
}

/// Resets the peak of the resident memory.
fn forget_peak(member: &Member) -> Result<(), BoxError> {
    let pid = member.pid()?;
    Ok(std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?)
}
