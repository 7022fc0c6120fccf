//! Workarounds for linking the GNU C library statically. Only static builds (`packaging/link-static`) include this
//! module.

#![expect(unsafe_code, reason = "both workarounds use the C library directly")]

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};

unsafe extern "C" {
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
    fn getrandom(buffer: *mut c_void, length: usize, flags: c_uint) -> isize;
}

/// Restricts host lookups to `/etc/hosts` and DNS, regardless of `/etc/nsswitch.conf`. Call it before the first lookup.
/// glibc loads other sources from shared objects, which crash a static program if they are from another glibc release.
pub fn begin() {
    // SAFETY: both strings are NUL-terminated and static.
    let failure = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    assert_eq!(failure, 0, "these sources are built into glibc");
}

/// Replaces `dlsym`, which finds no symbols in a static program. Resolves only `getrandom`, because the crates that
/// look it up would otherwise need `/dev/urandom`.
///
/// # Safety
/// `name` must be NUL-terminated.
#[unsafe(no_mangle)]
unsafe extern "C" fn dlsym(_: *mut c_void, name: *const c_char) -> *mut c_void {
    // SAFETY: as above.
    let name = unsafe { CStr::from_ptr(name) };
    if name == c"getrandom" { getrandom as *mut c_void } else { std::ptr::null_mut() }
}
