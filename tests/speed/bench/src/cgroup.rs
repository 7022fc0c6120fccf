//! Cgroups for the memory or the CPU time of servers, with version 1 or 2 of the kernel's interface.
//!
//! A cgroup is removed when it is dropped. Its processes must have ended by then.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// The period of a CPU quota in Kubernetes and systemd.
const USUAL_PERIOD_MICROS: u64 = 100_000;
/// The kernel accepts no smaller quota in a period.
const QUOTA_MICROS_MIN: u64 = 1000;

/// A cgroup with a limit on memory, and without swap.
pub struct MemoryCgroup {
    pub group: Cgroup,
    limit_bytes: u64,
}

impl MemoryCgroup {
    pub fn create(limit_bytes: u64) -> io::Result<MemoryCgroup> {
        let (group, limit) = (Cgroup::create("memory")?, limit_bytes.to_string());
        fs::write(group.file("memory.limit_in_bytes", "memory.max"), &limit)?;
        let swap = group.file("memory.memsw.limit_in_bytes", "memory.swap.max");
        // The file is missing if the kernel does not account for swap.
        if swap.exists() {
            fs::write(swap, if group.is_version_1 { &limit } else { "0" })?;
        }
        Ok(MemoryCgroup { group, limit_bytes })
    }

    /// Writes a script that runs `program` in this cgroup from its first instruction on.
    pub fn write_launcher(&self, program: &Path, script: &Path) -> io::Result<()> {
        let words = self.group.command().into_iter().chain([program.into()]);
        let quoted = Vec::from_iter(words.map(|word| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"))));
        fs::write(script, format!("#!/bin/sh\nexec {} \"$@\"\n", quoted.join(" ")))?;
        fs::set_permissions(script, fs::Permissions::from_mode(0o755))
    }

    /// Whether the kernel has killed a process for lack of memory.
    pub fn has_killed(&self) -> io::Result<bool> {
        let events = fs::read_to_string(self.group.file("memory.oom_control", "memory.events"))?;
        Ok(events.lines().filter_map(|line| line.strip_prefix("oom_kill ")).any(|count| count != "0"))
    }

    /// Whether the processes have come within a tenth of the limit at some time.
    pub fn was_full(&self) -> io::Result<bool> {
        let peak = fs::read_to_string(self.group.file("memory.max_usage_in_bytes", "memory.peak"))?;
        Ok(peak.trim().parse::<u64>().map_err(io::Error::other)? >= self.limit_bytes / 10 * 9)
    }
}

/// A cgroup whose processes together compete for the CPU like one process. At first it has no quota.
pub struct CpuCgroup {
    pub group: Cgroup,
}

impl CpuCgroup {
    pub fn create() -> io::Result<CpuCgroup> {
        Ok(CpuCgroup { group: Cgroup::create("cpu")? })
    }

    /// Limits the processes to this many thousandths of a core, which must be at least one.
    pub fn set_quota(&self, millicores: u64) -> io::Result<()> {
        let period_micros = USUAL_PERIOD_MICROS.max(QUOTA_MICROS_MIN * 1000 / millicores);
        let quota_micros = QUOTA_MICROS_MIN.max(period_micros * millicores / 1000);
        if !self.group.is_version_1 {
            return fs::write(self.group.dir.join("cpu.max"), format!("{quota_micros} {period_micros}"));
        }
        fs::write(self.group.dir.join("cpu.cfs_period_us"), period_micros.to_string())?;
        fs::write(self.group.dir.join("cpu.cfs_quota_us"), quota_micros.to_string())
    }
}

/// What the cgroups of all controllers have in common.
pub struct Cgroup {
    dir: PathBuf,
    is_version_1: bool,
}

impl Cgroup {
    /// With version 1 the cgroup is a child of this process's cgroup. With version 2 a cgroup that has processes can't have
    /// children with limits, so it is a child of the nearest ancestor that can.
    fn create(controller: &str) -> io::Result<Cgroup> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let group = |wanted: &str| {
            let mut groups = own.lines().filter_map(|line| line.split_once(':')?.1.split_once(":/"));
            groups.find(|(controllers, _)| controllers.split(',').any(|name| name == wanted)).map(|(_, group)| group)
        };
        let root = Path::new("/sys/fs/cgroup");
        let parent = if let Some(group) = group(controller) {
            let root = root.join(controller);
            // A container may see its own cgroup as the root.
            Some(root.join(group)).filter(|dir| dir.is_dir()).unwrap_or(root)
        } else {
            let own = root.join(group("").unwrap_or_default());
            let limits_children = |dir: &&Path| {
                let enabled = fs::read_to_string(dir.join("cgroup.subtree_control"));
                enabled.is_ok_and(|enabled| enabled.split_whitespace().any(|name| name == controller))
            };
            let missing = || io::Error::other(format!("no {controller} controller"));
            own.ancestors().find(limits_children).ok_or_else(missing)?.to_owned()
        };
        // The process ID alone is not unique, because processes in different namespaces may have the same one.
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).map_err(io::Error::other)?.as_nanos();
        let dir = parent.join(format!("quorate-bench-{}-{nanos}", std::process::id()));
        fs::create_dir(&dir).map_err(|error| io::Error::other(format!("{}: {error}", dir.display())))?;
        Ok(Cgroup { dir, is_version_1: group(controller).is_some() })
    }

    /// The command that runs the rest of its arguments in this cgroup.
    pub fn command(&self) -> Vec<OsString> {
        vec!["sh".into(), "-c".into(), r#"echo $$ >"$0" && exec "$@""#.into(), self.dir.join("cgroup.procs").into()]
    }

    pub fn contains(&self, pid: u32) -> io::Result<bool> {
        Ok(fs::read_to_string(self.dir.join("cgroup.procs"))?.lines().any(|line| line.parse() == Ok(pid)))
    }

    fn file(&self, in_version_1: &str, in_version_2: &str) -> PathBuf {
        self.dir.join(if self.is_version_1 { in_version_1 } else { in_version_2 })
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.dir) {
            eprintln!("cannot remove {}: {error}", self.dir.display());
        }
    }
}
