//! What Quorate needs from the operating system beyond the standard library.
//!
//! Only this crate calls `libc`, `rustix` and `nix`, and reads `/proc` and `/sys`. `cargo xtask layers` checks that, so a
//! port to another system changes this crate alone. It has no runtime and no threads, and shows no type of those libraries.

pub mod datagram;
pub mod errno;
pub mod file;
pub mod file_system;
pub mod memory;
pub mod pipe;
pub mod process;
pub mod sampling;
pub mod signal;
pub mod tcp;
pub mod terminal;
pub mod thread;
pub mod usage;

/// The name of this machine.
pub fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
