//! Profiles of the running process: CPU time ([`cpu`]), heap memory ([`heap`]) and the stacks of all threads
//! ([`thread_dump`]), in pprof's format or as folded stacks for flame graphs.
//!
//! Profiling costs nothing until a caller starts it. Function names are resolved when a profile is written.

pub mod cpu;
pub mod heap;
mod pprof;
mod profile;
mod signal;
mod symbols;
mod threads;

pub use profile::{Profile, Stack, ValueType};
pub use symbols::{clear_cache as clear_symbol_cache, symbol_name};
pub use threads::thread_dump;

/// The maximum number of frames in a stack.
const DEPTH_MAX: usize = 96;

/// The reason why there is no profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    #[error("another profile is being recorded")]
    Busy,
    #[error("the system refuses: {0}")]
    System(#[from] std::io::Error),
}
