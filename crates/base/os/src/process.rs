//! This process: its open files, its code and its end.

use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of descriptors that are open, with the one that counts them. `None` without `/proc`, or if none is left to
/// read it.
pub fn open_files() -> Option<usize> {
    fs::read_dir("/proc/self/fd").ok().map(Iterator::count)
}

/// `u64::MAX` if there is no limit.
pub fn open_files_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Raises the limit of open files to its maximum, if the system lets it.
pub fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    // After a refusal, the process works within the limit that it has.
    let _refused = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

/// `u64::MAX` if there is no limit.
pub fn address_space_limit_bytes() -> u64 {
    getrlimit(Resource::As).current.unwrap_or(u64::MAX)
}

/// Whether this process has the file with this device and inode open for writing.
pub fn has_open_for_writing(file: (u64, u64)) -> io::Result<bool> {
    let leads_to_file = |link: &Path| link.metadata().is_ok_and(|found| (found.dev(), found.ino()) == file);
    let is_writable = |link: &Path| link.symlink_metadata().is_ok_and(|found| found.mode() & 0o200 != 0);
    let mut links = fs::read_dir("/proc/self/fd")?.flatten().map(|descriptor| descriptor.path());
    Ok(links.any(|link| leads_to_file(&link) && is_writable(&link)))
}

/// Calls `handler` when the process exits, but not when a signal ends it.
#[expect(unsafe_code, reason = "the standard library has no handlers for the end of the process")]
pub fn at_exit(handler: extern "C" fn()) {
    // SAFETY: the handler is a safe function, and its calling convention does not let it unwind.
    unsafe { libc::atexit(handler) };
}

/// An executable mapping of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    pub range: Range<usize>,
    pub offset: u64,
    pub path: String,
}

pub fn executable_mappings() -> Vec<Mapping> {
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    maps.lines().filter_map(parse_mapping).collect()
}

/// The addresses of the vDSO, the kernel's code in this process.
pub fn kernel_code() -> Option<Range<usize>> {
    executable_mappings().into_iter().find(|mapping| mapping.path == "[vdso]").map(|mapping| mapping.range)
}

/// Parses `55d0c0e00000-55d0c1200000 r-xp 00200000 fd:01 1234    /usr/bin/etcd`.
fn parse_mapping(line: &str) -> Option<Mapping> {
    let mut words = line.split_whitespace();
    let (start, end) = words.next()?.split_once('-')?;
    let is_code = words.next()?.contains('x');
    let offset = u64::from_str_radix(words.next()?, 16).ok()?;
    let path = words.nth(2)?.to_owned();
    let address = |text| usize::from_str_radix(text, 16).ok();
    is_code.then_some(Mapping { range: address(start)?..address(end)?, offset, path })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_mapping_of_a_function() {
        let here = finds_the_mapping_of_a_function as *const () as usize;
        let mappings = executable_mappings();
        let mapping = mappings.iter().find(|mapping| mapping.range.contains(&here)).expect("this test is mapped");
        assert_eq!(Path::new(&mapping.path), std::env::current_exe().unwrap());
        assert_eq!(parse_mapping("7f00-7f10 rw-p 00000000 00:00 0   [stack]"), None);
    }
}
