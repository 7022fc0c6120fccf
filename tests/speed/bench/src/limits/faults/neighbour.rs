//! A program whose threads compete with the members' threads for one core.
//!
//! The members and the neighbour share a cgroup and that core. So the clients, which stand for other machines, are not starved.

use super::{Fault, Load, Site, confirm, confirm_cgroups};
use crate::BoxError;
use crate::cgroup::CpuCgroup;
use crate::failover::members::Members;
use crate::limits::clients::Report;
use crate::usage::Usage;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::cluster::Member;
use testkit::server::Server;

/// The subcommand of `bench` for [`spin`].
pub const SUBCOMMAND: &str = "limits-neighbour";

/// The threads wait this long before they spin, because they would starve the thread that creates them.
const HEAD_START: Duration = Duration::from_millis(500);
/// The neighbour ends by itself after this time, if the experiment has not ended it.
const LIFETIME: Duration = Duration::from_mins(1);

/// Keeps this number of threads busy.
pub fn spin(threads: usize) {
    let began = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                std::thread::sleep(HEAD_START.saturating_sub(began.elapsed()));
                while began.elapsed() < LIFETIME {}
            });
        }
    });
}

pub(in crate::limits) struct BusyNeighbour {
    threads: u64,
    core: usize,
    log: PathBuf,
    /// It comes before the cgroup, so that it is dropped first.
    process: Option<Server>,
    cgroup: CpuCgroup,
}

impl BusyNeighbour {
    pub fn new(site: &Site<'_>, threads: u64) -> Result<BusyNeighbour, BoxError> {
        let (core, log) = (rustix::thread::sched_getcpu(), site.scratch.join("neighbour.log"));
        Ok(BusyNeighbour { threads, core, log, process: None, cgroup: CpuCgroup::create()? })
    }

    /// The command that runs the rest of its arguments in the cgroup and on the core.
    fn command(&self) -> Vec<OsString> {
        let pin = ["taskset".into(), "--cpu-list".into(), self.core.to_string().into()];
        self.cgroup.group.command().into_iter().chain(pin).collect()
    }
}

impl Fault for BusyNeighbour {
    fn load(&self) -> Load {
        Load::SHORT
    }

    fn adapt(&self, _: usize, member: &mut Member) -> Result<(), BoxError> {
        member.wrap(self.command());
        Ok(())
    }

    async fn cause(&mut self, _: &mut Members) -> Result<(), BoxError> {
        let words = self.command();
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).arg(std::env::current_exe()?).args([SUBCOMMAND, &self.threads.to_string()]);
        self.process = Some(Server::spawn(&mut command, &self.log)?);
        Ok(())
    }

    async fn finish(&mut self, members: &mut Members, _: &mut Report) -> Result<(), BoxError> {
        let mut process = self.process.take().ok_or("the neighbour was not started")?;
        confirm(process.alive()?, &format!("the neighbour has ended: {}", process.tail()))?;
        let threads = std::fs::read_dir(format!("/proc/{}/task", process.pid()))?.count() as u64;
        confirm(threads > self.threads, &format!("the neighbour has only {threads} threads"))?;
        // On an idle machine it gets nearly the whole core.
        let used = Usage::of(process.pid())?.cpu;
        confirm(used > self.load().duration / 10, &format!("the neighbour has used only {used:?} of CPU time"))?;
        confirm_cgroups(members, |_| &self.cgroup.group)
    }
}
