//! Three members with default flags, whose processes, links and disks can fail.

use crate::BoxError;
use crate::cluster::status;
use crate::grpc::Connection;
use prost::Message;
use proto::etcdserverpb::{MoveLeaderRequest, RangeRequest};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use testkit::TempDir;
use testkit::server::{Server, Signal};
use tokio::time::{Instant, sleep, timeout};

pub const COUNT: usize = 3;

/// Member N runs in the group with this ID plus N, by which the packet filter knows who has opened a connection.
const FIRST_GROUP: u32 = 62_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a step of the set-up may take on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// The members listen on fixed ports, since the network is the measurement's own.
pub fn client_url(member: usize) -> String {
    format!("http://127.0.0.1:{}", 22_700 + member)
}

fn peer_port(member: usize) -> usize {
    22_800 + member
}

/// Packets between two members that the filter drops.
#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// All packets from one member to another, whichever of them has opened the connection.
    Packets { from: usize, to: usize },
    /// The connections that one member opens to another, as behind a firewall.
    Connections { from: usize, to: usize },
}

impl Loss {
    fn rules(self) -> String {
        let rule = |opener: usize, side: &str, listener: usize| {
            format!("ct mark {} tcp {side} {} drop;", opener + 1, peer_port(listener))
        };
        match self {
            Loss::Packets { from, to } => rule(from, "dport", to) + &rule(to, "sport", from),
            Loss::Connections { from, to } => rule(from, "dport", to),
        }
    }
}

/// The members are killed when this is dropped.
pub struct Members {
    programs: [PathBuf; COUNT],
    servers: Vec<Server>,
    pub ids: [u64; COUNT],
    folder: TempDir,
}

impl Members {
    /// Starts a cluster that member 0 leads.
    pub async fn start(programs: &[PathBuf; COUNT]) -> Result<Members, BoxError> {
        drop_packets(&[]).await?;
        let folder = TempDir::new("bench-failover");
        let mut members = Members { programs: programs.clone(), servers: Vec::new(), ids: [0; COUNT], folder };
        members.servers = (0..COUNT).map(|member| members.spawn(member)).collect::<Result<_, _>>()?;
        for member in 0..COUNT {
            members.await_reads(member).await?;
            members.ids[member] = status(&client_url(member)).await?.header.unwrap_or_default().member_id;
        }
        insist(async || members.move_leader(0).await).await?;
        Ok(members)
    }

    fn spawn(&self, member: usize) -> Result<Server, String> {
        let peer_url = |member: usize| format!("http://127.0.0.1:{}", peer_port(member));
        let cluster = Vec::from_iter((0..COUNT).map(|member| format!("m{member}={}", peer_url(member))));
        let data = self.folder.path().join(format!("m{member}"));
        let mut command = Command::new(&self.programs[member]);
        command.gid(FIRST_GROUP + member as u32).args([
            format!("--name=m{member}"),
            format!("--data-dir={}", data.display()),
            format!("--initial-cluster={}", cluster.join(",")),
            format!("--listen-client-urls={}", client_url(member)),
            format!("--advertise-client-urls={}", client_url(member)),
            format!("--listen-peer-urls={}", peer_url(member)),
            format!("--initial-advertise-peer-urls={}", peer_url(member)),
        ]);
        Server::spawn(&mut command, &data.with_extension("log"))
    }

    async fn await_reads(&self, member: usize) -> Result<(), BoxError> {
        let read = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
        let outcome = insist(async || call(member, "KV/Range", &read).await).await;
        outcome.map(drop).map_err(|why| format!("m{member}: {why}\n{}", self.servers[member].tail()).into())
    }

    pub async fn leader(&self) -> Result<usize, BoxError> {
        let id = status(&client_url(0)).await?.leader;
        self.ids.iter().position(|known| *known == id).ok_or_else(|| "there is no leader".into())
    }

    pub async fn move_leader(&self, to: usize) -> Result<(), BoxError> {
        let request = MoveLeaderRequest { target_id: self.ids[to] };
        call(self.leader().await?, "Maintenance/MoveLeader", &request).await.map(drop)
    }

    pub fn signal(&mut self, member: usize, signal: Signal) {
        self.servers[member].signal(signal);
    }

    /// Stops the member with SIGTERM, starts it again, and waits until it serves reads.
    pub async fn restart(&mut self, member: usize) -> Result<(), BoxError> {
        self.signal(member, Signal::TERM);
        insist(async || self.servers[member].ended()?.ok_or_else(|| "the member does not stop".into())).await?;
        self.servers[member] = self.spawn(member)?;
        self.await_reads(member).await
    }

    /// Delays each sync that the member begins during this time by as much.
    pub async fn stall_disk(&self, member: usize, time: Duration) -> Result<(), BoxError> {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-o/dev/null", "-etrace=fsync,fdatasync"]);
        strace.arg(format!("-einject=fsync,fdatasync:delay_enter={}", time.as_micros()));
        strace.arg(format!("-p{}", self.servers[member].pid()));
        let mut tracer = Server::spawn(&mut strace, &self.folder.path().join("strace.log"))?;
        sleep(time).await;
        if !tracer.alive()? {
            return Err(format!("strace has ended: {}", tracer.tail()).into());
        }
        Ok(())
    }

    /// Returns an error with the end of the member's log if its process has ended.
    pub fn check_running(&mut self, member: usize) -> Result<(), BoxError> {
        match self.servers[member].ended()? {
            Some(status) => Err(format!("m{member} has ended with {status}:\n{}", self.servers[member].tail()).into()),
            None => Ok(()),
        }
    }
}

/// Replaces the rules of the packet filter.
pub async fn drop_packets(losses: &[Loss]) -> Result<(), BoxError> {
    let mark =
        |member: usize| format!("ct state new meta skgid {} ct mark set {};", FIRST_GROUP + member as u32, member + 1);
    let marks = String::from_iter((0..COUNT).map(mark));
    let drops = String::from_iter(losses.iter().map(|loss| loss.rules()));
    let script = format!(
        "add table ip bench; delete table ip bench; table ip bench {{ \
         chain marks {{ type filter hook output priority 0; {marks} }}; \
         chain drops {{ type filter hook input priority 0; {drops} }}; }}"
    );
    tokio::task::spawn_blocking(|| crate::system::output(Command::new("nft").arg(script))).await?.map(drop)
}

/// Makes one call on a new connection. `method` lacks the package.
pub async fn call(member: usize, method: &str, request: &impl Message) -> Result<bytes::Bytes, BoxError> {
    let connection = Connection::open(&client_url(member)).await?;
    connection.call(&connection.route(&format!("/etcdserverpb.{method}"))?, request).await
}

/// Repeats a step that is no part of the load until it succeeds.
pub async fn insist<T>(mut step: impl AsyncFnMut() -> Result<T, BoxError>) -> Result<T, BoxError> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        match timeout(STEP_TIMEOUT / 6, step()).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            outcome => return outcome,
        }
    }
}
