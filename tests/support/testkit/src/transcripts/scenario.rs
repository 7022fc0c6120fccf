//! Runs the steps of one scenario and records their output.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use regex::{Captures, Regex};
use serde_json::{Map, Value, json};

use super::normalise::{NormaliseOptions, Normaliser, decode};
use super::{Programs, isolated_command, logs, text, wire};
use crate::cluster::{Address, Member};
use crate::process::{End, Process, signal};
use crate::server::{Scheme, Server};

/// The default server, and the only one in most scenarios.
const MAIN: &str = "main";
const STEP: Duration = Duration::from_secs(30);
static VARIABLE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{(\w+)\}").expect("invariant: the pattern is valid"));
static SCRATCH: AtomicUsize = AtomicUsize::new(0);

/// A running scenario.
pub struct Runner {
    programs: Programs,
    dir: PathBuf,
    ports: (u16, u16),
    variables: BTreeMap<String, String>,
    normaliser: Normaliser,
    /// `main`, and perhaps `dest`.
    servers: BTreeMap<String, Server>,
    scheme: Scheme,
    /// Background commands, each with the step that started it.
    background: BTreeMap<String, (Process, Map<String, Value>)>,
    /// The output of the steps, in the transcript format.
    pub steps: Vec<Value>,
}

impl Runner {
    /// Creates a runner that uses six ports, starting at `port`. The caller has found them free.
    pub fn new(programs: &Programs, port: u16) -> Result<Runner, String> {
        let number = SCRATCH.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("transcript-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&dir).map_err(text)?;
        let shown = |path: &Path| path.display().to_string();
        let address = |offset: u16| format!("127.0.0.1:{}", port + offset);
        let names = ["EP", "PEER", "EP2", "PEER2", "DEAD", "DEAD2"];
        let mut variables: BTreeMap<String, String> =
            names.iter().zip(0..).map(|(name, offset)| ((*name).to_owned(), address(offset))).collect();
        let placeholder = |(name, value): (&String, &String)| (value.clone(), format!("<{name}>"));
        let mut literals: Vec<(String, String)> = variables.iter().map(placeholder).collect();
        literals.push((shown(&dir), "<DIR>".into()));
        literals.push((shown(&programs.etcd), "<ETCD>".into()));
        literals.push((shown(&programs.etcdctl), "<ETCDCTL>".into()));
        literals.push((shown(&programs.etcdutl), "<ETCDUTL>".into()));
        variables.insert("DIR".into(), shown(&dir));
        variables.insert("PORT".into(), port.to_string());
        variables.insert("PEERPORT".into(), (port + 1).to_string());
        Ok(Runner {
            programs: programs.clone(),
            dir,
            ports: (port, port + 1),
            variables,
            normaliser: Normaliser::new(literals),
            servers: BTreeMap::new(),
            scheme: Scheme::Http,
            background: BTreeMap::new(),
            steps: Vec::new(),
        })
    }

    /// Runs all steps. After an error, `steps` has the output up to that point.
    pub fn run(&mut self, scenario: &Value) -> Result<(), String> {
        if scenario["scheme"] == "https" {
            self.scheme = Scheme::Https;
        }
        let server = scenario.get("server").cloned().unwrap_or(json!({}));
        if let Some(spec) = server.as_object() {
            self.start_server(MAIN, spec)?;
        }
        for (number, step) in scenario["steps"].as_array().into_iter().flatten().enumerate() {
            let step = step.as_object().ok_or("a step is an object")?;
            self.step(number + 1, step)?;
        }
        Ok(())
    }

    fn step(&mut self, number: usize, step: &Map<String, Value>) -> Result<(), String> {
        let id = word(step, "id").map_or_else(|| format!("{number:03}"), str::to_owned);
        if step.contains_key("note") && step.len() == 1 {
            return Ok(());
        }
        if let Some(pause) = seconds(step, "sleep") {
            std::thread::sleep(pause);
        } else if let Some(name) = word(step, "file") {
            self.write_file(name, step)?;
        } else if let (Some(from), Some(to)) = (word(step, "copy"), word(step, "to")) {
            std::fs::copy(self.dir.join(from), self.dir.join(to)).map_err(text)?;
        } else if let Some(what) = word(step, "server") {
            let which = word(step, "which").unwrap_or(MAIN);
            match what {
                "stop" | "restart" => self.servers.remove(which).into_iter().for_each(Server::shut_down),
                // Dropping a server kills it.
                "kill" => drop(self.servers.remove(which)),
                _ => {}
            }
            if matches!(what, "start" | "restart") {
                self.start_server(which, step)?;
            }
        } else if let (Some(name), Some(fed)) = (word(step, "feed"), word(step, "text")) {
            let fed = self.expanded(fed);
            let (process, _) = self.background.get_mut(name).ok_or("the step to feed runs")?;
            process.feed(&fed);
            std::thread::sleep(seconds(step, "delay").unwrap_or(Duration::from_millis(300)));
        } else if step.contains_key("finish") {
            self.finish(&id, step)?;
        } else {
            self.command(&id, step)?;
        }
        Ok(())
    }

    fn write_file(&self, name: &str, step: &Map<String, Value>) -> Result<(), String> {
        use std::os::unix::fs::PermissionsExt;
        let path = self.dir.join(name);
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent).map_err(text)?;
        }
        let times = step.get("repeat").and_then(Value::as_u64).unwrap_or(1) as usize;
        let content = word(step, "content").unwrap_or_default().repeat(times);
        std::fs::write(&path, self.expanded(&content)).map_err(text)?;
        let mode = step.get("mode").and_then(Value::as_u64).unwrap_or(0o600) as u32;
        std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).map_err(text)
    }

    fn start_server(&mut self, which: &str, spec: &Map<String, Value>) -> Result<(), String> {
        let (own, default, offset) = if which == MAIN { ("data-main", "m1", 0) } else { ("data-dest", which, 2) };
        let data = self.dir.join(word(spec, "data").unwrap_or(own));
        let extra: Vec<String> = list(spec, "args").iter().map(|word| self.expanded(word)).collect();
        let name = word(spec, "member").unwrap_or(default);
        let ports = (self.ports.0 + offset, self.ports.1 + offset);
        let mut command = isolated_command(&self.programs.etcd, &self.dir);
        let address = Address { client_scheme: self.scheme, ..Address::new("127.0.0.1", ports.0, ports.1) };
        command.args(Member::new(name, command.get_program(), &data, address).with(extra).arguments());
        self.environment(&mut command, spec);
        let log = self.dir.join(format!("server-{which}.log"));
        self.servers.insert(which.to_owned(), Server::start(&mut command, &log, self.scheme, ports.0)?);
        Ok(())
    }

    fn environment(&self, command: &mut Command, step: &Map<String, Value>) {
        for (name, value) in step.get("env").and_then(Value::as_object).into_iter().flatten() {
            command.env(name, self.expanded(value.as_str().unwrap_or_default()));
        }
    }

    fn expanded(&self, text: &str) -> String {
        let value = |found: &Captures<'_>| match self.variables.get(&found[1]) {
            Some(value) => value.clone(),
            None => format!("<UNSET {}>", &found[1]),
        };
        VARIABLE.replace_all(text, value).into_owned()
    }

    fn command(&mut self, id: &str, step: &Map<String, Value>) -> Result<(), String> {
        let (kind, program) =
            [("ctl", &self.programs.etcdctl), ("utl", &self.programs.etcdutl), ("etcd", &self.programs.etcd)]
                .into_iter()
                .find(|(kind, _)| step.contains_key(*kind))
                .ok_or_else(|| format!("step {id} is of no known kind"))?;
        let mut command = isolated_command(program, &self.dir);
        if kind == "ctl" && !step.contains_key("bare") {
            command.args(["--endpoints", &self.variables["EP"]]);
        }
        command.args(list(step, kind).iter().map(|word| self.expanded(word)));
        command.current_dir(word(step, "cwd").map_or(self.dir.clone(), |dir| self.dir.join(dir)));
        self.environment(&mut command, step);
        let input = match word(step, "stdin_file") {
            Some(name) => Some(std::fs::read_to_string(self.dir.join(name)).map_err(text)?),
            None => word(step, "stdin").map(|input| self.expanded(input)),
        };
        let begun = Instant::now();
        let mut process = if step.contains_key("tty") {
            Process::start_on_terminal(&mut command)?
        } else {
            Process::start(&mut command, input.as_deref(), step.contains_key("open"))?
        };
        process.answer(&list(step, "answers"), STEP)?;
        if let Some(name) = word(step, "start") {
            if let Some(pattern) = word(step, "until") {
                process.wait_text(&in_lines(pattern)?, seconds(step, "timeout").unwrap_or(Duration::from_secs(10)));
            }
            std::thread::sleep(seconds(step, "delay").unwrap_or(Duration::from_millis(600)));
            self.background.insert(name.to_owned(), (process, step.clone()));
            return Ok(());
        }
        let end = match seconds(step, "bound") {
            Some(bound) if process.wait(bound)?.is_none() => {
                process.signal(signal(word(step, "signal").unwrap_or("INT"))?);
                process.finish(Duration::from_secs(5))?
            }
            Some(_) => process.finish(Duration::ZERO)?,
            None => process.finish(seconds(step, "timeout").unwrap_or(STEP))?,
        };
        self.record(id, step, &process, end, begun.elapsed())
    }

    fn finish(&mut self, id: &str, step: &Map<String, Value>) -> Result<(), String> {
        let name = word(step, "finish").unwrap_or_default();
        let (mut process, begun_by) = self.background.remove(name).ok_or("the step to finish runs")?;
        let timeout = seconds(step, "timeout").unwrap_or(Duration::from_secs(10));
        if let Some(pattern) = word(step, "until") {
            process.wait_text(&in_lines(pattern)?, timeout);
            std::thread::sleep(seconds(step, "settle").unwrap_or(Duration::from_millis(200)));
        }
        if step.contains_key("eof") {
            process.close();
        }
        if let Some(name) = word(step, "signal") {
            std::thread::sleep(seconds(step, "before").unwrap_or_default());
            process.signal(signal(name)?);
        }
        let end = process.finish(timeout)?;
        let mut options = begun_by;
        options.extend(step.iter().map(|(key, value)| (key.clone(), value.clone())));
        self.record(id, &options, &process, end, Duration::ZERO)
    }

    /// Records the output of a step in the transcript format.
    fn record(
        &mut self,
        id: &str,
        step: &Map<String, Value>,
        process: &Process,
        end: End,
        took: Duration,
    ) -> Result<(), String> {
        let (out, err) = process.output();
        let options = NormaliseOptions { keep: list(step, "keep"), extra: replacements(step)? };
        let both = decode(&out) + &decode(&err);
        for (name, pattern) in step.get("capture").and_then(Value::as_object).into_iter().flatten() {
            let pattern = Regex::new(pattern.as_str().unwrap_or_default()).map_err(text)?;
            let found = pattern.captures(&both).map(|found| found[1].to_owned());
            self.variables.insert(name.clone(), found.unwrap_or_else(|| format!("not-captured-{name}")));
        }
        let mut shown = self.stream(&out, word(step, "stdout").unwrap_or("exact"), &options)?;
        let mut lines: Vec<String> = decode(&err).split('\n').map(str::to_owned).collect();
        let whole = lines.last().is_some_and(String::is_empty);
        if whole {
            lines.pop();
        }
        let (rest, mut log) = logs::split(lines, &mut self.normaliser, &options);
        filter_log(step, &mut log)?;
        let end_of_text = if whole && !rest.is_empty() { "\n" } else { "" };
        let rest = rest.join("\n") + end_of_text;
        let mut said = self.stream(rest.as_bytes(), word(step, "stderr").unwrap_or("exact"), &options)?;
        if step.contains_key("sort") {
            shown.sort();
            said.sort();
        }
        let exit = match (word(step, "exit"), end.name()) {
            (Some("any"), _) => "any".into(),
            (Some("nonzero"), exit) if exit != 0 => "nonzero".into(),
            (_, exit) => exit,
        };
        let mut entry = json!({"id": id, "argv": argv(step), "exit": exit, "stdout": shown, "stderr": said});
        for key in ["bare", "env", "stdin", "answers", "tty"] {
            if let Some(value) = step.get(key) {
                entry[key] = value.clone();
            }
        }
        if !log.is_empty() {
            entry["log"] = log.into();
        }
        if step.contains_key("logs") {
            entry["compare_log"] = true.into();
        }
        if let Some(least) = step.get("min_s") {
            entry[format!("took_at_least_{least}s")] = (took.as_secs_f64() >= least.as_f64().unwrap_or(0.0)).into();
        }
        if step.contains_key("exists") {
            let there =
                list(step, "exists").into_iter().map(|path| (path.clone(), self.dir.join(path).exists().into()));
            entry["exists"] = Value::Object(there.collect());
        }
        self.steps.push(entry);
        Ok(())
    }

    /// Normalises an output stream in the step's mode.
    fn stream(&mut self, raw: &[u8], mode: &str, options: &NormaliseOptions) -> Result<Vec<String>, String> {
        let all = |pattern: &str| -> Vec<String> {
            let pattern = Regex::new(pattern).expect("invariant: the pattern is valid");
            let mut names: Vec<String> = pattern.captures_iter(&decode(raw)).map(|found| found[1].to_owned()).collect();
            names.sort();
            names.dedup();
            names
        };
        Ok(match mode.split_once(':').unwrap_or((mode, "")) {
            ("exact", _) => self.normaliser.text(raw, options, true),
            ("ignore", _) if raw.is_empty() => Vec::new(),
            ("ignore", _) => vec!["<NOT COMPARED>".into()],
            ("nonempty", _) if raw.trim_ascii().is_empty() => vec!["<EMPTY>".into()],
            ("nonempty", _) => vec!["<SOMETHING>".into()],
            ("protobuf", _) => wire::dump(raw, &mut self.normaliser, true),
            ("protobuf-header", _) => wire::without_term(wire::dump(raw, &mut self.normaliser, false)),
            ("flags", _) => all(r"(?m)^\s+(?:-\w, )?(--[a-z][a-z0-9-]*)"),
            ("commands", _) => {
                let mut names = all(r"(?m)^  ([a-z][a-z-]+) +\S");
                names.retain(|name| !matches!(name.as_str(), "etcd" | "etcdctl" | "etcdutl"));
                names
            }
            ("lines", count) => {
                let mut lines = self.normaliser.text(raw, options, true);
                lines.truncate(count.parse().map_err(text)?);
                lines
            }
            ("match", pattern) => {
                let pattern = Regex::new(pattern).map_err(text)?;
                let mut lines = self.normaliser.text(raw, options, false);
                lines.retain(|line| pattern.is_match(line));
                lines
            }
            _ => return Err(format!("unknown way to show a stream: {mode}")),
        })
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.background.clear();
        std::mem::take(&mut self.servers).into_values().for_each(Server::shut_down);
        // Leftover temporary files are harmless.
        let _gone = std::fs::remove_dir_all(&self.dir);
    }
}

fn filter_log(step: &Map<String, Value>, log: &mut Vec<Value>) -> Result<(), String> {
    if step.contains_key("log_levels") {
        let levels = list(step, "log_levels");
        log.retain(|entry| levels.iter().any(|level| entry["level"] == **level));
    }
    if let Some(pattern) = word(step, "log_match") {
        let pattern = Regex::new(pattern).map_err(text)?;
        log.retain(|entry| pattern.is_match(&entry.to_string()));
    }
    if step.contains_key("sort_log") {
        log.sort_by_key(ToString::to_string);
    }
    Ok(())
}

/// The step's own replacements.
fn replacements(step: &Map<String, Value>) -> Result<Vec<(Regex, String)>, String> {
    let pairs = step.get("norm").and_then(Value::as_array).into_iter().flatten();
    pairs.map(|pair| replacement(pair[0].as_str().unwrap_or_default(), pair[1].as_str().unwrap_or_default())).collect()
}

/// Compiles a replacement of a scenario, whose `\1` is our `${1}`.
pub fn replacement(pattern: &str, with: &str) -> Result<(Regex, String), String> {
    let group = Regex::new(r"\\(\d)").expect("invariant: the pattern is valid");
    Ok((Regex::new(pattern).map_err(text)?, group.replace_all(&with.replace('$', "$$"), "$${${1}}").into_owned()))
}

/// A pattern whose `^` and `$` stand for the ends of lines.
fn in_lines(pattern: &str) -> Result<Regex, String> {
    Regex::new(&format!("(?m){pattern}")).map_err(text)
}

/// The command line of a step, before its variables are replaced.
fn argv(step: &Map<String, Value>) -> Vec<String> {
    let programs = [("ctl", "etcdctl"), ("utl", "etcdutl"), ("etcd", "etcd")];
    let program = programs.into_iter().find(|(kind, _)| step.contains_key(*kind));
    program.map_or_else(Vec::new, |(kind, name)| [vec![name.to_owned()], list(step, kind)].concat())
}

fn word<'a>(step: &'a Map<String, Value>, key: &str) -> Option<&'a str> {
    step.get(key).and_then(Value::as_str)
}

fn list(step: &Map<String, Value>, key: &str) -> Vec<String> {
    let items = step.get(key).and_then(Value::as_array).into_iter().flatten();
    items.map(|item| item.as_str().unwrap_or_default().to_owned()).collect()
}

fn seconds(step: &Map<String, Value>, key: &str) -> Option<Duration> {
    step.get(key).and_then(Value::as_f64).map(Duration::from_secs_f64)
}
