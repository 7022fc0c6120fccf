//! The things that get worse. Each is a [`Fault`], which also checks that it has taken effect.

mod cpu;
mod crowd;
mod disks;
mod memory;
pub mod neighbour;
mod network;
mod newcomer;
mod space;

pub use cpu::{CpuQuota, StarvedStart};
pub use crowd::Crowd;
pub use disks::SlowDisks;
pub use memory::MemoryLimit;
pub(super) use neighbour::BusyNeighbour;
pub use network::{DistantRestart, Flapping, LostPackets, RoundTrip};
pub use newcomer::SlowNewcomer;
pub use space::FreeSpace;

use super::clients::Report;
use crate::BoxError;
use crate::cgroup::Cgroup;
use crate::failover::members::{COUNT, Members};
use crate::system::output;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testkit::cluster::Member;

/// The member that leads when a fault begins.
const LEADER: usize = 0;

/// The programs and the directories of an experiment.
pub struct Site<'a> {
    pub server: &'a Path,
    pub clients: &'a Path,
    pub logs: &'a Path,
    pub scratch: &'a Path,
}

impl Site<'_> {
    /// The directory that contains a member's data directory.
    pub fn disk(&self, member: usize) -> PathBuf {
        self.scratch.join(format!("disk-{member}"))
    }

    /// Makes that directory, as a file system in memory if it has a size. Returns the path for the member's data.
    pub fn make_disk(&self, member: usize, in_memory_mib: Option<u64>) -> Result<PathBuf, BoxError> {
        let disk = self.disk(member);
        std::fs::create_dir(&disk)?;
        if let Some(mib) = in_memory_mib {
            output(Command::new("mount").args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"]).arg(&disk))?;
        }
        Ok(disk.join("data"))
    }
}

/// The settings of the light load that runs during a fault.
pub struct Load {
    /// The requests that start within this time count.
    pub duration: Duration,
    /// A request fails after this time.
    pub timeout: Duration,
    /// More flags for the clients.
    pub flags: &'static [&'static str],
}

impl Load {
    /// Long enough for several elections with the slowest disks.
    const USUAL: Load = Load { duration: Duration::from_secs(40), timeout: Duration::from_secs(10), flags: &[] };
    /// For experiments that run in turn, or whose fault does its harm early.
    const SHORT: Load = Load { duration: Duration::from_secs(20), ..Load::USUAL };
}

/// An experiment calls `adapt`, `prepare`, `cause` and `finish` in this order. It drops the fault after the members have ended.
pub trait Fault {
    /// In memory, syncs are as slow as the fault says, whatever other experiments and programs do to the real disk. This size
    /// has room for the two preallocated log files of a member, and for its database.
    const DISK_IN_MEMORY_MIB: Option<u64> = Some(300);
    const MEMBERS: usize = COUNT;

    fn load(&self) -> Load {
        Load::USUAL
    }

    /// Changes how a member is started.
    fn adapt(&self, _number: usize, _member: &mut Member) -> Result<(), BoxError> {
        Ok(())
    }

    /// Prepares the running cluster, before the load connects to it.
    async fn prepare(&mut self, _members: &mut Members) -> Result<(), BoxError> {
        Ok(())
    }

    /// Causes the fault when the load starts. It may go on until it is cancelled at the end of the load.
    async fn cause(&mut self, members: &mut Members) -> Result<(), BoxError>;

    /// Returns an error unless the fault has taken effect. A fault with requests of its own adds them to the report.
    async fn finish(&mut self, members: &mut Members, report: &mut Report) -> Result<(), BoxError>;

    /// Whether the fault treats the leader and the followers differently.
    fn aims_at_roles(&self) -> bool {
        false
    }

    /// Whether a failure of the set-up is a result rather than an error.
    fn can_have_prevented_start(&self) -> Result<bool, BoxError> {
        Ok(false)
    }

    /// The number of members that the fault has killed on purpose.
    fn killed_members(&self) -> usize {
        0
    }
}

/// Returns an error unless the condition, which shows that a fault has taken effect, holds.
fn confirm(holds: bool, otherwise: &str) -> Result<(), BoxError> {
    if holds { Ok(()) } else { Err(format!("the fault has not taken effect: {otherwise}").into()) }
}

/// Confirms that each running member is in the cgroup that is meant for it.
fn confirm_cgroups<'a>(members: &mut Members, group_of: impl Fn(usize) -> &'a Cgroup) -> Result<(), BoxError> {
    for member in members.running()? {
        let is_inside = group_of(member).contains(members.cluster[member].pid()?)?;
        confirm(is_inside || !members.running()?.contains(&member), &format!("m{member} is not in its cgroup"))?;
    }
    Ok(())
}
