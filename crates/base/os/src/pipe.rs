//! Pipes through which the kernel moves bytes from one socket to another, without copying them.

use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};

/// The most that Linux grants an unprivileged process by default. A pipe takes memory only for its content.
const CAPACITY_BYTES: usize = 1 << 20;

/// Both ends of a pipe. No method waits: each fails with `WouldBlock` instead.
pub struct Pipe {
    reader: OwnedFd,
    writer: OwnedFd,
    len: usize,
}

impl Pipe {
    pub fn new() -> io::Result<Pipe> {
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK)?;
        // A smaller pipe only needs more system calls.
        let _refused = fcntl_setpipe_size(&writer, CAPACITY_BYTES);
        Ok(Pipe { reader, writer, len: 0 })
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Takes what the socket has received. The pipe must be empty. It stays so at the end, and at TCP's urgent data.
    pub fn fill(&mut self, socket: impl AsFd) -> io::Result<()> {
        assert!(self.is_empty(), "a full pipe would look like a socket without data");
        self.len = splice(socket, None, &self.writer, None, CAPACITY_BYTES, SpliceFlags::NONBLOCK)?;
        Ok(())
    }

    /// Gives the socket as much of the content as it takes.
    pub fn drain(&mut self, socket: impl AsFd) -> io::Result<()> {
        self.len -= splice(&self.reader, None, socket, None, self.len, SpliceFlags::NONBLOCK)?;
        Ok(())
    }
}
