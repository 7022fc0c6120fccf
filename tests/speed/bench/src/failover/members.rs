//! Three members, whose processes, links and disks can fail.

use crate::BoxError;
use crate::cluster::status;
use crate::grpc::Connection;
use prost::Message;
use proto::etcdserverpb::{MoveLeaderRequest, RangeRequest};
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use testkit::TempDir;
use testkit::faults::firewall;
use testkit::server::{Server, Signal};
use tokio::time::{Instant, sleep, timeout};

pub const COUNT: usize = 3;

/// Member N runs in the group with this ID plus N, by which the packet filter knows who has opened a connection.
const FIRST_GROUP: u32 = 62_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a step of the set-up may take on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

/// The members listen on fixed ports, since the network is the measurement's own.
pub fn client_url(member: usize) -> String {
    format!("http://127.0.0.1:{}", 22_700 + member)
}

pub fn peer_port(member: usize) -> u16 {
    22_800 + member as u16
}

fn group(member: usize) -> u32 {
    FIRST_GROUP + member as u32
}

/// How a member is started.
#[derive(Clone, Debug)]
pub struct Launch {
    /// The command line before the flags. It is never empty.
    words: Vec<OsString>,
    /// They replace the usual flags of the same name, and have the form `--name=value`.
    pub flags: Vec<String>,
}

impl Launch {
    pub fn of(program: &Path) -> Launch {
        Launch { words: vec![program.into()], flags: Vec::new() }
    }

    /// Starts the member through a command that replaces itself with the rest of its arguments.
    pub fn wrap(&mut self, command: Vec<OsString>) {
        self.words.splice(..0, command);
    }
}

/// The flags by which a member knows all three, if they are reached at these ports.
pub fn peer_flags(member: usize, ports: [u16; COUNT]) -> [String; 2] {
    let url = |member: usize| format!("http://127.0.0.1:{}", ports[member]);
    let cluster = Vec::from_iter((0..COUNT).map(|member| format!("m{member}={}", url(member))));
    [format!("--initial-cluster={}", cluster.join(",")), format!("--initial-advertise-peer-urls={}", url(member))]
}

/// Packets between members that the filter drops.
#[derive(Clone, Copy, Debug)]
pub enum Loss {
    /// All packets from one member to another, whichever of them has opened the connection.
    Packets { from: usize, to: usize },
    /// The connections that one member opens to another, as behind a firewall.
    Connections { from: usize, to: usize },
    /// This share of the packets between all members, chosen at random.
    Random { percent: u64 },
}

impl Loss {
    /// The rules for `tests/support/faults/firewall`.
    fn rules(self) -> Vec<String> {
        let rule = |opener: usize, side: &str, listener: usize| {
            format!("opened-by={} {side}={}", group(opener), peer_port(listener))
        };
        match self {
            Loss::Packets { from, to } => vec![rule(from, "to-port", to), rule(to, "from-port", from)],
            Loss::Connections { from, to } => vec![rule(from, "to-port", to)],
            Loss::Random { percent } => {
                let ports = Vec::from_iter((0..COUNT).map(|member| peer_port(member).to_string())).join(",");
                Vec::from(["to-port", "from-port"].map(|side| format!("{side}={ports} percent={percent}")))
            }
        }
    }
}

/// The members are killed when this is dropped.
pub struct Members {
    launches: [Launch; COUNT],
    servers: Vec<Server>,
    pub ids: [u64; COUNT],
    folder: TempDir,
}

impl Members {
    /// Starts a cluster that member 0 leads.
    pub async fn start(launches: [Launch; COUNT]) -> Result<Members, BoxError> {
        drop_packets(&[]).await?;
        let folder = TempDir::new("bench-failover");
        let mut members = Members { launches, servers: Vec::new(), ids: [0; COUNT], folder };
        members.servers = (0..COUNT).map(|member| members.spawn(member)).collect::<Result<_, _>>()?;
        for member in 0..COUNT {
            members.await_reads(member).await?;
            members.ids[member] = status(&client_url(member)).await?.header.unwrap_or_default().member_id;
        }
        insist(async || members.move_leader(0).await).await?;
        Ok(members)
    }

    fn spawn(&self, member: usize) -> Result<Server, String> {
        let Launch { words, flags } = &self.launches[member];
        let data = self.folder.path().join(format!("m{member}"));
        let mut usual = vec![
            format!("--name=m{member}"),
            format!("--data-dir={}", data.display()),
            format!("--listen-client-urls={}", client_url(member)),
            format!("--advertise-client-urls={}", client_url(member)),
            format!("--listen-peer-urls=http://127.0.0.1:{}", peer_port(member)),
        ];
        usual.extend(peer_flags(member, std::array::from_fn(peer_port)));
        usual.retain(|usual| flags.iter().all(|flag| flag.split('=').next() != usual.split('=').next()));
        let mut command = Command::new(&words[0]);
        command.gid(group(member)).args(&words[1..]).args(usual).args(flags);
        Server::spawn(&mut command, &data.with_extension("log"))
    }

    async fn await_reads(&mut self, member: usize) -> Result<(), BoxError> {
        let read = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
        let read_unless_ended = async || {
            if self.running()?.len() < COUNT { Ok(()) } else { call(member, "KV/Range", &read).await.map(drop) }
        };
        let outcome = insist(read_unless_ended).await;
        (0..COUNT).try_for_each(|member| self.check_running(member))?;
        outcome.map_err(|why| format!("m{member}: {why}\n{}", self.servers[member].tail()).into())
    }

    /// The members whose processes have not ended.
    pub fn running(&mut self) -> Result<Vec<usize>, BoxError> {
        let alive = self.servers.iter_mut().map(Server::alive).collect::<Result<Vec<bool>, _>>()?;
        Ok((0..COUNT).filter(|member| alive[*member]).collect())
    }

    pub fn pid(&self, member: usize) -> u32 {
        self.servers[member].pid()
    }

    /// The highest term for which a member has stood, from the logs. etcd's status has only the term of the last applied entry.
    pub fn highest_term(&self) -> Result<u64, BoxError> {
        let logs = String::from_iter(self.servers.iter().map(Server::log));
        let term = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok();
        let terms = logs.split(" became candidate at term ").skip(1).filter_map(term);
        Ok(terms.max().ok_or("no member has logged an election")?)
    }

    /// Copies the members' logs to this directory.
    pub fn save_logs(&self, directory: &Path) -> std::io::Result<()> {
        std::fs::create_dir_all(directory)?;
        let save = |member: usize| std::fs::write(directory.join(format!("m{member}.log")), self.servers[member].log());
        (0..COUNT).try_for_each(save)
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
    set_filter(losses, Vec::new()).await
}

/// Like [`drop_packets`], but only in the first half of each period, and only for the duration.
pub async fn drop_packets_periodically(losses: &[Loss], period: Duration, duration: Duration) -> Result<(), BoxError> {
    let options = vec!["--flap".to_owned(), period.as_millis().to_string(), duration.as_millis().to_string()];
    set_filter(losses, options).await
}

async fn set_filter(losses: &[Loss], options: Vec<String>) -> Result<(), BoxError> {
    let rules = Vec::from_iter(losses.iter().flat_map(|loss| loss.rules()));
    let groups = Vec::from_iter((0..COUNT).map(|member| group(member).to_string())).join(",");
    let set = move || {
        let mut words = Vec::from_iter(options.iter().map(String::as_str));
        words.extend(["--track", groups.as_str(), "--on-arrival", "set", "losses"]);
        firewall(&words, &rules)
    };
    tokio::task::spawn_blocking(set).await??;
    Ok(())
}

/// The number of packets that the filter has dropped since its rules were last replaced.
pub fn dropped_packets() -> Result<u64, BoxError> {
    Ok(firewall(&["packets", "losses"], &[])?.parse()?)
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
