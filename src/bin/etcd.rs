//! The server.

#[cfg(all(target_feature = "crt-static", target_env = "gnu"))]
#[path = "../../packaging/link_static.rs"]
mod link_static;

use std::process::ExitCode;

/// Records allocations for heap profiles, once those are switched on; costs next to nothing before.
#[global_allocator]
static ALLOCATOR: profile::heap::ProfiledAllocator = profile::heap::ProfiledAllocator;

fn main() -> ExitCode {
    #[cfg(all(target_feature = "crt-static", target_env = "gnu"))]
    link_static::begin();
    entropy::use_kernel();
    buildinfo::set_commit(env!("BUILT_FROM_COMMIT"));
    commands::main()
}
