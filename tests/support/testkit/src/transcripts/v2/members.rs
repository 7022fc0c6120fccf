//! Starts and stops the members, proxies and gateways of a scenario.

use std::net::TcpStream;
use std::path::PathBuf;
use std::time::Duration;

use regex::Regex;
use serde_json::Value;

use super::commands::exit_code;
use super::json::{Json, object};
use super::runner::{Runner, wait_until};
use super::scenario::{Port, Step, Wait};
use super::{lossy, tls};
use crate::cluster::{Address, Cluster, Member};
use crate::process::signal;
use crate::server::{Scheme, Server};
use crate::transcripts::{isolated_command, text};

/// The latest server process of a host. It need not be a member, and may have any command line.
pub struct HostProcess {
    server: Server,
    arguments: Vec<String>,
    log: PathBuf,
}

impl HostProcess {
    fn log(&self) -> Result<String, String> {
        Ok(lossy(&std::fs::read(&self.log).map_err(text)?))
    }
}

impl Runner<'_> {
    pub fn start_cluster(&mut self, hosts: &[String]) -> Result<(), String> {
        if let Some(settings) = &self.scenario.tls {
            tls::create_certificates(&self.dir.path().join("tls"), &settings.clients)?;
        }
        let Some(first) = hosts.first() else { return Ok(()) };
        let members = hosts.iter().map(|host| self.new_member(host)).collect::<Result<Vec<_>, _>>()?;
        for (host, member) in hosts.iter().zip(Cluster::new(members).members_mut()) {
            let mut arguments = self.member_arguments(member)?;
            arguments.extend(["--heartbeat-interval", "100", "--election-timeout", "1000"].map(String::from));
            arguments.extend(self.expand_all(&self.scenario.member_args)?);
            self.spawn(host, arguments)?;
        }
        hosts.iter().try_for_each(|host| self.wait_ready(host, Duration::from_secs(25)))?;
        if hosts.len() > 1 {
            self.find_roles(hosts)?;
        }
        hosts.iter().try_for_each(|host| self.read_ids(host))?;
        // The header is missing if the v2 API is off.
        if let Some(index) = self.get(first, Port::Client, "/v2/keys/")?.header("x-etcd-index") {
            self.normaliser.base_index = Some(index.parse().map_err(text)?);
            self.normaliser.base_counters = self.get(first, Port::Client, "/v2/stats/store")?.json()?;
        }
        Ok(())
    }

    pub fn start_member(&mut self, host: &str, step: &Step) -> Result<Json, String> {
        let mut arguments = match step {
            Step { again: true, .. } => self.member(host)?.arguments.clone(),
            Step { bare: true, .. } => Vec::new(),
            Step { initial_cluster: Some(cluster), .. } => {
                let mut member = self.new_member(host)?;
                // It is empty for a member that uses discovery.
                member.initial_cluster = Some(cluster.clone()).filter(|cluster| !cluster.is_empty());
                self.member_arguments(&member)?
            }
            _ => self.member_arguments(&self.new_member(host)?)?,
        };
        arguments.extend(self.expand_all(&step.args)?);
        if let Some(config) = &step.config {
            std::fs::write(self.path(&format!("{host}.conf.yml")), self.expand(config)?).map_err(text)?;
        }
        self.spawn(host, arguments)?;
        Ok(match step.wait {
            Wait::Exit => object! {"exit": exit_code(self.member(host)?.server.wait_at_most(step.timeout_or(15.0))?)},
            Wait::None => object! {"running": self.member(host)?.server.wait_at_most(step.settle_or(0.5))?.is_none()},
            Wait::Port => {
                let address = self.address(host, step.port)?;
                let listening = wait_until(step.timeout_or(10.0), || {
                    self.check_running(host).map(|()| TcpStream::connect(&address).is_ok())
                })?;
                std::thread::sleep(step.settle_or(0.2));
                object! {"listening": listening}
            }
            Wait::Ready => {
                self.wait_ready(host, step.timeout_or(20.0))?;
                self.read_ids(host)?;
                object! {"ready": true}
            }
        })
    }

    pub fn stop_member(&mut self, host: &str, step: &Step) -> Result<Json, String> {
        let server = &mut self.member(host)?.server;
        server.signal(signal(step.signal.as_deref().unwrap_or("TERM"))?);
        Ok(object! {"exit": exit_code(server.wait_at_most(step.timeout_or(10.0))?)})
    }

    pub fn search_log(&mut self, host: &str, step: &Step) -> Result<Json, String> {
        let pattern = Regex::new(&self.expand(&step.pattern)?).map_err(text)?;
        Ok(object! {"found": pattern.is_match(&self.member(host)?.log()?)})
    }

    fn member(&mut self, host: &str) -> Result<&mut HostProcess, String> {
        let host = self.host(host);
        self.members.get_mut(&host).ok_or_else(|| format!("{host} was not started"))
    }

    fn new_member(&self, host: &str) -> Result<Member, String> {
        let client_scheme = if self.uses_tls(Port::Client) { Scheme::Https } else { Scheme::Http };
        let address = Address { client_scheme, ..Address::loopback(self.port(host, Port::Client)?) };
        Ok(Member::new(host, &self.programs.etcd, self.path(&format!("{host}.etcd")), address))
    }

    fn member_arguments(&self, member: &Member) -> Result<Vec<String>, String> {
        let mut extra = Vec::new();
        if member.initial_cluster.is_some() {
            extra.extend(["--initial-cluster-token", "tok", "--initial-cluster-state", "new"]);
        }
        if self.scenario.enable_v2.unwrap_or(true) {
            extra.push("--enable-v2");
        }
        if let Some(tls) = &self.scenario.tls {
            extra.extend(["--cert-file", "${tls:server.crt}", "--key-file", "${tls:server.key}"]);
            if tls.client_cert_auth {
                extra.extend(["--client-cert-auth", "--trusted-ca-file", "${tls:ca.crt}"]);
            }
        }
        member.arguments().iter().map(String::as_str).chain(extra).map(|argument| self.expand(argument)).collect()
    }

    fn spawn(&mut self, host: &str, arguments: Vec<String>) -> Result<(), String> {
        let mut command = isolated_command(&self.programs.etcd, self.dir.path());
        // Quorate then reports the version that was recorded. etcd ignores the variable.
        command.args(&arguments).env("ETCD_COMPAT_VERSION", "3.4");
        let log = self.dir.path().join(format!("{host}-{}.log", self.steps.len()));
        let server = Server::spawn(&mut command, &log)?;
        self.members.insert(host.to_owned(), HostProcess { server, arguments, log });
        Ok(())
    }

    fn check_running(&mut self, host: &str) -> Result<(), String> {
        let member = self.member(host)?;
        match member.server.wait_at_most(Duration::ZERO)? {
            Some(status) => Err(format!("{host} ended during its start: {status}\n{}", member.log()?)),
            None => Ok(()),
        }
    }

    fn wait_ready(&mut self, host: &str, timeout: Duration) -> Result<(), String> {
        let ready = wait_until(timeout, || self.check_running(host).map(|()| self.is_ready(host) == Ok(true)))?;
        if ready { Ok(()) } else { Err(format!("{host} is not ready")) }
    }

    /// The cluster version must be final, because setting it advances the store's index.
    fn is_ready(&self, host: &str) -> Result<bool, String> {
        let healthy = self.get(host, Port::Client, "/health")?.status == 200;
        let version: Value = self.get(host, Port::Client, "/version")?.json()?;
        Ok(healthy && !matches!(version["etcdcluster"].as_str(), Some("not_decided" | "3.0.0")))
    }

    fn find_roles(&mut self, hosts: &[String]) -> Result<(), String> {
        let is_leader = |host: &&String| {
            let stats = self.get(host, Port::Client, "/v2/stats/self").and_then(|response| response.json::<Value>());
            stats.is_ok_and(|stats| stats["state"] == "StateLeader")
        };
        let (mut leaders, mut followers) = (Vec::<&String>::new(), Vec::new());
        wait_until(Duration::from_secs(10), || {
            (leaders, followers) = hosts.iter().partition(is_leader);
            Ok(leaders.len() == 1)
        })?;
        let [leader] = leaders[..] else { return Err(format!("the cluster has {} leaders", leaders.len())) };
        self.roles.insert("@leader".into(), leader.clone());
        self.normaliser.aliases.insert(leader.clone(), "L".into());
        for (host, number) in followers.into_iter().zip(1..) {
            self.roles.insert(format!("@follower{number}"), host.clone());
            self.normaliser.aliases.insert(host.clone(), format!("F{number}"));
        }
        Ok(())
    }

    /// Gives the normaliser the IDs of a host's cluster and of its members.
    fn read_ids(&mut self, host: &str) -> Result<(), String> {
        let response = self.get(host, Port::Peer, "/members")?;
        self.normaliser.add_cluster(response.header("x-etcd-cluster-id").ok_or("/members has no cluster ID")?);
        for member in response.json::<Vec<Value>>()? {
            let id = member["id"].as_u64().ok_or("a member has no ID")?;
            if let Some(name) = member["name"].as_str().filter(|name| !name.is_empty()) {
                self.normaliser.add_member(&format!("{id:x}"), name);
            }
        }
        Ok(())
    }
}
