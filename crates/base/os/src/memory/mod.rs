//! The memory of this process: its limit, locked pages, and what the C library keeps.

mod limit;
mod locked;
mod malloc;

pub use limit::limit_bytes;
pub use locked::LockedMapping;
pub use malloc::{limit_retained_memory, release_free_memory};
