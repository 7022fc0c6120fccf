//! Runs and times the steps of rows at one program.

use super::calls::{self, OpenStream};
use super::clock::Clock;
use super::expectation::{KnownCounts, Tally};
use super::rows::{Action, Interface, Row, Scene, Step, first_word};
use super::servers::Servers;
use super::template::Variables;
use super::{commands, http};
use crate::BoxError;
use crate::cluster::Target;
use crate::grpc::Connection;
use proto::calls::{Method, Privilege};
use std::time::{Duration, Instant};
use testkit::server::Server;
use tokio::process::Child;

/// A member commits a write to its database about 100 ms after it has answered, and does not announce that.
const COMMIT_DELAY: Duration = Duration::from_millis(120);
const STEP_TIMEOUT: Duration = Duration::from_mins(2);
const PROXY_START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Session {
    name: String,
    variables: Variables,
    repetitions: u64,
    known_counts: KnownCounts,
    clients: Clients,
    servers: Servers,
}

/// What one row has opened and started.
struct Clients {
    interface: Interface,
    proxy: Option<Server>,
    /// It is opened by the first call, because some rows run while the members are stopped.
    grpc: Option<Connection>,
    http: http::Client,
    stream: Option<OpenStream>,
    background: Option<Child>,
}

impl Session {
    pub async fn start(target: &Target, scene: &Scene, size: Option<u64>, port: u16) -> Result<Session, BoxError> {
        let servers = Servers::start(target, scene, port).await?;
        let mut variables = Variables::default();
        let ids = servers.member_ids().await?;
        ["leader", "follower"].into_iter().zip(ids).for_each(|(name, id)| variables.set(name, id));
        size.into_iter().for_each(|size| variables.set("n", size));
        servers.certificate().into_iter().for_each(|file| variables.set("certificate", file.display()));
        variables.set("endpoint", servers.grpc_url(Interface::Grpc));
        variables.set("data", servers.data_dir()?.display());
        let clients = Clients::new(&servers, Interface::Grpc);
        let name = target.name.clone();
        Ok(Session { name, variables, repetitions: 0, known_counts: KnownCounts::new(), clients, servers })
    }

    /// Ends all that the last row has left running, and starts the proxy that this one needs.
    pub async fn begin_row(&mut self, interface: Interface) -> Result<(), BoxError> {
        self.clients = Clients::new(&self.servers, interface);
        self.clients.proxy = self.servers.start_proxy(interface)?;
        let began = Instant::now();
        while let Err(error) = self.probe().await {
            let Some(proxy) = &mut self.clients.proxy else { return Err(error) };
            if !proxy.alive()? || began.elapsed() > PROXY_START_TIMEOUT {
                return Err(format!("the proxy of {} does not serve: {error}\n{}", self.name, proxy.tail()).into());
            }
            self.clients.grpc = None;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Sends a first request, so that no row pays for the handshake of its connection.
    async fn probe(&mut self) -> Result<(), BoxError> {
        let (action, arguments) = match self.clients.interface {
            Interface::Grpc | Interface::Json | Interface::Gateway | Interface::GrpcProxy => {
                (Action::Call(Method::Status), "{}")
            }
            Interface::Http | Interface::V2 | Interface::V2Proxy => (Action::Request("GET"), "/version"),
            Interface::Etcdctl | Interface::Etcdutl => return Ok(()),
        };
        self.act(action, arguments, &mut Tally::new(None, 0, &mut KnownCounts::new())?).await
    }

    /// Repeats the steps of a row for this long, and at least once. Returns the CPU time of one repetition's timed steps.
    pub async fn take_turn(&mut self, row: &Row, length: Duration) -> Result<Duration, BoxError> {
        let clock = match (&self.clients.proxy, self.clients.interface) {
            (Some(proxy), _) => Clock::Running(vec![proxy.pid()]),
            (None, Interface::Etcdctl | Interface::Etcdutl) => Clock::EndedChildren,
            (None, _) => Clock::Running(self.servers.pids()),
        };
        let (began, mut count) = (Instant::now(), 0);
        let (mut spent, mut timed_since) = (Duration::ZERO, None);
        while count == 0 || began.elapsed() < length {
            count += 1;
            self.repetitions += 1;
            self.variables.set("i", self.repetitions);
            for step in &row.repeated {
                if step.is_timed && timed_since.is_none() {
                    timed_since = Some(clock.read().await?);
                } else if let Some(since) = timed_since.take_if(|_| !step.is_timed) {
                    spent += clock.read().await? - since;
                }
                self.run(step).await?;
            }
        }
        if let Some(since) = timed_since {
            if row.ends_with_own_commit() && self.clients.proxy.is_none() {
                tokio::time::sleep(COMMIT_DELAY).await;
            }
            spent += clock.read().await? - since;
        }
        Ok(spent / count)
    }

    pub async fn run_all(&mut self, steps: &[Step]) -> Result<(), BoxError> {
        for step in steps {
            self.run(step).await?;
        }
        Ok(())
    }

    async fn run(&mut self, step: &Step) -> Result<(), BoxError> {
        // A tally borrows the counts while the step uses the rest of the session.
        let mut known_counts = std::mem::take(&mut self.known_counts);
        let outcome = tokio::time::timeout(STEP_TIMEOUT, self.run_and_check(step, &mut known_counts)).await;
        self.known_counts = known_counts;
        let outcome = outcome.unwrap_or_else(|timeout| Err(timeout.into()));
        outcome.map_err(|error| format!("line {} at {}: {error}", step.line, self.name).into())
    }

    async fn run_and_check(&mut self, step: &Step, known_counts: &mut KnownCounts) -> Result<(), BoxError> {
        for number in 1..=self.variables.expand(&step.count)?.parse::<u64>()? {
            self.variables.set("j", number);
            let expectation = step.expectation.as_deref().map(|text| self.variables.expand(text)).transpose()?;
            let arguments = self.variables.expand(&step.arguments.replace("\\n", "\n"))?;
            let mut tally = Tally::new(expectation.as_deref(), step.line, known_counts)?;
            self.act(step.action, &arguments, &mut tally).await?;
            tally.check()?;
            if let Some((name, pointer)) = &step.capture {
                let output: serde_json::Value = serde_json::from_str(&tally.text)?;
                let value = output.pointer(pointer).ok_or_else(|| format!("there is no {pointer} in {output}"))?;
                self.variables.set(name, value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            }
        }
        Ok(())
    }

    async fn act(&mut self, action: Action, arguments: &str, tally: &mut Tally<'_>) -> Result<(), BoxError> {
        match action {
            Action::Call(method) if self.clients.interface == Interface::Json => {
                let path = calls::in_json_gateway(method).ok_or("this call has no JSON form")?.paths[0];
                let token = token(&self.variables, method);
                let request =
                    http::Request { verb: "POST", path, token, content_type: "application/json", body: arguments };
                self.clients.http.send(&request, tally).await?;
            }
            Action::Call(method) => {
                if let Some(stream) = calls::call(&self.connection(method).await?, method, arguments, tally).await? {
                    self.clients.stream = Some(stream);
                }
            }
            Action::Receive => self.clients.stream.as_mut().ok_or("no stream is open")?.receive(tally).await?,
            Action::Request(verb) => {
                let (path, body) = first_word(arguments);
                let content_type = "application/x-www-form-urlencoded";
                self.clients.http.send(&http::Request { verb, path, token: None, content_type, body }, tally).await?;
            }
            Action::Command(tool) => {
                let command = self.servers.command(tool, self.variables.get("root").map(|_| "root:secret"));
                if let Some(child) = commands::run(command, arguments, tally).await? {
                    self.clients.background = Some(child);
                }
            }
            Action::Interrupt => commands::interrupt(self.clients.background.take().ok_or("no command runs")?).await?,
            Action::Fill => calls::fill(&self.connection(Method::Txn).await?, arguments).await?,
            Action::Reconnect => self.clients.grpc = None,
            Action::Settle => tokio::time::sleep(COMMIT_DELAY).await,
            Action::StopMembers => self.servers.stop()?,
            Action::RemoveOutput => {
                let output = self.servers.scratch().join("output");
                if output.exists() {
                    std::fs::remove_dir_all(output)?;
                }
            }
        }
        Ok(())
    }

    /// The row's connection, with the token for this call.
    async fn connection(&mut self, method: Method) -> Result<Connection, BoxError> {
        let connection = match &self.clients.grpc {
            Some(connection) => connection,
            None => self.clients.grpc.insert(Connection::open(&self.servers.grpc_url(self.clients.interface)).await?),
        };
        token(&self.variables, method).map_or_else(|| Ok(connection.clone()), |token| connection.with_token(token))
    }
}

impl Clients {
    fn new(servers: &Servers, interface: Interface) -> Clients {
        let http = http::Client::new(servers.http_url(interface));
        Clients { interface, proxy: None, grpc: None, http, stream: None, background: None }
    }
}

/// An ordinary user makes the calls about keys, because the servers skip the search for permissions if the caller is root.
fn token(variables: &Variables, method: Method) -> Option<&str> {
    match method.privilege() {
        _ if method == Method::Authenticate => None,
        Privilege::Keys => variables.get("user"),
        _ => variables.get("root"),
    }
}
