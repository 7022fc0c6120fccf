//! The servers of one measurement, with their data in a temporary directory: a cluster of one or more members, or the echo server.

use crate::BoxError;
use crate::grpc::Connection;
use crate::link::Link;
use crate::production::{Production, await_rest};
use crate::system::Device;
use crate::usage::Usage;
use prost::Message;
use proto::etcdserverpb::{MemberAddRequest, MemberRemoveRequest, RangeRequest, StatusRequest, StatusResponse};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::cluster::{Address, Member, initial_cluster};
use testkit::faults::SlowDisk;
use testkit::production::ClientFiles;
use testkit::server::Scheme;

/// Given instead of a path, this selects the server of [`crate::echo`].
pub const ECHO: &str = "echo";

/// How long a start may take, with the largest databases.
const START_TIMEOUT: Duration = Duration::from_mins(30);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Larger than the databases of all sweeps.
const QUOTA: &str = "--quota-backend-bytes=68719476736";
/// With the time of the call itself, a slow sync takes about 2 ms.
const SLOW_SYNC_PAUSE: Duration = Duration::from_micros(1700);
pub(crate) const HTTP_FLAG: &str = "--listen-client-http-urls";
/// For clients, for peers, and with TLS for HTTP clients.
pub(crate) const PORTS_PER_MEMBER: u16 = 3;

/// A program to measure.
#[derive(Clone, Debug)]
pub struct Target {
    pub name: String,
    pub binary: PathBuf,
}

impl Target {
    pub fn is_echo(&self) -> bool {
        self.binary.as_os_str() == ECHO
    }
}

/// How clients and members connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Plain,
    /// On all links, with certificates that the servers generate.
    Tls,
    /// With mutual TLS, and all else of the [production configuration](testkit::production).
    Production,
}

impl Transport {
    fn scheme(self) -> Scheme {
        if self == Transport::Plain { Scheme::Http } else { Scheme::Https }
    }

    pub(crate) fn url(self, port: u16) -> String {
        format!("{}://127.0.0.1:{port}", self.scheme().name())
    }

    pub(crate) fn http_url(self, client_port: u16) -> String {
        self.url(if self == Transport::Plain { client_port } else { client_port + 2 })
    }
}

/// The shape of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    pub members: u16,
    pub transport: Transport,
    /// If set, the members are this far apart, and their syncs take 2 ms.
    pub round_trip: Option<Duration>,
    /// Whether the first member has a [`Device`] of its own.
    pub has_device: bool,
}

impl Setup {
    pub const fn new(members: u16, transport: Transport) -> Setup {
        Setup { members, transport, round_trip: None, has_device: false }
    }

    pub const fn plain(members: u16) -> Setup {
        Setup::new(members, Transport::Plain)
    }

    pub const fn tls(members: u16) -> Setup {
        Setup::new(members, Transport::Tls)
    }
}

/// Killed when dropped.
struct EchoServer(Child);

/// Running servers, killed when dropped.
pub struct Cluster {
    /// Empty with the echo server.
    members: testkit::cluster::Cluster,
    echo: Option<EchoServer>,
    url: String,
    transport: Transport,
    /// The time from the start of the processes until the first member serves, with authentication if the cluster is to have it.
    pub ready_after: Duration,
    links: Vec<Link>,
    pub(crate) device: Option<Device>,
    production: Option<Production>,
    _scratch: TempDir,
}

impl Cluster {
    /// Starts a cluster with this number of members, without TLS or users, and waits until it serves requests.
    pub async fn start(target: &Target, members: u16, port: u16) -> Result<Cluster, BoxError> {
        Cluster::start_with(target, Setup::plain(members), port).await
    }

    /// Like [`Cluster::start`], in any shape.
    pub async fn start_with(target: &Target, setup: Setup, port: u16) -> Result<Cluster, BoxError> {
        let Setup { members, transport, round_trip, has_device } = setup;
        let scratch = TempDir::new(&format!("bench-{port}"));
        let mut cluster = Cluster {
            members: Default::default(),
            echo: None,
            url: transport.url(port),
            transport,
            ready_after: Duration::ZERO,
            links: Vec::new(),
            device: has_device.then(|| Device::mount(&scratch.path().join("m0"))).transpose()?,
            production: (transport == Transport::Production).then(Production::init).transpose()?,
            _scratch: scratch,
        };
        if target.is_echo() {
            let echo = Command::new(std::env::current_exe()?).args(["echo", "--port", &port.to_string()]).spawn()?;
            cluster.echo = Some(EchoServer(echo));
        } else {
            let folder = cluster._scratch.path();
            let member = |number| member(number, &target.binary, port, transport, folder);
            cluster.members = testkit::cluster::Cluster::new((0..members).map(member));
            if let Some(round_trip) = round_trip {
                let disk = SlowDisk::create(&folder.join("slow-disk"))?;
                disk.set_pause(SLOW_SYNC_PAUSE)?;
                for member in cluster.members.members_mut() {
                    let link = Link::to(member.listen.peer_port, round_trip)?;
                    member.advertised.peer_port = link.address.port();
                    member.wrap(disk.command());
                    cluster.links.push(link);
                }
                cluster.members.set_initial_cluster();
            }
            if let Some(production) = &cluster.production {
                production.configure(&mut cluster.members)?;
            }
        }
        let began = Instant::now();
        cluster.members.start_all()?;
        cluster.wait(began).await?;
        Ok(cluster)
    }

    async fn wait(&mut self, began: Instant) -> Result<(), BoxError> {
        self.wait_until_serving(&self.url.clone(), began).await?;
        if let Some(production) = &self.production {
            production.enable_auth(&self.url).await?;
        }
        self.ready_after = began.elapsed();
        for url in self.urls() {
            self.wait_until_serving(&url, began).await?;
        }
        if self.production.is_some() {
            // The first request for metrics makes Quorate's members check the stored passwords.
            self.log_syncs().await?;
            await_rest(&self.members).await?;
        }
        while self.members.len() > 1 {
            if let Some(url) = self.leader().await {
                self.url = url;
                break;
            }
            if began.elapsed() > START_TIMEOUT {
                return Err("no member leads".into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn wait_until_serving(&mut self, url: &str, began: Instant) -> Result<(), BoxError> {
        while !is_serving(url).await {
            self.members.check_none_ended()?;
            if began.elapsed() > START_TIMEOUT {
                return Err(format!("{url} does not respond").into());
            }
            tokio::time::sleep(POLL_INTERVAL.max(began.elapsed() / 200)).await;
        }
        Ok(())
    }

    /// The client URL of the leader, if there is one.
    async fn leader(&self) -> Option<String> {
        for url in self.urls() {
            if leads(&url).await.unwrap_or(false) {
                return Some(url);
            }
        }
        None
    }

    /// Kills all members and starts them again. Returns the time until they serve requests.
    pub async fn kill_and_restart(&mut self) -> Result<Duration, BoxError> {
        self.kill()?;
        self.start_again(&[]).await
    }

    /// Kills the members that still run.
    pub fn kill(&mut self) -> Result<(), BoxError> {
        Ok(self.members.kill_all()?)
    }

    /// Removes the databases of stopped members from the system's page cache.
    pub fn drop_cached_pages(&self) -> Result<(), BoxError> {
        for member in self.members.members() {
            let database = std::fs::File::open(member.data.join("member/snap/db"))?;
            database.sync_all()?;
            rustix::fs::fadvise(&database, 0, None, rustix::fs::Advice::DontNeed)?;
        }
        Ok(())
    }

    /// Stops all members with SIGTERM and starts them again with additional flags. (etcd 3.5.1 can lose keys if it is killed.)
    pub async fn restart(&mut self, flags: &[&str]) -> Result<Duration, BoxError> {
        self.stop()?;
        self.start_again(flags).await
    }

    /// Stops all members with SIGTERM. Returns the time until they have ended.
    pub fn stop(&mut self) -> Result<Duration, BoxError> {
        let began = Instant::now();
        self.members.members_mut().try_for_each(Member::stop)?;
        Ok(began.elapsed())
    }

    /// Uses another program from the next start on, with the same data.
    pub fn switch_to(&mut self, target: &Target) {
        self.members.members_mut().for_each(|member| member.binary.clone_from(&target.binary));
    }

    /// Adds a learner to a cluster of one member, waits until it has all data, and removes it from the cluster.
    /// Returns its directory, whose removal keeps the disk busy.
    ///
    /// With `remote_disk`, the learner stands for another machine: it keeps its data in that directory, and runs only
    /// when a processor is idle.
    pub async fn join_learner(&self, remote_disk: Option<&Path>) -> Result<TempDir, BoxError> {
        let first = self.first()?;
        let port = first.listen.client_port;
        let scratch = TempDir::new_in(remote_disk.unwrap_or(&std::env::temp_dir()), &format!("bench-{port}-learner"));
        let mut learner = member(1, &first.binary, port, self.transport, scratch.path());
        match &self.production {
            Some(production) => production.configure_learner(&mut learner, &self.members)?,
            None => learner.join(initial_cluster([first, &learner])),
        }
        announce(&self.url, &learner).await?;
        let (url, began) = (learner.client_url(), Instant::now());
        learner.start()?;
        if remote_disk.is_some() {
            crate::priority::make_process_idle(learner.pid()?)?;
        }
        // It has joined once it also has the writes that came during the transfer.
        let id = loop {
            let index =
                status(&self.url).await.map_err(|why| format!("the leader has ended: {why}"))?.raft_applied_index;
            tokio::time::sleep(100 * POLL_INTERVAL).await;
            // A member that is not ready accepts the connection, but does not answer.
            let answer = tokio::time::timeout(Duration::from_secs(1), status(&url)).await;
            if let Ok(Ok(status)) = answer
                && status.raft_applied_index >= index
            {
                break status.header.ok_or("the learner's status has no header")?.member_id;
            }
            if !learner.is_running()? || began.elapsed() > START_TIMEOUT {
                return Err(format!("the learner has not joined:\n{}", learner.tail()).into());
            }
        };
        let connection = Connection::open(&self.url).await?;
        connection.call(&connection.route("/etcdserverpb.Cluster/MemberRemove")?, &MemberRemoveRequest { id }).await?;
        tokio::task::spawn_blocking(move || drop(learner)).await?;
        Ok(scratch)
    }

    /// The client URLs of all members.
    pub fn urls(&self) -> Vec<String> {
        self.members.members().map(Member::client_url).collect()
    }

    /// The ports at which the members listen for each other.
    pub fn peer_ports(&self) -> Vec<u16> {
        self.members.members().map(|member| member.listen.peer_port).collect()
    }

    /// What other programs need to connect, if the cluster has the production configuration.
    pub fn client_files(&self) -> Option<ClientFiles> {
        self.production.as_ref().map(Production::client_files)
    }

    /// The database of the first member.
    pub fn database_file(&self) -> Result<PathBuf, BoxError> {
        Ok(self.first()?.data.join("member/snap/db"))
    }

    /// The directory of each member's log.
    pub fn log_dirs(&self) -> Vec<PathBuf> {
        self.members.members().map(|member| member.data.join("member/wal")).collect()
    }

    fn first(&self) -> Result<&Member, BoxError> {
        Ok(self.members.members().next().ok_or("no member")?)
    }

    /// The IDs of the processes that are started. That of the server at [`Cluster::url`] comes first.
    pub fn pids(&self) -> Vec<u32> {
        let mut members = Vec::from_iter(self.members.members());
        members.sort_by_key(|member| member.client_url() != self.url);
        let echo = self.echo.as_ref().map(|echo| echo.0.id());
        members.into_iter().filter_map(|member| member.pid().ok()).chain(echo).collect()
    }

    /// The flags hold only for this start.
    async fn start_again(&mut self, flags: &[&str]) -> Result<Duration, BoxError> {
        let began = Instant::now();
        for member in self.members.members_mut() {
            let usual = member.flags.clone();
            member.flags.extend(flags.iter().map(|flag| (*flag).to_owned()));
            member.start()?;
            member.flags = usual;
        }
        self.wait(began).await?;
        Ok(self.ready_after)
    }

    /// The client URL that requests are sent to.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// The resources that all processes have used so far.
    pub fn usage(&self) -> Result<Usage, BoxError> {
        let all: std::io::Result<Vec<Usage>> = self.pids().into_iter().map(Usage::of).collect();
        Ok(all?.into_iter().fold(Usage::default(), Usage::plus))
    }

    /// Resets the peak of the resident memory.
    pub fn reset_peak(&self) -> Result<(), BoxError> {
        for pid in self.pids() {
            std::fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
        }
        Ok(())
    }

    /// The number of syncs of the log so far, from the server's metrics; 0 if it has none.
    pub async fn log_syncs(&self) -> Result<u64, BoxError> {
        Ok(if self.members.is_empty() {
            0
        } else {
            self.metric("etcd_disk_wal_fsync_duration_seconds_count").await? as u64
        })
    }

    /// The mean time of a sync of the log.
    pub async fn log_sync_time(&self) -> Result<Duration, BoxError> {
        let secs = self.metric("etcd_disk_wal_fsync_duration_seconds_sum").await?;
        Ok(Duration::try_from_secs_f64(secs / self.log_syncs().await? as f64)?)
    }

    async fn metric(&self, name: &str) -> Result<f64, BoxError> {
        let asked = self.members.members().find(|member| member.client_url() == self.url).ok_or("no member")?;
        crate::metrics::read(&self.transport.http_url(asked.listen.client_port), name).await
    }
}

/// The member with this number, in a cluster whose ports begin at `port`.
pub(crate) fn member(number: u16, binary: &Path, port: u16, transport: Transport, folder: &Path) -> Member {
    let (name, port) = (format!("m{number}"), port + PORTS_PER_MEMBER * number);
    let address = Address::loopback(port).with_scheme(transport.scheme());
    let member = Member::new(&name, binary, folder.join(&name), address).with([QUOTA]);
    let tls_flags = ["--auto-tls".to_owned(), "--peer-auto-tls".to_owned(), separate_http(&member)];
    member.with(tls_flags.into_iter().filter(|_| transport == Transport::Tls))
}

/// The flag that gives HTTP clients a port of their own. If they share a TLS port, etcd serves gRPC through Go's HTTP server, which
/// costs it up to twice the CPU time.
pub(crate) fn separate_http(member: &Member) -> String {
    format!("{HTTP_FLAG}={}", Transport::Tls.http_url(member.listen.client_port))
}

/// Adds a learner to the cluster at this URL, unless the learner will do that itself.
pub(crate) async fn announce(url: &str, learner: &Member) -> Result<(), BoxError> {
    if learner.is_joining {
        let connection = Connection::open(url).await?;
        let add = MemberAddRequest { peer_urls: vec![learner.peer_url()], is_learner: true };
        connection.call(&connection.route("/etcdserverpb.Cluster/MemberAdd")?, &add).await?;
    }
    Ok(())
}

impl Drop for EchoServer {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        let _killed = self.0.kill();
        let _waited = self.0.wait();
    }
}

/// Whether the member at this URL is the leader.
async fn leads(url: &str) -> Result<bool, BoxError> {
    let status = status(url).await?;
    Ok(status.leader == status.header.map_or(0, |header| header.member_id))
}

async fn is_serving(url: &str) -> bool {
    let Ok(connection) = Connection::open(url).await else { return false };
    let Ok(route) = connection.route("/etcdserverpb.KV/Range") else { return false };
    let probe = RangeRequest { key: "probe".into(), ..Default::default() };
    connection.call(&route, &probe).await.is_ok()
}

pub async fn status(url: &str) -> Result<StatusResponse, BoxError> {
    let connection = Connection::open(url).await?;
    let route = connection.route("/etcdserverpb.Maintenance/Status")?;
    Ok(StatusResponse::decode(connection.call(&route, &StatusRequest {}).await?)?)
}
