//! Runs the steps of one scenario, and fills in their placeholders.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use regex::Regex;

use super::json::{Json, object};
use super::members::HostProcess;
use super::normalise::Normaliser;
use super::requests::Watch;
use super::scenario::{Port, Scenario, Step};
use super::stub::Stub;
use super::{PORTS, files};
use crate::TempDir;
use crate::process::Process;
use crate::transcripts::normalise::pattern;
use crate::transcripts::{Programs, text};

pattern!(PLACEHOLDER, r"\$\{([^}]*)\}");
pattern!(INDEX, r"^(I|ORD)([+-][0-9]+)?$");

/// A running scenario. Dropping it kills its processes.
pub struct Runner<'a> {
    pub scenario: &'a Scenario,
    pub programs: &'a Programs,
    /// The first port of each host.
    ports: BTreeMap<String, u16>,
    /// The hosts for `@leader`, `@follower1` and so on.
    pub roles: BTreeMap<String, String>,
    variables: BTreeMap<String, String>,
    pub normaliser: Normaliser,
    pub watches: BTreeMap<String, Watch<'a>>,
    /// Background commands, each with the step that started it.
    pub background: BTreeMap<String, (Process, &'a Step)>,
    pub stubs: BTreeMap<String, Stub>,
    pub members: BTreeMap<String, HostProcess>,
    /// The results of the steps, in the transcript format.
    pub steps: Vec<Json>,
    /// For each of them, the time that commands and requests have taken until its end, without the scenario's waits.
    pub busy: Vec<Duration>,
    /// The last field, so that it is removed after the processes have ended.
    pub dir: TempDir,
}

impl<'a> Runner<'a> {
    /// Starts the initial cluster of a scenario, with [`PORTS`] ports from `port` on.
    pub fn start(scenario: &'a Scenario, programs: &'a Programs, port: u16) -> Result<Runner<'a>, String> {
        let members: Vec<String> = (0..scenario.cluster.unwrap_or(1)).map(|number| format!("m{number}")).collect();
        let hosts = if scenario.hosts.is_empty() { &members } else { &scenario.hosts };
        if hosts.len() > usize::from(PORTS / 2) {
            return Err(format!("more than {} hosts", PORTS / 2));
        }
        let mut retries = 2;
        loop {
            let mut runner = Runner::new(scenario, programs, hosts.iter().cloned().zip((port..).step_by(2)).collect());
            match runner.start_cluster(&members) {
                // Another process may hold a port for a moment.
                Err(error) if retries > 0 && error.contains("already in use") => retries -= 1,
                result => return result.map(|()| runner),
            }
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    fn new(scenario: &'a Scenario, programs: &'a Programs, ports: BTreeMap<String, u16>) -> Runner<'a> {
        let dir = TempDir::new("v2");
        Runner {
            scenario,
            programs,
            normaliser: Normaliser::new(dir.path(), programs, &ports),
            ports,
            roles: BTreeMap::new(),
            variables: BTreeMap::new(),
            watches: BTreeMap::new(),
            background: BTreeMap::new(),
            stubs: BTreeMap::new(),
            members: BTreeMap::new(),
            steps: Vec::new(),
            busy: Vec::new(),
            dir,
        }
    }

    /// Runs all steps. After an error, `steps` has the results up to that point.
    pub fn run(&mut self) -> Result<(), String> {
        let mut busy = Duration::ZERO;
        for step in &self.scenario.steps {
            let began = Instant::now();
            let outcome = self.step(step)?;
            if step.cli.is_some() || step.http.is_some() {
                busy += began.elapsed();
            }
            let Some((title, result)) = outcome.filter(|_| !step.unrecorded) else { continue };
            let mut entry = object! {"n": self.steps.len() as i64 + 1, "do": title, "result": result};
            if let Some(note) = &step.note {
                entry.set("note", note.as_str());
            }
            if step.soft {
                entry.set("soft", true);
            }
            self.steps.push(entry);
            self.busy.push(busy);
        }
        Ok(())
    }

    /// Runs a step. Returns its title and result, if it has one.
    fn step(&mut self, step: &'a Step) -> Result<Option<(String, Json)>, String> {
        Ok(Some(match step {
            Step { poll: Some(line), .. } => (format!("poll {line}"), self.poll(line, step)?),
            Step { watch: Some(name), http: Some(line), .. } => {
                (format!("watch {name}: {line}"), self.watch(name, line, step)?)
            }
            Step { http: Some(line), .. } => (step.request_title(line), self.http(line, step)?),
            Step { join: Some(name), .. } => (format!("join {name}"), self.join_watch(name, step)?),
            Step { fill: Some(count), path, .. } => (format!("fill {count} x PUT {path}"), self.fill(*count, step)?),
            Step { metrics: Some(names), .. } => (format!("metrics {names:?}"), self.metrics(names, step)?),
            Step { cli_bg: Some(name), cli: Some(arguments), .. } => {
                (format!("etcdctl (background {name}) {}", arguments.join(" ")), self.background_command(name, step)?)
            }
            Step { cli_join: Some(name), .. } => (format!("cli_join {name}"), self.join_command(name, step)?),
            Step { cli: Some(arguments), .. } => (step.command_title(arguments), self.command(step)?),
            Step { start: Some(host), .. } => (format!("start {host}"), self.start_member(host, step)?),
            Step { stop: Some(host), .. } => (format!("stop {host}"), self.stop_member(host, step)?),
            Step { log: Some(host), .. } => (format!("log {host}"), self.search_log(host, step)?),
            Step { stub_log: Some(host), .. } => (format!("stub_log {host}"), self.stub_requests(host, step)?),
            Step { files: Some(path), .. } => (format!("files {path}"), files::list(self.expand(path)?.as_ref())?),
            Step { readfile: Some(path), .. } => (format!("readfile {path}"), self.read_file(path, step)?),
            Step { snapshot: Some(path), .. } => (format!("snapshot {path}"), self.snapshot(path, step)?),
            _ => return self.step_without_result(step).map(|()| None),
        }))
    }

    fn step_without_result(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step { sleep: Some(secs), .. } => std::thread::sleep(Duration::from_secs_f64(*secs)),
            Step { stub: Some(host), .. } => self.start_stub(host, step)?,
            Step { fs: Some(operation), .. } if operation == "rmtree" => {
                self.expand_all(&step.args)?.iter().try_for_each(std::fs::remove_dir_all).map_err(text)?;
            }
            _ => return Err("a step is of no known kind".into()),
        }
        Ok(())
    }

    /// Stores the parts of `output` that the step captures.
    pub fn capture(&mut self, step: &Step, output: &str) -> Result<(), String> {
        for (name, source) in &step.capture {
            let found = match source.split_once(':') {
                Some(("re", pattern)) => {
                    Regex::new(pattern).map_err(text)?.captures(output).map(|found| found[1].to_owned())
                }
                Some(("json", path)) => Json::parse(output).and_then(|json| at_path(&json, path).map(Json::text)),
                _ => return Err(format!("unknown capture {source}")),
            };
            self.variables.insert(name.clone(), found.unwrap_or_else(|| "no-match".into()));
        }
        Ok(())
    }

    pub fn expand_all(&self, templates: &[String]) -> Result<Vec<String>, String> {
        templates.iter().map(|template| self.expand(template)).collect()
    }

    /// Replaces each `${...}` with its value.
    pub fn expand(&self, template: &str) -> Result<String, String> {
        PLACEHOLDER
            .captures_iter(template)
            .try_fold(template.to_owned(), |out, found| Ok(out.replacen(&found[0], &self.placeholder(&found[1])?, 1)))
    }

    fn placeholder(&self, name: &str) -> Result<String, String> {
        if let Some(found) = INDEX.captures(name) {
            let offset: i64 = found.get(2).map_or(Ok(0), |offset| offset.as_str().parse()).map_err(text)?;
            let index = self.normaliser.base_index.unwrap_or(0) + offset;
            return Ok(if &found[1] == "I" { index.to_string() } else { format!("{index:020}") });
        }
        Ok(match name.split(':').collect::<Vec<_>>()[..] {
            ["tmp"] => self.dir.path().display().to_string(),
            ["host"] => "127.0.0.1".into(),
            ["repeat", unit, count] => unit.repeat(count.parse().map_err(text)?),
            ["client", host] => self.url(host, Port::Client)?,
            ["peer", host] => self.url(host, Port::Peer)?,
            ["addr", host] => self.address(host, Port::Client)?,
            ["cport", host] => self.port(host, Port::Client)?.to_string(),
            ["name", host] => self.host(host),
            ["data", host] => self.path(&format!("{}.etcd", self.host(host))),
            ["id", host] => self.normaliser.member_id(&self.host(host)).unwrap_or("unknown-id").into(),
            ["var", name] => self.variables.get(name).ok_or_else(|| format!("no step has captured {name}"))?.clone(),
            ["tls", file] => self.path(&format!("tls/{file}")),
            _ => return Err(format!("unknown placeholder {name}")),
        })
    }

    /// Resolves a role such as `@leader`. Other names stay as they are.
    pub fn host(&self, name: &str) -> String {
        self.roles.get(name).map_or(name, String::as_str).to_owned()
    }

    pub fn port(&self, host: &str, port: Port) -> Result<u16, String> {
        Ok(self.ports.get(&self.host(host)).ok_or_else(|| format!("{host} is not in `hosts`"))? + port as u16)
    }

    pub fn address(&self, host: &str, port: Port) -> Result<String, String> {
        Ok(format!("127.0.0.1:{}", self.port(host, port)?))
    }

    pub fn uses_tls(&self, port: Port) -> bool {
        self.scenario.tls.is_some() && port == Port::Client
    }

    pub fn url(&self, host: &str, port: Port) -> Result<String, String> {
        Ok(format!("{}://{}", if self.uses_tls(port) { "https" } else { "http" }, self.address(host, port)?))
    }

    /// The absolute path of a file in the scenario's directory.
    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }
}

/// Repeats `check` until it returns true. Returns false after the timeout.
pub fn wait_until(timeout: Duration, mut check: impl FnMut() -> Result<bool, String>) -> Result<bool, String> {
    let deadline = Instant::now() + timeout;
    while Instant::now() < deadline {
        if check()? {
            return Ok(true);
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(false)
}

/// The value at a path such as `node.nodes.0.key`.
fn at_path<'a>(json: &'a Json, path: &str) -> Option<&'a Json> {
    path.split('.')
        .try_fold(json, |json, part| json.get(part).or_else(|| json.items().get(part.parse::<usize>().ok()?)))
}
