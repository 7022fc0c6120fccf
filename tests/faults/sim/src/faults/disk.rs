//! Disk faults: failed reads, writes and syncs, and full disks. The affected member must stop or refuse requests.

use std::io::ErrorKind;
use std::time::Duration;

use disk::{Fault, Operation};

use crate::event_counts::EventKind;
use crate::options::InjectedBug;
use crate::simulation::{SimEvent, Simulation};

/// The number of puts in a flood that fills a nearly full disk.
const FLOOD_PUTS: u32 = 40;

impl Simulation {
    /// Injects a fault that will soon occur.
    pub fn inject_disk_fault(&mut self, member: usize) {
        let after = self.rng.below(40);
        let times = self.rng.between(1, 3);
        let room = self.rng.below(20 << 10);
        let choice = match self.options.injected_bug {
            Some(InjectedBug::TrustsPageCache) => 1,
            Some(InjectedBug::ReadErrorTreatedAsEmpty) => 2,
            Some(InjectedBug::FullDiskIgnored) => 4,
            _ => self.rng.below(6),
        };
        let error = self.read_error();
        let host = &mut self.hosts[member];
        host.has_injected_fault = true;
        let reading = Fault { operation: Operation::Read, after, times, error };
        let error = ErrorKind::Other;
        match choice {
            0 | 5 => host.disk.inject(Fault { operation: Operation::Write, after, times, error }),
            1 => host.disk.inject(Fault { operation: Operation::Sync, after: after / 4, times, error }),
            2 | 3 => host.disk.inject(reading),
            _ => {
                host.disk.set_capacity(Some(host.disk.used() + room));
                host.disk_is_limited = true;
                let until = Duration::from_millis(self.rng.between(1000, 9000));
                self.schedule.after(until, SimEvent::DiskFreed { member });
                // files are extended in advance, so only a large amount of data reaches the limit
                self.schedule.after(Duration::ZERO, SimEvent::Flood { member, left: FLOOD_PUTS });
            }
        }
    }

    /// A read that fails or returns fewer bytes than requested.
    fn read_error(&mut self) -> ErrorKind {
        if self.rng.permille(300) { ErrorKind::UnexpectedEof } else { ErrorKind::Other }
    }

    /// Occasionally injects a fault into a client's read. If the pages are cached, the next actual disk read fails
    /// instead.
    pub fn fail_read(&mut self, member: usize) {
        let permille = if self.options.injected_bug == Some(InjectedBug::ReadErrorTreatedAsEmpty) { 100 } else { 10 };
        if !self.options.disk_faults || self.faults_over || !self.rng.permille(permille) {
            return;
        }
        let error = self.read_error();
        self.hosts[member].has_injected_fault = true;
        self.hosts[member].disk.inject(Fault { operation: Operation::Read, after: 0, times: 1, error });
    }

    /// Occasionally injects a fault into a start.
    pub fn fail_start(&mut self, member: usize) {
        if !self.options.disk_faults || self.faults_over || !self.rng.permille(100) {
            return;
        }
        let (after, error) = (self.rng.below(120), self.read_error());
        let operation = if self.rng.permille(700) { Operation::Read } else { Operation::Sync };
        let after = if operation == Operation::Sync { after / 20 } else { after };
        self.hosts[member].has_injected_fault = true;
        self.hosts[member].disk.inject(Fault { operation, after, times: 1, error });
    }

    /// Drops the page cache of a machine, as under memory pressure.
    pub fn evict(&mut self, member: usize) {
        let files = self.hosts[member].disk.evict();
        self.statistics.counts.add(EventKind::CacheEvicted, files as u64);
    }

    /// Frees disk space.
    pub fn free_disk(&mut self, member: usize) {
        self.hosts[member].disk.set_capacity(None);
        self.hosts[member].disk_is_limited = false;
    }

    /// Cancels injected faults that have not occurred yet.
    pub fn heal_disk(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        host.disk.cut_after(u64::MAX / 2);
        host.disk.clear_faults();
        host.disk.set_capacity(None);
        host.disk_is_limited = false;
        host.has_injected_fault = false;
    }
}
