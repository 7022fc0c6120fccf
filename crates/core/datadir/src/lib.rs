//! A member's data directory: creating it, starting a member from it, and the offline tools that restore and check it.
//!
//! - [`boot`] opens or creates the directory, and builds the parts of a member that the crate `node` defines.
//! - [`joining`] decides how a member with `--join` makes its first start, and when it may discard its data.
//! - [`restore`] has the tools that work on the files without running a member.
//!
//! This crate uses no threads, sockets or clocks: the caller passes in the time, a random seed, and the disk.

pub mod boot;
pub mod joining;
pub mod restore;
