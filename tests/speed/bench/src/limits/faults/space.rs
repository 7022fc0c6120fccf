//! Another program fills the disks of all members for a short while.

use super::{Fault, Load, Site, confirm};
use crate::BoxError;
use crate::failover::members::{COUNT, Members};
use crate::limits::clients::Report;
use disk::{Disk, RealDisk};
use rustix::fs::FallocateFlags;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::sleep;

const FULL_TIME: Duration = Duration::from_secs(15);
/// The cluster is compacted regularly. While the disks are full, its clients write 5 MB, which is less than between two compactions.
const LOAD_FLAGS: &[&str] = &["--compactions=3", "--value-bytes=32768"];
const FILLER: &str = "filler";
/// A member may take or return space while its disk is being filled.
const FILL_ATTEMPTS: usize = 10;

pub struct FreeSpace {
    free_bytes: u64,
    disks: [PathBuf; COUNT],
    were_full: bool,
}

impl FreeSpace {
    pub fn new(site: &Site<'_>, free_kib: u64) -> FreeSpace {
        let disks = std::array::from_fn(|member| site.disk(member));
        FreeSpace { free_bytes: free_kib << 10, disks, were_full: false }
    }

    /// Returns whether the disk has no more free space than it should.
    fn fill(&self, disk: &Path) -> Result<bool, BoxError> {
        let filler = File::create(disk.join(FILLER))?;
        for _ in 0..FILL_ATTEMPTS {
            let free = RealDisk.free_bytes(disk).ok_or("the free space is not known")?;
            let excess = free.saturating_sub(self.free_bytes);
            if excess == 0 {
                return Ok(true);
            }
            match rustix::fs::fallocate(&filler, FallocateFlags::empty(), filler.metadata()?.len(), excess) {
                Ok(()) | Err(rustix::io::Errno::NOSPC) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(false)
    }
}

impl Fault for FreeSpace {
    fn load(&self) -> Load {
        Load { flags: LOAD_FLAGS, ..Load::SHORT }
    }

    async fn cause(&mut self, _: &mut Members) -> Result<(), BoxError> {
        let are_full = self.disks.iter().map(|disk| self.fill(disk)).collect::<Result<Vec<bool>, _>>()?;
        self.were_full = !are_full.contains(&false);
        sleep(FULL_TIME).await;
        Ok(self.disks.iter().try_for_each(|disk| fs::remove_file(disk.join(FILLER)))?)
    }

    async fn finish(&mut self, _: &mut Members, _: &mut Report) -> Result<(), BoxError> {
        confirm(self.were_full, "a disk has kept too much free space")
    }
}
