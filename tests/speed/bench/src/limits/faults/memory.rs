//! A limit on the memory of each member. It holds from the start, because a server may adapt to it then.

use super::{Fault, Load, confirm, confirm_cgroups};
use crate::BoxError;
use crate::cgroup::MemoryCgroup;
use crate::failover::members::{COUNT, Members};
use crate::limits::clients::Report;
use crate::usage::Usage;
use std::io;
use testkit::cluster::Member;

pub struct MemoryLimit {
    bytes: u64,
    cgroups: Vec<MemoryCgroup>,
}

impl MemoryLimit {
    pub fn new(mib: u64) -> io::Result<MemoryLimit> {
        let bytes = mib << 20;
        Ok(MemoryLimit { bytes, cgroups: (0..COUNT).map(|_| MemoryCgroup::create(bytes)).collect::<Result<_, _>>()? })
    }
}

impl Fault for MemoryLimit {
    /// Files in memory would count towards the limit.
    const DISK_IN_MEMORY_MIB: Option<u64> = None;

    fn load(&self) -> Load {
        Load::SHORT
    }

    fn adapt(&self, number: usize, member: &mut Member) -> Result<(), BoxError> {
        member.wrap(self.cgroups[number].group.command());
        Ok(())
    }

    async fn cause(&mut self, _: &mut Members) -> Result<(), BoxError> {
        Ok(())
    }

    async fn finish(&mut self, members: &mut Members, _: &mut Report) -> Result<(), BoxError> {
        for member in members.running()? {
            let used = Usage::of(members.cluster[member].pid()?)?.anonymous_bytes;
            confirm(used <= self.bytes, &format!("m{member} uses {used} bytes"))?;
        }
        confirm_cgroups(members, |member| &self.cgroups[member].group)
    }

    fn can_have_prevented_start(&self) -> Result<bool, BoxError> {
        Ok(self.cgroups.iter().map(MemoryCgroup::was_full).collect::<io::Result<Vec<bool>>>()?.contains(&true))
    }
}
