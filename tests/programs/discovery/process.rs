//! Server processes that keep their addresses across restarts, and their HTTP API.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;
use testkit::ports::free_ports;

use serde_json::Value;
use testkit::eventually;
use testkit::http::Exchange;
use testkit::server::Server;

/// The timeout of all operations, on a busy machine.
pub const TIMEOUT: Duration = testkit::WAIT_TIMEOUT;

/// The program under test.
pub const OURS: &str = env!("CARGO_BIN_EXE_etcd");

/// A server that can be started again with the same addresses and directory.
pub struct Etcd {
    pub name: String,
    pub client: u16,
    pub peer: u16,
    pub program: PathBuf,
    pub variables: Vec<(&'static str, String)>,
    /// The port of the client URL.
    pub scheme: &'static str,
    scratch: PathBuf,
    running: Option<Server>,
}

impl Etcd {
    pub fn new(scratch: &Path, name: &str) -> Etcd {
        Etcd {
            name: name.to_owned(),
            client: free_ports(1),
            peer: free_ports(1),
            program: OURS.into(),
            variables: Vec::new(),
            scheme: "http",
            scratch: scratch.to_owned(),
            running: None,
        }
    }

    pub fn client_url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.client)
    }

    pub fn peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer)
    }

    /// `name=url`.
    pub fn as_member(&self) -> String {
        format!("{}={}", self.name, self.peer_url())
    }

    pub fn dir(&self) -> PathBuf {
        self.scratch.join(&self.name)
    }

    /// Starts the server with these flags in addition to its name, directory and addresses.
    pub fn start(&mut self, words: &[&str]) {
        let (client, peer) = (self.client_url(), self.peer_url());
        // Tests look only at the lines of the newest start.
        File::create(self.log_path()).expect("a log");
        let proxies = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
        let mut command = testkit::process::command(&self.program);
        for name in proxies {
            command.env_remove(name);
        }
        command
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .arg("--data-dir")
            .arg(self.dir())
            .args(["--name", &self.name, "--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(words);
        self.running = Some(Server::spawn(&mut command, &self.log_path()).expect("the program starts"));
    }

    /// Starts the server as a cluster of its own, with the v2 API.
    pub fn start_alone(&mut self, words: &[&str]) {
        let cluster = self.as_member();
        self.start(&[&["--enable-v2", "--initial-cluster", &cluster], words].concat());
        self.wait_for("ready to serve client requests");
    }

    pub fn stop(&mut self) {
        self.running = None;
    }

    /// Waits until the server exits. Returns its exit code.
    pub fn ended(&mut self) -> Option<i32> {
        self.running.as_mut().expect("it runs").wait().expect("a child").code()
    }

    fn log_path(&self) -> PathBuf {
        self.scratch.join(format!("{}.log", self.name))
    }

    pub fn log(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log_path()).expect("a log")).into_owned()
    }

    /// Waits until the log contains a text.
    pub fn wait_for(&mut self, text: &str) {
        eventually(&format!("{text} of {}", self.name), || {
            let said = self.log().contains(text);
            let over = self.running.as_mut().is_none_or(|running| running.ended().expect("a child").is_some());
            assert!(said || !over, "{} has ended:\n{}", self.name, self.log());
            said
        });
    }

    /// Sends a request to the client port. Returns the status and the body.
    pub fn ask(&self, method: &str, path: &str, form: &str) -> (u16, String) {
        let kind = [("Content-Type", "application/x-www-form-urlencoded"), ("Connection", "close")];
        let body = (!form.is_empty()).then_some(form.as_bytes());
        let address = format!("127.0.0.1:{}", self.client);
        let mut exchange = Exchange::begin(&address, method, path, &kind, body).expect("connected");
        exchange.set_timeout(TIMEOUT).expect("a socket");
        let status = exchange.head().expect("an answer");
        (status, String::from_utf8(exchange.rest().expect("a body")).expect("text"))
    }

    pub fn json(&self, method: &str, path: &str, form: &str) -> Value {
        let (status, body) = self.ask(method, path, form);
        serde_json::from_str(&body).unwrap_or_else(|_| panic!("{method} {path}: {status} {body}"))
    }

    /// The id and name of each member that the server knows.
    pub fn members(&self) -> Vec<(String, String)> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let members = self.json("GET", "/v2/members", "");
        let members = members["members"].as_array().expect("members");
        members.iter().map(|member| (text(&member["id"]), text(&member["name"]))).collect()
    }
}

/// etcd 3.4, if the environment names it.
pub fn reference(what_for: &str) -> Option<PathBuf> {
    let named = std::env::var_os("QUORATE_ETCD_3_4").map(PathBuf::from);
    if named.is_none() {
        testkit::skip(&format!("no etcd 3.4 for {what_for} (QUORATE_ETCD_3_4)"));
    }
    named
}
