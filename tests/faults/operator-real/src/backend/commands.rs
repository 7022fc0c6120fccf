//! The operator's commands, and the staging cluster from which keys are copied.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use operator::{Advice, Command, Machine, Machines, Program, Tool};
use serde_json::Value;

use super::{LOOK_TIMEOUT, Processes, READ_TIMEOUT};
use crate::network::{CLIENT_PORT, STAGING, host_name};
use crate::server::Server;
use crate::tools::{poll, wait_for};
use crate::{BoxError, flags};

const COMMAND_MAX: Duration = Duration::from_secs(15);
/// Nothing disturbs the staging cluster, so only a broken test meets this limit.
const STAGING_MAX: Duration = Duration::from_mins(2);

impl Processes {
    /// Returns whether the command has succeeded.
    pub(super) fn run_command(&mut self, via: Machine, command: &Command) -> Result<bool, BoxError> {
        match command {
            Command::SetSize(size) => self.etcdctl(via, &["autopilot", "set-size", &size.to_string()]),
            Command::Pause => self.etcdctl(via, &["autopilot", "pause"]),
            Command::Resume => self.etcdctl(via, &["autopilot", "resume"]),
            Command::Remove(host) => {
                let members = self.connect(via, READ_TIMEOUT).members().into_iter().flatten();
                match members.filter(|(_, member)| member.host == *host).map(|(id, _)| id).next() {
                    Some(id) => self.etcdctl(via, &["member", "remove", &format!("{id:x}")]),
                    None => Ok(false),
                }
            }
            // The command renames its file at the end, so a failure leaves an earlier snapshot as it is. With
            // `--consistency=l`, it could fail after that.
            Command::SaveSnapshot => {
                self.etcdctl(via, &["snapshot", "save", "--consistency=s", &self.saved_snapshot().to_string_lossy()])
            }
            Command::DeleteAll => self.etcdctl(via, &["del", "--prefix", ""]),
            Command::CopyKeys { tool, is_paused } => {
                let _staging = self.start_staging(if *is_paused { "pause" } else { "resume" })?;
                match tool {
                    Tool::Mirror => self.mirror(Program::Current, via),
                    Tool::EtcdMirror => self.mirror(Program::Etcd37, via),
                    Tool::Import => {
                        let file = format!("export-{}.yaml", self.next_serial());
                        self.insist(&["export", "", &file])?;
                        self.etcdctl(via, &["import", "", &file])
                    }
                }
            }
        }
    }

    pub(super) fn saved_snapshot(&self) -> PathBuf {
        self.files.join("saved.db")
    }

    pub(super) fn snapshot_of_staging(&self) -> Result<PathBuf, BoxError> {
        let _staging = self.start_staging("pause")?;
        self.insist(&["snapshot", "save", "staging.db"])?;
        Ok(self.files.join("staging.db"))
    }

    /// What `etcdctl autopilot status` prints. Its errors are left out, because they are not the member's advice.
    pub(super) fn autopilot_status(&self, via: Machine) -> Result<String, BoxError> {
        let file = self.files.join("status.txt");
        let mut status = self.prepare(Program::Current, via, &["autopilot", "status"])?;
        wait_for(&mut status.stdout(File::create(&file)?).spawn()?, COMMAND_MAX)?;
        Ok(fs::read_to_string(file)?)
    }

    pub(super) fn run_doctor(&self, endpoints: &Machines) -> Result<Advice, BoxError> {
        let file = self.files.join("doctor.json");
        let addresses: Vec<String> =
            endpoints.iter().map(|machine| self.loopback.address(*machine, CLIENT_PORT).to_string()).collect();
        let mut doctor = self.shell(&format!("etcdctl --endpoints={} doctor -w json", addresses.join(",")))?;
        let status = wait_for(&mut doctor.stdout(File::create(&file)?).spawn()?, 2 * COMMAND_MAX)?;
        let diagnosis: Value = serde_json::from_slice(&fs::read(file)?).unwrap_or_default();
        let findings = diagnosis["findings"].as_array().map_or(&[][..], Vec::as_slice);
        let texts = |values: Vec<&Value>| values.into_iter().filter_map(Value::as_str).map(str::to_owned).collect();
        let is_all_past = !findings.is_empty() && findings.iter().all(|finding| finding["past"] == true);
        let mut commands: Vec<String> =
            texts(findings.iter().filter_map(|finding| finding["commands"].as_array()).flatten().collect());
        // A removal is advised only in the text of a remedy. It must be safe all the same.
        let of_missing = findings
            .iter()
            .filter(|finding| finding["kind"] == "member-unreachable" || finding["kind"] == "member-not-started");
        let parts = of_missing.filter_map(|finding| finding["remedy"].as_str()).flat_map(|remedy| remedy.split('`'));
        commands.extend(parts.filter_map(|part| {
            let id = part.strip_prefix("etcdctl member remove ")?;
            Some(format!("etcdctl --endpoints={} member remove {id}", addresses.join(",")))
        }));
        Ok(Advice {
            says_fine: status.success() || is_all_past,
            titles: texts(findings.iter().map(|finding| &finding["title"]).collect()),
            commands,
        })
    }

    pub(super) fn run_in_shell(&self, line: &str) -> Result<bool, BoxError> {
        Ok(wait_for(&mut self.shell(line)?.spawn()?, COMMAND_MAX)?.success())
    }

    /// The shell is replaced by the command, so that a timeout ends both.
    fn shell(&self, line: &str) -> Result<std::process::Command, BoxError> {
        let mut log = File::options().create(true).append(true).open(self.logs.join("etcdctl.log"))?;
        writeln!(log, "==== {:.1?}: {line}", self.began.elapsed())?;
        let mut shell = std::process::Command::new("/bin/sh");
        shell
            .args(["-f", "-c", &format!("exec {line}")])
            .env_clear()
            .envs(self.configuration.variables())
            .env("PATH", self.programs.path(Program::Current, ""));
        shell.current_dir(&self.files).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(shell)
    }

    /// Starts the staging cluster for as long as the result lives, and pauses or resumes its autopilot.
    fn start_staging(&self, pause_command: &str) -> Result<Server, BoxError> {
        let member = self.new_member(STAGING, STAGING, Program::Current).with(flags::autopilot());
        let join = format!("--join={}", self.configuration.url(&host_name(STAGING), CLIENT_PORT));
        let mut member = member.with([&join, "--cluster-size=1", "--initial-cluster-token=staging"]);
        member.flags.extend(self.configuration.archive_flag("staging")?);
        self.configuration.apply(&mut member)?;
        let mut server = Server::from(member);
        server.start()?;
        let connection = self.connect(STAGING, READ_TIMEOUT);
        if !poll(STAGING_MAX, || connection.state().is_some_and(|state| state.is_ready && state.size == Some(1))) {
            return Err("the staging cluster does not start".into());
        }
        self.insist(&["put", "staging/key", "value"])?;
        self.insist(&["autopilot", pause_command])?;
        Ok(server)
    }

    /// Mirrors the staging cluster until its last key has arrived.
    fn mirror(&mut self, program: Program, to: Machine) -> Result<bool, BoxError> {
        let last_key = self.next_serial().to_string();
        self.insist(&["put", &format!("~last/{last_key}"), "value"])?;
        let address = self.loopback.address(to, CLIENT_PORT).to_string();
        let mut mirror = self.prepare(program, STAGING, &["make-mirror", &address])?;
        let mut mirror = mirror.args(self.configuration.mirror_flags()).spawn()?;
        let destination = self.connect(to, LOOK_TIMEOUT);
        let has_arrived = || destination.read_folder("~last/").is_some_and(|keys| keys.contains_key(&last_key));
        poll(COMMAND_MAX, || has_arrived() || !matches!(mirror.try_wait(), Ok(None)));
        wait_for(&mut mirror, Duration::ZERO)?;
        Ok(has_arrived())
    }

    /// Runs a command against the staging cluster until it succeeds.
    fn insist(&self, words: &[&str]) -> Result<(), BoxError> {
        let has_succeeded = poll(STAGING_MAX, || matches!(self.etcdctl(STAGING, words), Ok(true)));
        if has_succeeded { Ok(()) } else { Err(format!("the staging cluster refuses {words:?}").into()) }
    }

    fn etcdctl(&self, via: Machine, words: &[&str]) -> Result<bool, BoxError> {
        Ok(wait_for(&mut self.prepare(Program::Current, via, words)?.spawn()?, COMMAND_MAX)?.success())
    }

    fn prepare(&self, program: Program, via: Machine, words: &[&str]) -> Result<std::process::Command, BoxError> {
        let mut log = File::options().create(true).append(true).open(self.logs.join("etcdctl.log"))?;
        writeln!(log, "==== {:.1?} at machine {via}: {}", self.began.elapsed(), words.join(" "))?;
        let mut command = std::process::Command::new(self.programs.path(program, "etcdctl"));
        command.arg(format!("--endpoints={}", self.loopback.address(via, CLIENT_PORT))).args(words);
        command.env_clear().envs(self.configuration.variables());
        command.current_dir(&self.files).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(command)
    }
}
