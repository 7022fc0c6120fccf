//! Sends a large database to a new member. Both members read and write it page by page, so their memory must not grow
//! with its size. A single member is filled and restarted, and another one joins. The peaks of both count until the new
//! member is a voter. Then the same is checked for a range with an equally large response.

use super::client::MemberClient;
use super::member::{Member, MemberAddress};
use crate::BoxError;
use proto::etcdserverpb::RangeRequest;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::server::tail;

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
    let done = send(binary, scratch.path(), mib, port).await;
    done.map_err(|failure| {
        let logs: Vec<String> = ["m0", "m1"].map(|name| tail(&scratch.path().join(name).with_extension("log"))).into();
        format!("{failure}\n{}", logs.join("\n")).into()
    })
}

async fn send(binary: &Path, folder: &Path, mib: u64, port: u16) -> Result<Transfer, BoxError> {
    let timeout = TIMEOUT + TIMEOUT_PER_MIB * u32::try_from(mib)?;
    let (mut sender, sending) = member(binary, folder, 0, port, mib, timeout)?;
    sender.start()?;
    serves(&sending, timeout).await?;
    let empty = resident(&sender, "VmRSS:")?;
    fill(&sending, mib).await?;
    // Excludes the memory that writing the database needed.
    sender.stop().await?;
    sender.start()?;
    serves(&sending, timeout).await?;
    let idle = resident(&sender, "VmRSS:")?;
    let bytes = sending.status().await?.db_size;
    if u64::try_from(bytes)? < mib << 20 {
        return Err(format!("the database has only {bytes} bytes").into());
    }

    let (mut receiver, receiving) = member(binary, folder, 1, port + 2, mib, timeout)?;
    let id = sending.member_add(&receiver.address.peer_url(), true).await?.member.ok_or("no member was added")?.id;
    receiver.initial = (format!("{},{}", sender.initial.0, receiver.initial.0), "existing");
    forget_peak(&sender)?;
    let began = Instant::now();
    receiver.start()?;
    let deadline = began + timeout;
    while let Err(status) = sending.member_promote(id).await {
        if !status.message().contains("in sync with leader") || Instant::now() > deadline || !receiver.running()? {
            return Err(format!("the new member is not promoted: {status}").into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let took = began.elapsed();
    let sender_memory = Memory { idle, peak: resident(&sender, "VmHWM:")? };
    let receiver_memory = Memory { idle: empty, peak: resident(&receiver, "VmHWM:")? };

    same(&sending, &receiving).await?;
    let log = std::fs::read_to_string(receiver.log())?;
    if !log.contains("received and saved database snapshot") {
        return Err("the new member received log entries instead of a snapshot".into());
    }
    let range = range(&sender, &sending).await?;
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

fn member(
    binary: &Path,
    folder: &Path,
    index: u16,
    port: u16,
    mib: u64,
    timeout: Duration,
) -> Result<(Member, MemberClient), BoxError> {
    let folder = folder.join(format!("m{index}"));
    std::fs::create_dir_all(&folder)?;
    let address = MemberAddress::loopback(port);
    let client = MemberClient::new(&address.client_url(), timeout)?;
    let mut member = Member::new(&format!("m{index}"), binary, address, folder.join("data"));
    let (quota, kept) = (((mib + 256) * 2) << 20, KEPT.to_string());
    member.extra = vec![format!("--quota-backend-bytes={quota}"), "--max-wals=1".to_owned()];
    member.extra.extend([format!("--snapshot-count={kept}"), format!("--snapshot-catchup-entries={kept}")]);
    Ok((member, client))
}

async fn serves(client: &MemberClient, timeout: Duration) -> Result<(), BoxError> {
    let deadline = Instant::now() + timeout;
    while let Err(status) = client.get("probe", false).await {
        if Instant::now() > deadline {
            return Err(format!("a member does not respond: {status}").into());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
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
    member.memory_kib(line).ok_or_else(|| format!("{} has no {line}", member.name).into())
}

/// Resets the peak of the resident memory.
fn forget_peak(member: &Member) -> Result<(), BoxError> {
    let pid = member.pid().ok_or("the sender does not run")?;
    Ok(std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?)
}
