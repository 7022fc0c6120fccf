//! The memory limit of this process.

use std::path::{Path, PathBuf};

/// The memory that this process may use: the lowest limit of its cgroups, or the machine's memory if that is less.
pub fn limit_bytes() -> Option<u64> {
    // Files that are missing or unreadable set no limit.
    lowest_limit(|path| std::fs::read_to_string(path).ok())
}

fn lowest_limit(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let line = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
    });
    let groups = read(Path::new("/proc/self/cgroup")).unwrap_or_default();
    // Without a limit, a file holds `max` or a huge number.
    groups.lines().flat_map(limit_files).filter_map(|path| read(&path)?.trim().parse().ok()).chain(machine).min()
}

/// The files with the limits of a cgroup and its ancestors, for a line of `/proc/self/cgroup`. A container may see its
/// own cgroup as the root.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else { return Vec::new() };
    let (root, names): (_, &[&str]) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        _ if controllers.split(',').any(|name| name == "memory") => {
            ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
        }
        _ => return Vec::new(),
    };
    let groups = Path::new(group.trim_start_matches('/')).ancestors();
    groups.flat_map(|group| names.iter().map(move |name| Path::new(root).join(group).join(name))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let system = [("/proc/meminfo", "MemTotal:   8 kB\nMemFree: 1 kB\n"), ("/proc/self/cgroup", groups)];
        let files = [&system, files].concat();
        lowest_limit(|path| files.iter().find(|(name, _)| Path::new(name) == path).map(|(_, text)| text.to_string()))
    }

    #[test]
    fn the_lowest_limit_of_cgroups_and_machine_counts() {
        assert_eq!(limit("0::/a/b\n", &[("/sys/fs/cgroup/a/b/memory.max", "max\n")]), Some(8192));
        let nested = [("/sys/fs/cgroup/a/b/memory.max", "5000\n"), ("/sys/fs/cgroup/a/memory.high", "4000\n")];
        assert_eq!(limit("0::/a/b\n", &nested), Some(4000));
        let container = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "3000\n")];
        assert_eq!(limit("5:cpu:/x\n4:memory:/docker/1\n0::/\n", &container), Some(3000));
        let unlimited = [("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")];
        assert_eq!(limit("4:memory:/\nnonsense\n", &unlimited), Some(8192));
        assert_eq!(lowest_limit(|_| None), None);
    }
}
