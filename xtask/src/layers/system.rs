//! Checks that only one crate of the product knows the operating system.

use std::io;
use std::path::Path;

/// The crate that may do what this module forbids.
pub const CRATE: &str = "os";

/// The libraries of system calls.
pub const LIBRARIES: [&str; 3] = ["libc", "rustix", "nix"];

/// The lines of the Rust files below `folder` that name a path in `/proc` or `/sys`, as `file:line`.
pub fn kernel_paths(folder: &Path) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(kernel_paths(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = std::fs::read_to_string(&path)?;
            let lines = text.lines().zip(1..).filter(|(line, _)| has_kernel_path(line));
            found.extend(lines.map(|(_, number)| format!("{}:{number}", path.display())));
        }
    }
    Ok(found)
}

/// Only a string that begins with such a path counts, so that comments and advice may mention one.
fn has_kernel_path(line: &str) -> bool {
    [r#""/proc/"#, r#""/proc""#, r#""/sys/"#, r#""/sys""#].iter().any(|start| line.contains(start))
}

#[cfg(test)]
mod tests {
    use super::has_kernel_path;

    #[test]
    fn finds_paths_but_not_prose() {
        assert!(has_kernel_path(r#"read(format!("/proc/{pid}/stat"))"#));
        assert!(has_kernel_path(r#"Path::new("/sys").join("fs")"#));
        assert!(!has_kernel_path(r#"advise("run `ls /proc/PID/fd`")"#));
        assert!(!has_kernel_path(r#"get("/system/key")"#));
    }
}
