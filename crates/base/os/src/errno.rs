//! Numbers of system errors, for code that imitates a system call, and for errors without an [`ErrorKind`](std::io::ErrorKind).

pub use libc::{EADDRINUSE, EBADF, EEXIST, EINVAL, EIO, EISDIR, EMSGSIZE, ENOENT, ENOSPC, ENOTDIR, ENOTEMPTY, EROFS};
