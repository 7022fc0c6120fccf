//! Upgrades a data directory of etcd 3.5 to 3.7 with Quorate: members of etcd 3.7 can join, and can start on the
//! directory afterwards.

use crate::BoxError;
use crate::cluster::client::MemberClient;
use crate::cluster::{hashes, member};
use crate::v2::Connection;
use crate::v2::tree::ask;
use crate::workload::{self, Contents};
use std::path::Path;
use std::time::{Duration, Instant};
use testkit::server::ServerConfig;

const STEPS: usize = 200;
/// How long an upgrade of the cluster version may take. The leader checks the members' versions every four seconds.
const RAISING: Duration = Duration::from_secs(30);
const CALL: Duration = Duration::from_secs(8);

/// A server that runs on the directory for a while.
struct Step<'a> {
    name: &'a str,
    binary: &'a Path,
    /// The cluster version that it must reach.
    version: &'a str,
    flags: &'a [&'a str],
}

/// The directories of the programs.
pub struct Programs<'a> {
    pub ours: &'a Path,
    pub v3_5: &'a Path,
    pub v3_6: Option<&'a Path>,
    pub v3_7: &'a Path,
}

/// Runs both upgrades. Returns the names of the tests that passed.
pub async fn run(sides: &Programs<'_>, scratch: &Path, port: u16) -> Result<Vec<String>, BoxError> {
    let binaries = |folder: &Path| folder.join("etcd");
    let (ours, old, new) = (binaries(sides.ours), binaries(sides.v3_5), binaries(sides.v3_7));
    let turn = |name, binary, version| Step { name, binary, version, flags: &[] };
    let with_v2 = Step { flags: &["--enable-v2=true"], ..turn("3.5 with v2 keys", &old, "3.5.0") };
    let (raising, taking) = (turn("ours", &ours, "3.7.0"), turn("3.7", &new, "3.7.0"));
    let mut passed = vec![chain(&[&with_v2, &raising, &taking], &new, &scratch.join("raised"), port).await?];
    if let Some(folder) = sides.v3_6 {
        let middle = binaries(folder);
        let (first, second) = (turn("3.5", &old, "3.5.0"), turn("3.6", &middle, "3.6.0"));
        let turns = [&first, &second, &raising, &taking];
        passed.push(chain(&turns, &new, &scratch.join("raised-twice"), port).await?);
    }
    Ok(passed)
}

/// Starts the servers in turn. Each must show the contents that the last one left. While Quorate runs, a member of etcd
/// 3.7 joins and leaves again.
async fn chain(turns: &[&Step<'_>], newest: &Path, data: &Path, port: u16) -> Result<String, BoxError> {
    let mut left: Option<Contents> = None;
    let names: Vec<&str> = turns.iter().map(|turn| turn.name).collect();
    let name = names.join(", then ");
    for (index, turn) in turns.iter().enumerate() {
        let describe = |what: &str| format!("{name}: {} {what}", turn.name);
        let config = ServerConfig::new(turn.binary, data, port).with(turn.flags.iter().copied());
        let server = config.start().map_err(|failure| format!("{}: {failure}", describe("does not start")))?;
        let channel = workload::connect(config.url()).await?;
        let found = workload::contents(&channel).await?;
        if let Some(left) = left.take()
            && left != found
        {
            return Err(format!("{}: {found:?} instead of {left:?}", describe("has other contents")).into());
        }
        workload::run(&channel, index as u64, STEPS).await?;
        if !turn.flags.is_empty() {
            ask(port, "PUT", "/key", "value=x")?;
        }
        wait_for_version(port, turn.version).await?;
        if turn.name == "ours" {
            let joined = join(newest, &config, &data.with_extension("joined")).await;
            joined.map_err(|failure| format!("{}: {failure}", describe("cannot be joined by 3.7")))?;
        }
        left = Some(workload::contents(&channel).await?);
        // The next server starts after a crash.
        server.kill()?;
    }
    Ok(format!("{name}, on one directory"))
}

/// Waits for a cluster version, which the leader writes to the log once it knows the versions of all members.
async fn wait_for_version(port: u16, version: &str) -> Result<(), BoxError> {
    let wanted = format!("\"etcdcluster\":\"{version}\"");
    let deadline = Instant::now() + RAISING;
    loop {
        let answer = Connection::open(port)?.ask("GET", "/version", &[], b"")?;
        let text = String::from_utf8_lossy(&answer.body).into_owned();
        if text.contains(&wanted) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("the cluster version stays at {text}").into());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A new member with this program joins, receives the contents, becomes a voter, and is removed again.
async fn join(binary: &Path, first: &ServerConfig, folder: &Path) -> Result<(), BoxError> {
    let mut member = member::new("joined", binary, member::address(first.port, 1), folder)?;
    let (known, new) = (MemberClient::new(&first.url(), CALL)?, MemberClient::new(&member.client_url(), CALL)?);
    let added = known.member_add(&member.peer_url(), true).await?;
    let id = member::join(&mut member, &added);
    member.start()?;
    let deadline = Instant::now() + RAISING;
    while let Err(refusal) = known.member_promote(id).await {
        if !member.is_running()? || Instant::now() > deadline {
            return Err(format!("{refusal}\n{}", member.tail()).into());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    hashes::compare(&[&known, &new]).await?;
    // As in etcd, members that have been connected for less than five seconds count as unhealthy, and the removal is
    // refused.
    let deadline = Instant::now() + RAISING;
    while let Err(refusal) = known.member_remove(id).await {
        if !refusal.to_string().contains("unhealthy cluster") || Instant::now() > deadline {
            return Err(refusal.into());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(member.kill()?)
}
