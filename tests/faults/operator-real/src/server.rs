//! The server process of one machine, and its log.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use operator::{Machine, Observation, Signal};
use rustix::process::{self, Pid};
use serde_json::Value;

use crate::BoxError;
use crate::network::group;
use crate::tools::wait_for;

/// After this time a service manager kills a server that doesn't stop.
const STOP_MAX: Duration = Duration::from_secs(20);
/// How Rust, Go and etcd's logger begin the report of a panic.
const PANIC_MARKS: [&str; 3] = ["panicked at", "panic: ", r#""level":"panic""#];
const WARNING_MARKS: [&str; 3] = [r#""level":"warn""#, r#""level":"error""#, r#""level":"fatal""#];
/// Quorate logs this before the reason for an exit.
const EXIT_NOTICE: &str = "the next line says why";

/// It is killed when dropped.
pub struct Server {
    child: Child,
    /// All processes of a machine append to this file.
    log: PathBuf,
    /// The position in the log at which this process began.
    log_begin: u64,
    /// The position at which the member was last ready. Earlier warnings are out of date.
    log_current: u64,
    pub is_frozen: bool,
}

impl Server {
    pub fn start(
        machine: Machine,
        program: &Path,
        arguments: &[String],
        hosts: &Path,
        log: PathBuf,
    ) -> Result<Server, BoxError> {
        let mut output = File::options().create(true).append(true).open(&log)?;
        writeln!(output, "==== {} {}", program.display(), arguments.join(" "))?;
        let log_begin = output.metadata()?.len();
        let child = Command::new("unshare")
            .args(["--mount", "sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#])
            .args([hosts, program])
            .args(arguments)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .gid(group(machine))
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        Ok(Server { child, log, log_begin, log_current: log_begin, is_frozen: false })
    }

    pub fn signal(&mut self, signal: Signal) -> Result<(), BoxError> {
        // The ID of a process that was waited for may belong to another one.
        if self.child.try_wait()?.is_some() {
            return Ok(());
        }
        let number = match signal {
            Signal::Stop => process::Signal::TERM,
            Signal::Kill => process::Signal::KILL,
            Signal::Freeze => process::Signal::STOP,
            Signal::Thaw => process::Signal::CONT,
        };
        process::kill_process(Pid::from_child(&self.child), number)?;
        self.is_frozen = signal == Signal::Freeze;
        if signal == Signal::Stop {
            wait_for(&mut self.child, STOP_MAX)?;
        }
        Ok(())
    }

    /// How the process has ended, if it has.
    pub fn end(&mut self) -> Result<Option<Observation>, BoxError> {
        let Some(status) = self.child.try_wait()? else { return Ok(None) };
        let log = self.log_from(self.log_begin)?;
        let panic = log.lines().find(|line| PANIC_MARKS.iter().any(|mark| line.contains(mark)));
        Ok(Some(match (panic, status.signal()) {
            (Some(line), _) => Observation::Crashed(line.chars().take(400).collect()),
            (None, Some(_)) => Observation::Crashed(status.to_string()),
            (None, None) => Observation::Ended,
        }))
    }

    pub fn note_ready(&mut self) -> Result<(), BoxError> {
        self.log_current = fs::metadata(&self.log)?.len();
        Ok(())
    }

    /// The last warnings and errors since the member was ready, one of each kind.
    pub fn warnings(&self) -> Result<Vec<String>, BoxError> {
        let log = self.log_from(self.log_current)?;
        let is_warning = |line: &&str| WARNING_MARKS.iter().any(|mark| line.contains(mark));
        let mut messages = BTreeSet::new();
        let is_new = |line: &&str| {
            messages.insert(line.split(r#""msg":""#).nth(1).and_then(|it| it.split('"').next()).map(str::to_owned))
        };
        let mut last: Vec<String> =
            log.lines().rev().filter(is_warning).filter(is_new).take(12).map(str::to_owned).collect();
        last.reverse();
        Ok(last)
    }

    /// Whether the member can't open its database, and hopes for a donor.
    pub fn awaits_repair(&self) -> Result<bool, BoxError> {
        Ok(self.log_from(self.log_begin)?.lines().last().is_some_and(|line| line.contains("waiting to repair")))
    }

    pub fn has_logged(&self, text: &str) -> Result<bool, BoxError> {
        Ok(self.log_from(self.log_begin)?.contains(text))
    }

    /// The texts of the last errors of a process that has ended, or else its last line.
    pub fn last_words(&self) -> Result<String, BoxError> {
        let log = self.log_from(self.log_begin)?;
        let text = |line: &str| {
            let fields: Value = serde_json::from_str(line).ok()?;
            let is_error = ["error", "fatal", "panic"].contains(&fields["level"].as_str()?);
            let texts = ["msg", "error", "reason"].map(|name| fields[name].as_str());
            is_error.then(|| texts.into_iter().flatten().collect::<Vec<_>>().join(": "))
        };
        let errors: Vec<String> = log.lines().filter_map(text).filter(|text| !text.contains(EXIT_NOTICE)).collect();
        let last_line = || log.lines().last().unwrap_or_default().to_owned();
        let remedy_in = |line: &str| Some(serde_json::from_str::<Value>(line).ok()?["remedy"].as_str()?.to_owned());
        let remedy = log.lines().rfind(|line| line.contains(EXIT_NOTICE)).and_then(remedy_in);
        let last: Vec<String> = errors[errors.len().saturating_sub(2)..].iter().cloned().chain(remedy).collect();
        Ok(if errors.is_empty() { last_line() } else { last.join(" / ") })
    }

    fn log_from(&self, position: u64) -> Result<String, BoxError> {
        Ok(String::from_utf8_lossy(&fs::read(&self.log)?[usize::try_from(position)?..]).into_owned())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("cannot end a server: {error}");
        }
    }
}
