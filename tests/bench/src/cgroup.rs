//! A memory cgroup for one server, with version 1 or 2 of the kernel's interface.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Removed when dropped; its processes must have ended by then.
pub struct MemoryCgroup {
    dir: PathBuf,
    /// The file with the line `oom_kill N`.
    events: &'static str,
}

impl MemoryCgroup {
    /// Makes a cgroup without swap. With version 1 it is a child of this process's cgroup. With version 2 a cgroup that has
    /// processes can't have children with limits, so it is a child of the nearest ancestor that can.
    pub fn create(limit_bytes: u64) -> io::Result<MemoryCgroup> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let group = |marker| own.lines().find_map(|line| Some(line.split_once(marker)?.1));
        let limit = limit_bytes.to_string();
        let (parent, events, memory, swap) = if let Some(group) = group(":memory:/") {
            let root = Path::new("/sys/fs/cgroup/memory");
            // A container may see its own cgroup as the root.
            let parent = Some(root.join(group)).filter(|dir| dir.is_dir()).unwrap_or_else(|| root.to_owned());
            (parent, "memory.oom_control", "memory.limit_in_bytes", ("memory.memsw.limit_in_bytes", limit.as_str()))
        } else {
            let own = Path::new("/sys/fs/cgroup").join(group("0::/").unwrap_or_default());
            let limits_children = |dir: &&Path| {
                fs::read_to_string(dir.join("cgroup.subtree_control")).is_ok_and(|on| on.contains("memory"))
            };
            let parent =
                own.ancestors().find(limits_children).ok_or_else(|| io::Error::other("no memory controller"))?;
            (parent.to_owned(), "memory.events", "memory.max", ("memory.swap.max", "0"))
        };
        let dir = parent.join(format!("quorate-bench-{}", std::process::id()));
        fs::create_dir(&dir).map_err(|error| io::Error::other(format!("{}: {error}", dir.display())))?;
        let cgroup = MemoryCgroup { dir, events };
        fs::write(cgroup.dir.join(memory), &limit)?;
        // The file is missing if the kernel does not account for swap.
        if cgroup.dir.join(swap.0).exists() {
            fs::write(cgroup.dir.join(swap.0), swap.1)?;
        }
        Ok(cgroup)
    }

    /// Writes a script that runs `program` in this cgroup from its first instruction on.
    pub fn write_launcher(&self, program: &Path, script: &Path) -> io::Result<()> {
        let quoted = |path: &Path| format!("'{}'", path.to_string_lossy().replace('\'', r"'\''"));
        let (procs, program) = (quoted(&self.dir.join("cgroup.procs")), quoted(program));
        fs::write(script, format!("#!/bin/sh\necho $$ >{procs} && exec {program} \"$@\"\n"))?;
        fs::set_permissions(script, fs::Permissions::from_mode(0o755))
    }

    /// Whether the kernel has killed a process for lack of memory.
    pub fn has_killed(&self) -> io::Result<bool> {
        let events = fs::read_to_string(self.dir.join(self.events))?;
        Ok(events.lines().filter_map(|line| line.strip_prefix("oom_kill ")).any(|count| count != "0"))
    }
}

impl Drop for MemoryCgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.dir) {
            eprintln!("cannot remove {}: {error}", self.dir.display());
        }
    }
}
