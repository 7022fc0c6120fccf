//! Makes AWS-LC seed its random numbers from the kernel alone, as Go does.
//!
//! By default AWS-LC also measures the jitter of the CPU. That takes tens of milliseconds in each process, and aborts
//! the process if the measurements look too regular. AWS-LC's only supported switch is a variable of the build.
//! `.cargo/config.toml` sets it, but `cargo install --git` ignores that file. So the programs replace the source of
//! entropy when they start, through a function that AWS-LC exports for its own tests.
//!
//! The names of the symbols contain the version of `aws-lc-sys`, so another version fails to link. Before you change the
//! names, compare [`Methods`] with `entropy_source_methods` in AWS-LC's `crypto/fipsmodule/rand/entropy/internal.h`.
//! Delete this crate once `aws-lc-rs` has a feature for the same purpose.

#![expect(unsafe_code, reason = "aws-lc-rs has no interface for its source of entropy")]

use std::ffi::{c_int, c_void};
use std::sync::Once;

// Both are named so that they are linked, in the versions that the manifest fixes.
use aws_lc_rs as _;
use aws_lc_sys as _;

/// Call it before the first use of random numbers. A thread that has already used some keeps the source that it had.
pub fn use_kernel() {
    static REPLACED: Once = Once::new();
    // SAFETY: `KERNEL` has the layout that this version of AWS-LC expects, and it is static.
    REPLACED.call_once(|| unsafe { override_methods(&KERNEL) });
}

/// AWS-LC's `CTR_DRBG_ENTROPY_LEN`.
const SEED_BYTES: usize = 48;
/// AWS-LC's `OVERRIDDEN_ENTROPY_SOURCE`.
const OVERRIDDEN: c_int = 0;
const SUCCESS: c_int = 1;

/// Fills a seed. The first argument is the state of the source, which the kernel's doesn't have.
type Fill = unsafe extern "C" fn(*const c_void, *mut u8) -> c_int;

/// AWS-LC's `entropy_source_methods`.
#[repr(C)]
struct Methods {
    initialize: extern "C" fn(*mut c_void) -> c_int,
    zeroize_thread: extern "C" fn(*mut c_void),
    free_thread: extern "C" fn(*mut c_void),
    get_seed: Fill,
    get_extra_entropy: Option<Fill>,
    get_prediction_resistance: Option<Fill>,
    id: c_int,
}

/// It doesn't use the CPU's instruction for random numbers either, because AWS-LC aborts if that fails. The kernel
/// already mixes it in.
static KERNEL: Methods = Methods {
    initialize,
    zeroize_thread: release,
    free_thread: release,
    get_seed,
    get_extra_entropy: None,
    get_prediction_resistance: None,
    id: OVERRIDDEN,
};

unsafe extern "C" {
    #[link_name = "aws_lc_0_48_0_override_entropy_source_method_FOR_TESTING"]
    fn override_methods(methods: &'static Methods);
    /// Calls `getrandom`, and waits until the kernel's generator is seeded.
    #[link_name = "aws_lc_0_48_0_CRYPTO_sysrand"]
    fn fill_from_kernel(buffer: *mut u8, len: usize);
}

extern "C" fn initialize(_: *mut c_void) -> c_int {
    SUCCESS
}

extern "C" fn release(_: *mut c_void) {}

/// # Safety
/// `seed` must have room for [`SEED_BYTES`].
unsafe extern "C" fn get_seed(_: *const c_void, seed: *mut u8) -> c_int {
    // SAFETY: as above.
    unsafe { fill_from_kernel(seed, SEED_BYTES) };
    SUCCESS
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    unsafe extern "C" {
        #[link_name = "aws_lc_0_48_0_get_entropy_source_method_id_FOR_TESTING"]
        safe fn source_id() -> c_int;
    }

    #[test]
    fn each_thread_gets_its_own_seed_from_the_kernel() {
        assert_ne!(source_id(), OVERRIDDEN);
        use_kernel();
        assert_eq!(source_id(), OVERRIDDEN);
        // AWS-LC seeds a generator for each thread, and seeds it again after 4096 calls.
        let draw = || {
            let one = |_| {
                let mut bytes = [0; 16];
                aws_lc_rs::rand::fill(&mut bytes).unwrap();
                bytes
            };
            Vec::from_iter((0..5000).map(one))
        };
        let drawn = BTreeSet::from_iter((0..3).flat_map(|_| std::thread::spawn(draw).join().unwrap()));
        assert_eq!(drawn.len(), 15_000);
    }
}
