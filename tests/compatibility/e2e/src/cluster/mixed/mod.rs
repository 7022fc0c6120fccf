//! Replaces the members of a cluster by those of another program under load. A new member joins as a learner, is
//! promoted, becomes leader, and an old member is removed; or the other program starts on the member's data directory.
//! No acknowledged write may be lost, and clients may see no errors other than those of a change of leader.

mod auth;
mod members;
mod replace;
mod swap;
mod v2;

use super::client::MemberClient;
use super::connected::{self, ConnectedMember};
use super::load::{self, Shared, Tasks, watcher};
use super::member;
use crate::BoxError;
use crate::cluster::{RECOVERY, keep_logs};
use crate::workload;
use auth::Sessions;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::cluster::Cluster;

/// The number of members while none is being replaced.
const SIZE: usize = 3;
/// The number of addresses: for the first members, those that replace them, and those that replace these.
const ADDRESSES: usize = 3 * SIZE + 1;
/// The number of entries before the first change, so that new members need a snapshot: etcd keeps 5000 after its newest
/// one.
const BURST: load::Burst = load::Burst { writes: 6500, bytes: 0, keys: None };
const SNAPSHOT_COUNT: &str = "500";
const CLIENTS: usize = 4;
const PACE: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(2);
const CALL: Duration = Duration::from_secs(8);
/// How long clients and watchers may take to end.
const END: Duration = Duration::from_secs(70);

/// A program and its flags.
#[derive(Clone, Debug)]
pub struct Program {
    /// For output and member names: letters and digits.
    pub name: String,
    pub binary: PathBuf,
    pub flags: Vec<String>,
    /// Whether it serves the v2 API.
    pub v2: bool,
}

/// One run: the members go from one program to others, in turn.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub name: String,
    pub first: Program,
    /// One of the founding members runs this program instead.
    pub other_founder: Option<Program>,
    pub replacements: Vec<Program>,
    /// After the replacements, these programs run on the members' directories, in turn.
    pub programs_on_same_data: Vec<Program>,
    /// At the end, a member of this program joins, is checked, and leaves.
    pub last_member: Option<Program>,
    /// At the end, the members restart without these flags, and the cluster must reach this version.
    pub removed_flag: Option<(&'static str, &'static str)>,
    /// Whether authentication is on. Then clients log in, leases expire, and learners are updated.
    pub auth_enabled: bool,
    /// How long clients run between two steps.
    pub rest: Duration,
    pub port: u16,
}

impl Scenario {
    /// Whether all members serve the v2 API during the whole run.
    fn serves_v2(&self) -> bool {
        let later = self.replacements.iter().chain(&self.programs_on_same_data).chain(&self.last_member);
        later.chain(&self.other_founder).chain([&self.first]).all(|program| program.v2)
    }
}

struct MixedCluster {
    port: u16,
    members: Cluster<ConnectedMember>,
    ids: BTreeMap<usize, u64>,
    /// One for each address, also while no member has it.
    clients: Vec<MemberClient>,
    rest: Duration,
    shared: Shared,
    sessions: Sessions,
    /// Clients of the v2 API, if all programs serve it.
    v2_clients: Option<v2::Clients>,
    /// The last field, so that it is removed after the processes that write to it have ended.
    scratch: TempDir,
}

/// Runs a scenario. Returns the number of violations.
pub async fn run(scenario: &Scenario) -> Result<usize, BoxError> {
    let began = Instant::now();
    println!("{}: {} first", scenario.name, scenario.first.name);
    let address = |index: usize| member::address(scenario.port, index);
    let mut sessions = Sessions::new(scenario.auth_enabled);
    let shared = Shared::default();
    let own = sessions.client();
    let clients = (0..ADDRESSES).map(|index| Ok(MemberClient::new(&address(index).client_url(), CALL)?.of(&own)));
    let mut mixed = MixedCluster {
        scratch: TempDir::new(&format!("mixed-{}", scenario.name)),
        port: scenario.port,
        members: Cluster::default(),
        ids: BTreeMap::new(),
        clients: clients.collect::<Result<_, BoxError>>()?,
        rest: scenario.rest,
        shared: shared.clone(),
        sessions,
        v2_clients: scenario.serves_v2().then(v2::Clients::start),
    };
    let done = mixed.scenario(scenario, &shared).await;
    mixed.sessions.judge(&shared);
    let mut history = shared.history();
    match done {
        Ok(()) => history.judge(),
        Err(failure) => history.violation(format!("{}: {failure}", scenario.name)),
    }
    mixed.members.panics().into_iter().for_each(|panic| history.violation(panic));
    if history.violated > 0 {
        keep_logs(mixed.scratch.path());
    }
    println!(
        "{}: {} responses, {} calls without one, {} revisions, {} events received, {} violations, {:.0} s",
        scenario.name,
        history.answered,
        history.unanswered,
        history.revisions(),
        history.events,
        history.violated,
        began.elapsed().as_secs_f64()
    );
    Ok(history.violated)
}

impl MixedCluster {
    async fn scenario(&mut self, scenario: &Scenario, shared: &Shared) -> Result<(), BoxError> {
        self.form(scenario).await?;
        let mut tasks = self.load(shared)?;
        let members: Vec<MemberClient> = (0..SIZE).map(|index| self.clients[index].clone()).collect();
        load::burst(members, shared, BURST).await?;
        if scenario.first.v2 {
            v2::put(&self.address(SIZE - 1).client_url())?;
        }
        workload::add_users(&self.clients[0].channel()).await?;
        let users = workload::users(&self.clients[0].channel()).await?;
        if scenario.auth_enabled {
            auth::enable(&self.clients[0]).await?;
        }
        self.step(&format!("{SIZE} members of {} started, data written", scenario.first.name)).await?;
        for (turn, program) in scenario.replacements.iter().enumerate() {
            for number in 0..SIZE {
                let (comes, goes) = ((turn + 1) * SIZE + number, turn * SIZE + number);
                self.replace(comes, goes, program).await?;
                self.same_users(comes, &users).await?;
            }
        }
        for program in &scenario.programs_on_same_data {
            self.swap(program, &users).await?;
        }
        if let Some(join_briefly) = &scenario.last_member {
            self.join_briefly(join_briefly, &users).await?;
        }
        if let Some((flag, version)) = scenario.removed_flag {
            self.remove_flag(flag, version).await?;
        }
        tasks.end(shared, END).await?;
        connected::same_hashes(&self.members).await?;
        self.same_trees().await?;
        if let Some(clients) = self.v2_clients.take() {
            let violations = clients.end().await?;
            violations.into_iter().for_each(|violation| shared.history().violation(violation));
        }
        Ok(())
    }

    async fn form(&mut self, scenario: &Scenario) -> Result<(), BoxError> {
        let programs = scenario.other_founder.iter().chain(std::iter::repeat(&scenario.first)).take(SIZE);
        let members = programs.enumerate().map(|(index, program)| self.member(index, program));
        self.members = Cluster::new(members.collect::<Result<Vec<_>, _>>()?);
        self.members.start_all()?;
        for index in 0..SIZE {
            self.ready(index).await?;
            self.ids.insert(index, self.members[index].id().await?);
        }
        Ok(())
    }

    fn load(&mut self, shared: &Shared) -> Result<Tasks, BoxError> {
        let mut tasks = Tasks::default();
        let port = self.port;
        let mut all = || {
            let session = self.sessions.client();
            let url = |index| member::address(port, index).client_url();
            let member = |index| Ok(MemberClient::new(&url(index), TIMEOUT)?.of(&session));
            (0..ADDRESSES).map(member).collect::<Result<Vec<_>, BoxError>>()
        };
        for client in 0..CLIENTS {
            tasks.clients.spawn(load::client(all()?, shared.clone(), client as u64, PACE));
        }
        for (name, prefix, seed) in [("of everything", None, 1), ("of registers", Some("r/"), 2)] {
            let name = format!("watcher {name}");
            let kind = watcher::WatchOptions { name, prefix, stays_ms: 5_000, asks_progress: false };
            tasks.watchers.spawn(watcher::watch(all()?, shared.clone(), kind, seed));
        }
        Ok(tasks)
    }

    /// Lets clients run for a while and until they are served, then compares the members.
    async fn step(&self, what: &str) -> Result<(), BoxError> {
        tokio::time::sleep(self.rest).await;
        self.shared.served().await.map_err(|failure| format!("after {what}: {failure}"))?;
        let revision =
            connected::same_hashes(&self.members).await.map_err(|failure| format!("after {what}: {failure}"))?;
        let index = self.same_trees().await.map_err(|failure| format!("after {what}: {failure}"))?;
        let trees = index.map(|index| format!(", v2 trees at index {index}")).unwrap_or_default();
        println!("    {what}: hashes of {} members equal at revision {revision}{trees}", self.members.len());
        Ok(())
    }

    /// A member of the old program joins for a moment and must have the v2 keys and the users.
    async fn join_briefly(&mut self, program: &Program, users: &str) -> Result<(), BoxError> {
        let index = ADDRESSES - 1;
        self.join(index, program).await?;
        if program.v2 {
            v2::check(&self.address(index).client_url())?;
        }
        self.same_users(index, users).await?;
        self.step(&format!("{} joined again for a moment", program.name)).await?;
        self.lead_any_but(index).await?;
        self.leave(index).await?;
        self.step("the old member left").await
    }

    async fn lead_any_but(&mut self, index: usize) -> Result<(), BoxError> {
        let other = self.members.keys().copied().find(|other| *other != index).ok_or("there is no other member")?;
        self.lead(other).await
    }

    /// Restarts the members without a flag, one by one.
    async fn remove_flag(&mut self, flag: &str, version: &str) -> Result<(), BoxError> {
        let indexes: Vec<usize> = self.members.keys().copied().collect();
        for index in indexes {
            self.announce_stop(index);
            let member = &mut self.members[index].process;
            member::stop(member).await?;
            if let Some(at) = member.flags.iter().position(|word| word == flag) {
                member.flags.drain(at..=at + 1);
            }
            member.start()?;
            self.ready(index).await?;
            self.step(&format!("member {index} restarted without {flag}")).await?;
        }
        let deadline = Instant::now() + RECOVERY;
        let wanted = format!("\"etcdcluster\":\"{version}\"");
        loop {
            let mut texts = Vec::new();
            for index in self.members.keys() {
                let url = format!("{}/version", self.address(*index).client_url());
                texts.push(curl(&[&url])?);
            }
            if texts.iter().all(|text| text.contains(&wanted)) {
                break;
            }
            if Instant::now() > deadline {
                return Err(format!("the cluster version does not become {version}: {texts:?}").into());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        self.step(&format!("the cluster version is {version}")).await
    }

    async fn same_users(&self, index: usize, users: &str) -> Result<(), BoxError> {
        if self.sessions.are_needed() {
            return auth::logs_in(&self.clients[index], "alice", "secret").await;
        }
        let found = workload::users(&self.clients[index].channel()).await?;
        if found == users { Ok(()) } else { Err(format!("users were {users} and are {found}").into()) }
    }
}

/// Repeats a request until it succeeds. The cluster may not be ready for the change yet.
pub(super) async fn until<T, F, E>(mut ask: impl FnMut() -> F) -> Result<T, BoxError>
where
    F: Future<Output = Result<T, E>>,
    E: std::fmt::Display,
{
    let deadline = Instant::now() + RECOVERY;
    loop {
        match ask().await {
            Ok(answer) => return Ok(answer),
            Err(error) if Instant::now() > deadline => return Err(error.to_string().into()),
            Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}

/// A program with its name in a scenario.
pub fn program(name: &str, binary: &Path, flags: &[&str], v2: bool) -> Program {
    let flags = flags.iter().map(|&flag| flag.to_owned()).collect();
    Program { name: name.to_owned(), binary: binary.to_owned(), flags, v2 }
}

/// Returns the output of `curl`, or an error if there is no response.
fn curl(words: &[&str]) -> Result<String, BoxError> {
    let output = Command::new("curl").arg("-sS").args(words).output()?;
    if !output.status.success() {
        return Err(format!("curl {}: {}", words.join(" "), String::from_utf8_lossy(&output.stderr).trim()).into());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
