//! A quota on the CPU time of each member.

use super::{Fault, confirm, confirm_cgroups};
use crate::BoxError;
use crate::cgroup::CpuCgroup;
use crate::failover::members::{COUNT, Members};
use crate::limits::clients::Report;
use crate::usage::Usage;
use std::io;
use std::time::{Duration, Instant};
use testkit::cluster::Member;

/// The members start with this quota. They choose the same number of threads for it as for a smaller one.
const START_MILLICORES: u64 = 1000;
/// The kernel enforces a quota only at its ticks, and reports CPU time in hundredths of a second.
const TOLERANCE: Duration = Duration::from_millis(200);

pub struct CpuQuota {
    millicores: u64,
    cgroups: Vec<CpuCgroup>,
    began: Instant,
    /// The CPU time that each member had used when the fault began.
    used_before: Vec<Duration>,
}

impl CpuQuota {
    pub fn new(millicores: u64) -> io::Result<CpuQuota> {
        CpuQuota::for_members(COUNT, millicores)
    }

    fn for_members(count: usize, millicores: u64) -> io::Result<CpuQuota> {
        let cgroups = (0..count).map(|_| CpuCgroup::create()).collect::<io::Result<Vec<_>>>()?;
        cgroups.iter().try_for_each(|cgroup| cgroup.set_quota(START_MILLICORES))?;
        Ok(CpuQuota { millicores, cgroups, began: Instant::now(), used_before: vec![Duration::ZERO; count] })
    }

    fn begin(&mut self) -> io::Result<()> {
        self.began = Instant::now();
        self.cgroups.iter().try_for_each(|cgroup| cgroup.set_quota(self.millicores))
    }
}

impl Fault for CpuQuota {
    fn adapt(&self, number: usize, member: &mut Member) -> Result<(), BoxError> {
        member.wrap(self.cgroups[number].group.command());
        Ok(())
    }

    async fn cause(&mut self, members: &mut Members) -> Result<(), BoxError> {
        self.begin()?;
        for (member, used) in members.cluster.members().zip(&mut self.used_before) {
            *used = Usage::of(member.pid()?)?.cpu;
        }
        Ok(())
    }

    async fn finish(&mut self, members: &mut Members, _: &mut Report) -> Result<(), BoxError> {
        let allowed = self.began.elapsed() * self.millicores as u32 / 1000 + TOLERANCE;
        for member in members.running()? {
            let used = Usage::of(members.cluster[member].pid()?)?.cpu - self.used_before[member];
            confirm(used <= allowed, &format!("m{member} has used {used:?} of CPU time instead of {allowed:?}"))?;
        }
        // A process needs CPU time even to end.
        self.cgroups.iter().try_for_each(|cgroup| cgroup.set_quota(START_MILLICORES))?;
        confirm_cgroups(members, |member| &self.cgroups[member].group)
    }
}

/// Five members start again with the quota, so they must pay for all their handshakes from it.
pub struct StarvedStart(CpuQuota);

impl StarvedStart {
    pub fn new(millicores: u64) -> io::Result<StarvedStart> {
        CpuQuota::for_members(StarvedStart::MEMBERS, millicores).map(StarvedStart)
    }
}

impl Fault for StarvedStart {
    const MEMBERS: usize = 5;

    fn adapt(&self, number: usize, member: &mut Member) -> Result<(), BoxError> {
        self.0.adapt(number, member)
    }

    async fn cause(&mut self, members: &mut Members) -> Result<(), BoxError> {
        members.cluster.kill_all()?;
        self.0.begin()?;
        Ok(members.cluster.start_all()?)
    }

    /// All CPU time of the processes counts, so this also confirms that they have had the quota from their start.
    async fn finish(&mut self, members: &mut Members, report: &mut Report) -> Result<(), BoxError> {
        self.0.finish(members, report).await
    }
}
