//! Steps that run `etcdctl`.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use regex::Captures;

use super::json::{Json, object};
use super::lossy;
use super::normalise::{JsonOptions, sort_parts};
use super::runner::Runner;
use super::scenario::{Port, Step};
use crate::process::{Process, signal};
use crate::transcripts::isolated_command;
use crate::transcripts::normalise::pattern;

pattern!(NEW_ID, r"with ID ([0-9a-f]+) to cluster");
pattern!(INITIAL_CLUSTER, r#"(ETCD_INITIAL_CLUSTER=")([^"]*)""#);
pattern!(ERROR_LIST, r"(?m)(?:; error #[0-9]+: .*\n)+|(?:^error #[0-9]+: .*\n)+");

impl<'a> Runner<'a> {
    pub fn command(&mut self, step: &Step) -> Result<Json, String> {
        let mut process = self.spawn_command(step)?;
        let status = process.wait(step.timeout_or(20.0))?;
        self.command_result(&process, status, step)
    }

    pub fn background_command(&mut self, name: &str, step: &'a Step) -> Result<Json, String> {
        let mut process = self.spawn_command(step)?;
        let running = process.wait(step.settle_or(0.7))?.is_none();
        self.background.insert(name.to_owned(), (process, step));
        Ok(object! {"running": running})
    }

    pub fn join_command(&mut self, name: &str, step: &Step) -> Result<Json, String> {
        let (mut process, started_by) =
            self.background.remove(name).ok_or_else(|| format!("{name} was not started"))?;
        if let Some(name) = &step.signal {
            std::thread::sleep(step.settle_or(0.3));
            process.signal(signal(name)?);
        }
        let status = process.wait(step.timeout_or(5.0))?;
        self.command_result(&process, status, started_by)
    }

    fn spawn_command(&self, step: &Step) -> Result<Process, String> {
        let mut command = isolated_command(&self.programs.etcdctl, self.dir.path());
        if step.endpoints.as_deref() != Some("none") {
            command.args(["--endpoints", &self.url(step.host(), Port::Client)?]);
        }
        if self.uses_tls(Port::Client) && !step.no_tls_flags {
            command.args(["--ca-file", &self.path("tls/ca.crt")]);
            if let Some(cert) = &step.cert {
                command.args(["--cert-file", &self.path(&format!("tls/{cert}.crt"))]);
                command.args(["--key-file", &self.path(&format!("tls/{cert}.key"))]);
            }
        }
        command.args(self.expand_all(step.cli.as_deref().unwrap_or_default())?).env("ETCDCTL_API", "2");
        for (name, value) in &step.env {
            match value {
                Some(value) => command.env(name, self.expand(value)?),
                None => command.env_remove(name),
            };
        }
        let input = step.stdin.as_ref().map(|input| self.expand(input)).transpose()?;
        Process::start(&mut command, input.as_deref(), false)
    }

    fn command_result(&mut self, process: &Process, status: Option<ExitStatus>, step: &Step) -> Result<Json, String> {
        let (out, err) = process.output();
        let (out, err) = (lossy(&out), lossy(&err));
        if let Some(found) = NEW_ID.captures(&out) {
            step.new_id.iter().for_each(|host| self.normaliser.add_member(&found[1], host));
        }
        self.capture(step, &format!("{out}{err}"))?;
        // The store lists directories in random order.
        let unsorted_ls =
            step.has_argument("ls") && !["--sort", "--help", "-h"].iter().any(|flag| step.has_argument(flag));
        let mut result = object! {"exit": exit_code(status)};
        for (stream, output) in [("stdout", out), ("stderr", err)] {
            let listed = |streams: &[String]| streams.iter().any(|name| name == stream);
            let mut output = self.normalise_output(&output, step);
            if listed(&step.unordered) || (unsorted_ls && stream == "stdout") {
                output = match output.strip_suffix('\n') {
                    Some(lines) => sort_parts(lines, "\n") + "\n",
                    None => sort_parts(&output, "\n"),
                };
            }
            if listed(&step.loose) {
                output = if output.is_empty() { "<empty>" } else { "<present>" }.into();
            }
            if !listed(&step.drop) {
                result.set(stream, step.scrubbed(output.into())?);
            }
        }
        Ok(result)
    }

    fn normalise_output(&mut self, output: &str, step: &Step) -> String {
        let options = JsonOptions { sorted: step.has_argument("--sort"), ..JsonOptions::default() };
        let line = |line: &str| match Json::parse(line) {
            Some(json) if line.starts_with('{') && line.ends_with('}') => {
                self.normaliser.json(&json, options).to_string()
            }
            _ => line.to_owned(),
        };
        let lines: Vec<String> = output.split('\n').map(line).collect();
        let output = self.normaliser.text(&lines.join("\n"));
        let sort_members = |found: &Captures<'_>| format!("{}{}\"", &found[1], sort_parts(&found[2], ","));
        ERROR_LIST.replace_all(&INITIAL_CLUSTER.replace_all(&output, sort_members), sort_errors).into_owned()
    }
}

/// The exit code, or the negated number of the signal that ended the process.
pub fn exit_code(status: Option<ExitStatus>) -> Json {
    let code = status.and_then(|status| status.code().or(status.signal().map(|signal| -signal)));
    code.map_or("still running".into(), Json::from)
}

/// Sorts and renumbers a list of errors, because the client tries its endpoints in random order.
fn sort_errors(list: &Captures<'_>) -> String {
    let prefix = if list[0].starts_with(';') { "; " } else { "" };
    let mut errors: Vec<&str> = list[0].split('\n').filter_map(|line| Some(line.split_once(": ")?.1)).collect();
    errors.sort_unstable();
    errors.iter().enumerate().map(|(number, error)| format!("{prefix}error #{number}: {error}\n")).collect()
}
