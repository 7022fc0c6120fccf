//! What this machine offers to the suites: folders, namespaces and installed programs.

use super::say;
use super::schedule::Capacity;
use super::suite::{Build, Need, REFERENCES};
use crate::{BoxError, root};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A network namespace keeps the ports of suites apart. A PID namespace ends all processes of a suite, also those that
/// have left its process group.
const AS_ROOT: &[&str] = &["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];
/// `--keep-caps` is for `ip link set lo up`; `enter.sh` then drops the capabilities.
const AS_USER: &[&str] =
    &["unshare", "--map-current-user", "--keep-caps", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];

pub struct Machine {
    pub logs: PathBuf,
    /// The words before a command that give it namespaces, if that is possible.
    pub unshare: Option<&'static [&'static str]>,
    pub cache: PathBuf,
    pub target: PathBuf,
    memory: PathBuf,
    _lock: File,
}

impl Machine {
    pub fn examine() -> Result<Machine, BoxError> {
        // Wherever Cargo was told to build, this program is `debug/xtask` there.
        let target = std::env::current_exe()?.ancestors().nth(2).ok_or("no target folder")?.to_path_buf();
        let logs = target.join("suites");
        let lock = lock(&logs).map_err(|error| format!("{}: {error}", logs.display()))?;
        let works = |words: &&[&str]| {
            let mut probe = Command::new(words[0]);
            probe.args(&words[1..]).args(["ip", "link", "set", "lo", "up"]).stderr(Stdio::null());
            probe.status().is_ok_and(|status| status.success())
        };
        let unshare = [AS_ROOT, AS_USER].into_iter().find(works);
        if unshare.is_none() {
            say("no network namespace can be made here (with unshare and ip), so suites run one at a time");
        }
        Ok(Machine { logs, unshare, target, cache: cache()?, memory: ask_environment("memory_folder")?, _lock: lock })
    }

    /// `available_percent` is that of the whole machine, of which this process may be limited to a part.
    pub fn capacity(&self, available_percent: Option<u64>) -> Capacity {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let available_percent = available_percent.unwrap_or(u64::MAX).min(100 * cores as u64);
        if self.unshare.is_some() { Capacity::Parallel { cores, available_percent } } else { Capacity::OneAtATime }
    }

    /// The reason for a skip, if the need is not met.
    pub fn lacks(&self, need: Need) -> Option<String> {
        let is_met = match need {
            Need::Installed(part) => self.cache.join("installed").join(part).exists(),
            Need::Program(name) => {
                let path = std::env::var_os("PATH").unwrap_or_default();
                std::env::split_paths(&path).any(|folder| folder.join(name).is_file())
            }
            Need::File(path) => root().join(path).exists(),
            Need::Root => self.unshare == Some(AS_ROOT),
            Need::Built(_) | Need::Disk | Need::Registry | Need::CargoLock => true,
        };
        (!is_met).then(|| format!("needs {need}"))
    }

    pub fn log(&self, name: &str) -> PathBuf {
        self.logs.join(format!("{name}.log"))
    }

    /// The folder for a suite's temporary files. It is short, because the paths of Unix sockets are limited.
    pub fn scratch(&self, name: &str, needs: &[Need]) -> PathBuf {
        let is_on_disk = needs.contains(&Need::Disk) || needs.contains(&Need::Registry);
        let parent = if is_on_disk { std::env::temp_dir() } else { self.memory.clone() };
        parent.join(format!("q{}-{name}", std::process::id()))
    }

    /// Replaces the placeholders of a command.
    pub fn expand(&self, command: &str) -> String {
        let mut command = command.replace("{cache}", &quoted(&self.cache));
        command = command.replace("{xtask}", &quoted(&self.target.join("debug/xtask")));
        command = command.replace("{previous}", &format!("--previous {}", quoted(&self.cache.join("previous"))));
        for build in Build::ALL {
            command = command.replace(build.placeholder(), &quoted(&self.programs(build)));
        }
        for reference in REFERENCES {
            let version = reference.placeholder.trim_matches(['{', '}']);
            let option = format!("--reference {version}={}", quoted(&self.cache.join(reference.folder)));
            command = command.replace(reference.placeholder, &option);
        }
        command
    }

    fn programs(&self, build: Build) -> PathBuf {
        self.target.join(match build {
            Build::Debug => "debug",
            // Not `checked` and `release`: the static builds replace the programs there while suites use them.
            Build::Checked => "suites/checked",
            Build::Release => "suites/release",
            Build::CheckedStatic => "suites/checked-static",
            Build::Static => "static",
            Build::Arm64 => "arm64",
        })
    }
}

/// The folder that `tests/install` fills.
pub fn cache() -> Result<PathBuf, BoxError> {
    ask_environment("echo \"$QUORATE_CACHE\"")
}

/// Waits for another run with the same folder of logs, since verdicts are read from them.
fn lock(logs: &Path) -> std::io::Result<File> {
    std::fs::create_dir_all(logs)?;
    let file = File::create(logs.join("lock"))?;
    if file.try_lock().is_err() {
        say("waiting for another run that uses this target folder");
        file.lock()?;
    }
    Ok(file)
}

/// Returns the path that a command prints after it has read `tests/environment`.
fn ask_environment(command: &str) -> Result<PathBuf, BoxError> {
    let script = format!(". tests/environment && {command}");
    let output = Command::new("bash").args(["-c", &script]).current_dir(root()).stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        return Err("tests/environment has failed".into());
    }
    Ok(String::from_utf8(output.stdout)?.trim_end().into())
}

/// The path as one word of the shell.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_plain = text.chars().all(|char| char.is_ascii_alphanumeric() || "/._-".contains(char));
    if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
