//! Members with the production configuration, whose processes, links and disks can fail.

use crate::BoxError;
use crate::cluster::{PORTS_PER_MEMBER, announce, status};
use crate::grpc::Connection;
use crate::production::{Production, await_rest};
use prost::Message;
use proto::etcdserverpb::{MoveLeaderRequest, RangeRequest};
use std::path::Path;
use std::time::Duration;
use testkit::TempDir;
use testkit::cluster::{Address, Cluster, Member};
use testkit::faults::firewall;
use testkit::server::{Scheme, Signal};
use tokio::time::{Instant, sleep, timeout};

/// The usual number of members. The packet filter knows only these.
pub const COUNT: usize = 3;

/// Member N runs in the group with this ID plus N, by which the packet filter knows who has opened a connection.
const FIRST_GROUP: u32 = 62_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long a step of the set-up may take on a busy machine.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

/// The members listen on fixed ports, since the network is the measurement's own.
fn address(member: usize) -> Address {
    Address::loopback(22_700 + PORTS_PER_MEMBER * member as u16).with_scheme(Scheme::Https)
}

pub fn client_url(member: usize) -> String {
    address(member).client_url()
}

pub fn peer_port(member: usize) -> u16 {
    address(member).peer_port
}

fn group(member: usize) -> u32 {
    FIRST_GROUP + member as u32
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
    pub cluster: Cluster,
    /// Those of the voters.
    pub ids: Vec<u64>,
    pub production: Production,
    /// The last field, so that it is removed after the processes have ended.
    folder: TempDir,
}

impl Members {
    /// Members with these programs. They are not started yet, so the caller can change them.
    pub fn new(programs: &[&Path]) -> Result<Members, BoxError> {
        let folder = TempDir::new("bench-failover");
        let members = programs.iter().enumerate().map(|(number, program)| new_member(number, program, folder.path()));
        Ok(Members { cluster: Cluster::new(members), ids: Vec::new(), production: Production::init()?, folder })
    }

    /// Starts the cluster, and lets member 0 lead it.
    pub async fn start(&mut self) -> Result<(), BoxError> {
        drop_packets(&[]).await?;
        self.production.configure(&mut self.cluster)?;
        self.cluster.start_all()?;
        for member in 0..self.cluster.len() {
            self.await_reads(member).await?;
            self.ids.push(status(&client_url(member)).await?.header.unwrap_or_default().member_id);
        }
        insist(async || self.production.enable_auth(&client_url(0)).await).await?;
        await_rest(&self.cluster).await?;
        insist(async || self.move_leader(0).await).await
    }

    /// Prepares a further member, which will be a learner. It is not started yet, so the caller can change it.
    pub async fn add_learner(&mut self) -> Result<&mut Member, BoxError> {
        let number = self.cluster.len();
        let mut learner = new_member(number, &self.cluster[0].binary, self.folder.path());
        self.production.configure_learner(&mut learner, &self.cluster)?;
        // etcd refuses until its members have been connected for some seconds.
        insist(async || announce(&client_url(0), &learner).await).await?;
        Ok(self.cluster.entry(number).or_insert(learner))
    }

    async fn await_reads(&mut self, member: usize) -> Result<(), BoxError> {
        let read = RangeRequest { key: "probe".into(), ..RangeRequest::default() };
        let read_unless_ended = async || {
            if self.running()?.len() < self.cluster.len() {
                Ok(())
            } else {
                call(member, "KV/Range", &read).await.map(drop)
            }
        };
        let outcome = insist(read_unless_ended).await;
        self.cluster.check_none_ended()?;
        outcome.map_err(|why| format!("m{member}: {why}\n{}", self.cluster[member].tail()).into())
    }

    /// The members whose processes have not ended.
    pub fn running(&mut self) -> Result<Vec<usize>, BoxError> {
        let alive = self.cluster.members_mut().map(Member::is_running).collect::<Result<Vec<bool>, _>>()?;
        Ok((0..alive.len()).filter(|member| alive[*member]).collect())
    }

    /// The highest term for which a member has stood, from the logs. etcd's status has only the term of the last applied entry.
    pub fn highest_term(&self) -> Result<u64, BoxError> {
        let logs = String::from_iter(self.cluster.members().map(Member::log));
        let term = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u64>().ok();
        let terms = logs.split(" became candidate at term ").skip(1).filter_map(term);
        Ok(terms.max().ok_or("no member has logged an election")?)
    }

    /// Copies the members' logs to this directory.
    pub fn save_logs(&self, directory: &Path) -> std::io::Result<()> {
        std::fs::create_dir_all(directory)?;
        let save = |member: usize| std::fs::write(directory.join(format!("m{member}.log")), self.cluster[member].log());
        (0..self.cluster.len()).try_for_each(save)
    }

    pub async fn leader(&self) -> Result<usize, BoxError> {
        let id = status(&client_url(0)).await?.leader;
        self.ids.iter().position(|known| *known == id).ok_or_else(|| "there is no leader".into())
    }

    pub async fn move_leader(&self, to: usize) -> Result<(), BoxError> {
        let request = MoveLeaderRequest { target_id: self.ids[to] };
        call(self.leader().await?, "Maintenance/MoveLeader", &request).await.map(drop)
    }

    /// Stops the member with SIGTERM, starts it again, and waits until it serves reads.
    pub async fn restart(&mut self, member: usize) -> Result<(), BoxError> {
        self.cluster[member].signal(Signal::TERM)?;
        insist(async || self.cluster[member].ended()?.ok_or_else(|| "the member does not stop".into())).await?;
        self.cluster[member].start()?;
        self.await_reads(member).await
    }
}

fn new_member(number: usize, program: &Path, folder: &Path) -> Member {
    let name = format!("m{number}");
    let mut member = Member::new(&name, program, folder.join(&name), address(number));
    member.group = Some(group(number));
    member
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
