//! Faults for tests: a power failure at a chosen operation, injected errors, a full disk.

use std::io;

/// The kinds of operations for which faults can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Read,
    /// A write, a change of length or an allocation.
    Write,
    /// A sync of a file or directory.
    Sync,
    /// A change of names.
    Name,
}

/// An injected error.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub operation: Operation,
    /// The number of operations of this kind that succeed before.
    pub after: u64,
    /// The number of operations that then fail.
    pub times: u64,
    pub error: io::ErrorKind,
}

/// Counters since the disk was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub reads: u64,
    pub bytes_read: u64,
    /// Reads of bytes that were neither read nor prefetched since [`super::MemDisk::empty_cache`].
    pub waits: u64,
    pub writes: u64,
    pub bytes_written: u64,
    pub syncs: u64,
    pub names: u64,
    /// Injected errors that have occurred: of reads, writes, syncs, changes of names.
    pub failed: [u64; 4],
    /// Writes that failed because the disk was full.
    pub full: u64,
}

#[derive(Clone, Default)]
pub(super) struct Faults {
    pub(super) counters: Counters,
    pub(super) cache: super::cache::Cache,
    /// The number of modifying operations since the disk was created.
    pub(super) operations: u64,
    /// The value of `operations` at which the power fails.
    pub(super) cut_at: Option<u64>,
    /// Whether the power has failed.
    pub(super) is_power_off: bool,
    pub(super) planned: Vec<Fault>,
    pub(super) capacity: Option<u64>,
    pub(super) read_only: bool,
    /// Whether injected errors are suspended.
    pub(super) held: bool,
    /// Whether to skip writes that would not change the content.
    pub(super) skips_same: bool,
}

/// Whether the power fails during a modifying operation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    Normal,
    /// The power fails during the operation: its effect is not durable, and the caller gets an error.
    Last,
}

pub(super) fn power_is_gone() -> io::Error {
    io::Error::other("the power of this disk is gone")
}

impl Faults {
    /// Counts an operation and determines its outcome.
    pub(super) fn begin(&mut self, operation: Operation) -> io::Result<Turn> {
        if self.is_power_off {
            return Err(power_is_gone());
        }
        match operation {
            Operation::Read => self.counters.reads += 1,
            Operation::Write => self.counters.writes += 1,
            Operation::Sync => self.counters.syncs += 1,
            Operation::Name => self.counters.names += 1,
        }
        if operation == Operation::Read {
            return self.planned_error(operation).map_or(Ok(Turn::Normal), Err);
        }
        if self.read_only && operation != Operation::Sync {
            return Err(io::Error::from_raw_os_error(os::errno::EROFS));
        }
        if self.cut_at == Some(self.operations) {
            self.is_power_off = true;
            return Ok(Turn::Last);
        }
        self.operations += 1;
        self.planned_error(operation).map_or(Ok(Turn::Normal), Err)
    }

    fn planned_error(&mut self, operation: Operation) -> Option<io::Error> {
        if self.held {
            return None;
        }
        let mut error = None;
        for fault in self.planned.iter_mut().filter(|fault| fault.operation == operation) {
            if fault.after > 0 {
                fault.after -= 1;
            } else if fault.times > 0 && error.is_none() {
                fault.times -= 1;
                error = Some(io::Error::new(fault.error, "injected error"));
            }
        }
        self.planned.retain(|fault| fault.times > 0);
        self.counters.failed[operation as usize] += u64::from(error.is_some());
        error
    }
}
