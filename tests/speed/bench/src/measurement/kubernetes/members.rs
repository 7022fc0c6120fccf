//! The processes of the members, their settings, and their directories.

use super::plan::Plan;
use crate::cluster::{self, Target, Transport};
use crate::production::Production;
use crate::usage::Usage;
use crate::{BoxError, system};
use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testkit::TempDir;
use testkit::cluster::{Cluster, Member};
use testkit::server::Signal;
use tokio::task::spawn_blocking;

/// As kubeadm sets it. Without progress notifications, a quiet watcher would resume at a compacted revision.
const PROGRESS_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// If compactions are frequent, the notifications must be too.
const PROGRESS_INTERVALS_PER_COMPACTION: u32 = 10;
/// Settings of both servers for a large store with many writes.
const FLAGS: [&str; 3] = [
    // By default, a member takes a snapshot each second, and a follower that was away for two seconds needs the whole database.
    "--snapshot-count=100000",
    "--snapshot-catchup-entries=100000",
    // Otherwise a member logs each slow request, which makes it slower.
    "--log-level=error",
];
/// Further settings of etcd.
const ETCD_FLAGS: [&str; 5] = [
    "--backend-bbolt-freelist-type=map",
    // These two are the defaults. A commit holds up the writes, so larger batches cost latency.
    "--backend-batch-interval=100ms",
    "--backend-batch-limit=10000",
    // By default, the pauses alone take 10 s for each million revisions.
    "--compaction-batch-limit=5000",
    "--compaction-sleep-interval=5ms",
];
/// A large file is freed in such steps, since freeing it at once stalls a disk that discards.
const FREED_BYTES_PER_STEP: u64 = 32 << 20;
const FREEING_PAUSE: Duration = Duration::from_millis(50);

/// The members are killed, and their data is removed, when this is dropped.
pub struct Members {
    cluster: RefCell<Cluster>,
    transport: Transport,
    /// The flags of the load. The fill runs without them, since its entries are too large to keep that many in memory.
    pub flags: Vec<String>,
    /// The CPU time of the processes that have ended.
    ended_cpu: Cell<Duration>,
    production: Option<Production>,
    scratch: TempDir,
}

impl Members {
    /// Starts the members for the fill, without waiting for them. `own_flags` replace the usual flags of the same name.
    pub fn start(
        target: &Target,
        plan: &Plan,
        transport: Transport,
        port: u16,
        own_flags: &[String],
    ) -> Result<Members, BoxError> {
        let scratch = TempDir::new(&format!("bench-{port}"));
        let member = |number| cluster::member(number, &target.binary, port, transport, scratch.path());
        let mut cluster = Cluster::new((0..plan.members() as u16).map(member));
        // With TLS they get this flag anyway.
        for member in cluster.members_mut().filter(|_| transport == Transport::Plain) {
            member.flags.push(format!("--listen-client-http-urls={}", transport.url(member.listen.client_port + 2)));
        }
        let production = (transport == Transport::Production).then(Production::init).transpose()?;
        if let Some(production) = &production {
            production.configure(&mut cluster)?;
        }
        let flags = flags(&target.binary, plan, own_flags)?;
        cluster.start_all()?;
        for member in cluster.members_mut() {
            member.flags.extend_from_slice(&flags);
            member.is_joining = member.initial_cluster.is_some();
        }
        Ok(Members {
            cluster: RefCell::new(cluster),
            transport,
            flags,
            ended_cpu: Cell::default(),
            production,
            scratch,
        })
    }

    /// Completes the production configuration, if the members have it. It fails until they serve requests.
    pub async fn enable_auth(&self) -> Result<(), BoxError> {
        match &self.production {
            Some(production) => production.enable_auth(&self.url(0)).await,
            None => Ok(()),
        }
    }

    pub fn count(&self) -> usize {
        self.cluster.borrow().len()
    }

    pub fn url(&self, member: usize) -> String {
        self.cluster.borrow()[member].client_url()
    }

    pub fn http_url(&self, member: usize) -> String {
        self.transport.url(self.cluster.borrow()[member].listen.client_port + 2)
    }

    pub fn peer_url(&self, member: usize) -> String {
        self.cluster.borrow()[member].peer_url()
    }

    pub fn pids(&self) -> Result<Vec<u32>, String> {
        self.cluster.borrow().members().map(Member::pid).collect()
    }

    /// The directory that contains everything.
    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    pub fn database_files(&self) -> Vec<PathBuf> {
        (0..self.count()).map(|member| self.database_file(member)).collect()
    }

    pub fn log_dirs(&self) -> Vec<PathBuf> {
        self.cluster.borrow().members().map(|member| member.data.join("member/wal")).collect()
    }

    /// Starts a member that is down with the flags of the load, without waiting for it.
    pub fn spawn(&self, member: usize) -> Result<(), BoxError> {
        Ok(self.cluster.borrow_mut()[member].start()?)
    }

    /// Sends SIGKILL and waits for the end of the process.
    pub async fn kill(&self, member: usize) -> Result<(), BoxError> {
        let mut server = self.take(member)?;
        // Not on the other thread: until that runs, the member could answer the open requests.
        server.signal(Signal::KILL)?;
        spawn_blocking(move || server.wait()).await??;
        Ok(())
    }

    /// Sends SIGTERM and waits for the end of the process.
    pub async fn stop(&self, member: usize) -> Result<(), BoxError> {
        let mut server = self.take(member)?;
        Ok(spawn_blocking(move || server.stop()).await??)
    }

    /// Removes the data of a member that is down.
    pub async fn erase(&self, member: usize) -> Result<(), BoxError> {
        let (data, database) = (self.cluster.borrow()[member].data.clone(), self.database_file(member));
        let erase = move || {
            let file = std::fs::File::options().write(true).open(database)?;
            for step in (0..file.metadata()?.len().div_ceil(FREED_BYTES_PER_STEP)).rev() {
                file.set_len(step * FREED_BYTES_PER_STEP)?;
                std::thread::sleep(FREEING_PAUSE);
            }
            std::fs::remove_dir_all(data)
        };
        Ok(spawn_blocking(erase).await??)
    }

    /// Fails with the end of its log if a member has ended by itself.
    pub fn check_running(&self) -> Result<(), BoxError> {
        Ok(self.cluster.borrow_mut().check_none_ended()?)
    }

    /// The CPU time of all processes so far, and the largest private memory of a running one.
    pub fn cpu_and_private_bytes(&self) -> Result<(Duration, u64), BoxError> {
        let (mut cpu, mut private_bytes) = (self.ended_cpu.get(), 0);
        for member in self.cluster.borrow().members().filter(|member| member.is_started()) {
            let usage = Usage::of(member.pid()?)?;
            cpu += usage.cpu;
            private_bytes = private_bytes.max(usage.anonymous_bytes);
        }
        Ok((cpu, private_bytes))
    }

    /// Copies the members' logs to `STEM-m0.log` and so on.
    pub fn save_logs(&self, stem: &Path) -> std::io::Result<()> {
        for member in self.cluster.borrow().members() {
            std::fs::copy(&member.log_file, format!("{}-{}.log", stem.display(), member.name))?;
        }
        Ok(())
    }

    fn database_file(&self, member: usize) -> PathBuf {
        self.cluster.borrow()[member].data.join("member/snap/db")
    }

    fn take(&self, member: usize) -> Result<Member, BoxError> {
        let server = self.cluster.borrow_mut()[member].detach();
        self.ended_cpu.set(self.ended_cpu.get() + Usage::of(server.pid()?)?.cpu);
        Ok(server)
    }
}

fn flags(binary: &Path, plan: &Plan, own_flags: &[String]) -> Result<Vec<String>, BoxError> {
    let is_etcd = !system::output(Command::new(binary).arg("--version"))?.contains("Quorate");
    let progress_interval = PROGRESS_INTERVAL_MAX.min(plan.compact_every / PROGRESS_INTERVALS_PER_COMPACTION);
    let progress_flag = format!("--watch-progress-notify-interval={}ms", progress_interval.as_millis());
    let usual = std::iter::once(progress_flag.as_str()).chain(FLAGS).chain(ETCD_FLAGS.into_iter().filter(|_| is_etcd));
    let is_replaced = |flag: &str| own_flags.iter().any(|own| own.split('=').next() == flag.split('=').next());
    Ok(usual.filter(|flag| !is_replaced(flag)).map(str::to_owned).chain(own_flags.iter().cloned()).collect())
}
