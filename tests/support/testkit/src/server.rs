//! A server as a child process, of Quorate or of etcd.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

pub use rustix::process::Signal;

use crate::cluster::{Address, Member};
use crate::{TempDir, process};

const PAUSE: Duration = Duration::from_millis(10);
/// How long a server may take until it serves requests, on a busy machine.
const READY: Duration = Duration::from_mins(1);
/// How long [`Server::shut_down`] waits before it kills the server.
const STOPPED: Duration = Duration::from_secs(10);

/// How to start a member on loopback. Unless its flags say otherwise, it is the only member of its cluster.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    pub binary: PathBuf,
    /// The data directory. It is kept when the server exits.
    pub data: PathBuf,
    /// The client port; the peer port is the next one.
    pub port: u16,
    /// Flags. They replace the default flags of the same name.
    pub extra: Vec<String>,
}

impl ServerConfig {
    pub fn new(binary: impl Into<PathBuf>, data: impl Into<PathBuf>, port: u16) -> ServerConfig {
        ServerConfig { binary: binary.into(), data: data.into(), port, extra: Vec::new() }
    }

    /// Adds flags.
    pub fn with<S: Into<String>>(mut self, flags: impl IntoIterator<Item = S>) -> ServerConfig {
        self.extra.extend(flags.into_iter().map(Into::into));
        self
    }

    /// The client URL.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// The file for standard output and error, next to the data directory.
    pub fn log(&self) -> PathBuf {
        self.data.with_extension("log")
    }

    fn command(&self) -> Command {
        let mut command = process::command(&self.binary);
        let member = Member::new("default", &self.binary, &self.data, Address::loopback(self.port));
        command.args(member.with(&self.extra).arguments());
        command
    }

    /// Starts the server without waiting for it.
    pub fn spawn(&self) -> Result<Server, String> {
        Server::spawn(&mut self.command(), &self.log())
    }

    /// Starts the server and waits until it serves requests.
    pub fn start(&self) -> Result<Server, String> {
        Server::start(&mut self.command(), &self.log(), Scheme::Http, self.port)
    }
}

/// A cluster of one member in a temporary directory; stopped and removed when dropped.
pub struct TempServer {
    running: Option<Server>,
    folder: TempDir,
    /// `host:port` for clients.
    pub address: String,
}

impl TempServer {
    /// Starts a member on the two ports from `port` on, and waits until it serves requests.
    pub fn start(binary: &Path, port: u16, flags: &[&str]) -> Result<TempServer, String> {
        let folder = TempDir::new("server");
        let config = ServerConfig::new(binary, folder.path().join("data"), port).with(flags.iter().copied());
        let running = Server::start(config.command().current_dir(folder.path()), &config.log(), Scheme::Http, port)?;
        Ok(TempServer { running: Some(running), folder, address: format!("127.0.0.1:{port}") })
    }

    pub fn data_dir(&self) -> PathBuf {
        self.folder.path().join("data")
    }

    /// Stops the server and keeps its directory.
    pub fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.shut_down();
        }
    }
}

impl Drop for TempServer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A server process; killed when dropped.
#[derive(Debug)]
pub struct Server {
    child: Child,
    log: PathBuf,
}

impl Server {
    /// Starts any command line without waiting for it. Its output is appended to `log`.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Server, String> {
        let file = std::fs::File::options().create(true).append(true).open(log);
        let file = file.map_err(|error| format!("{}: {error}", log.display()))?;
        command.stdin(Stdio::null()).stdout(file.try_clone().map_err(text)?).stderr(file);
        let child = command.spawn().map_err(|error| format!("cannot start {:?}: {error}", command.get_program()))?;
        Ok(Server { child, log: log.to_owned() })
    }

    /// Starts the server and waits until it is healthy, ignoring alarms. If it serves only TLS, waits until it logs
    /// that it is ready. An error contains the end of the log.
    pub fn start(command: &mut Command, log: &Path, scheme: Scheme, client_port: u16) -> Result<Server, String> {
        let mut server = Server::spawn(command, log)?;
        let deadline = Instant::now() + READY;
        let is_ready = |server: &Server| match scheme {
            Scheme::Http => is_healthy(client_port),
            Scheme::Https => {
                TcpStream::connect(("127.0.0.1", client_port)).is_ok()
                    && server.log().contains("ready to serve client requests")
            }
        };
        while !is_ready(&server) {
            if let Some(status) = server.ended()? {
                return Err(format!("the server ended during its start: {status}\n{}", server.tail()));
            }
            if Instant::now() >= deadline {
                return Err(format!("the server is not ready in time:\n{}", server.tail()));
            }
            std::thread::sleep(PAUSE);
        }
        Ok(server)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The log so far.
    pub fn log(&self) -> String {
        read(&self.log)
    }

    /// The last lines of the log.
    pub fn tail(&self) -> String {
        tail(&self.log)
    }

    /// The exit status, if the server has exited.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, String> {
        self.child.try_wait().map_err(text)
    }

    /// Whether the server is running.
    pub fn alive(&mut self) -> Result<bool, String> {
        Ok(self.ended()?.is_none())
    }

    /// Sends a signal, unless the server has exited.
    pub fn signal(&mut self, signal: Signal) {
        process::send(&mut self.child, signal);
    }

    /// Waits until the server exits.
    pub fn wait(&mut self) -> Result<ExitStatus, String> {
        self.child.wait().map_err(text)
    }

    /// Waits until the server exits. Returns `None` after the timeout.
    pub fn wait_at_most(&mut self, timeout: Duration) -> Result<Option<ExitStatus>, String> {
        let deadline = Instant::now() + timeout;
        loop {
            let status = self.ended()?;
            if status.is_some() || Instant::now() >= deadline {
                return Ok(status);
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Sends SIGKILL and waits.
    pub fn kill(mut self) -> Result<(), String> {
        self.signal(Signal::KILL);
        self.wait().map(drop)
    }

    /// Sends SIGTERM and waits. Returns an error unless the server exits because of the signal or with status 0.
    pub fn stop(mut self) -> Result<(), String> {
        self.signal(Signal::TERM);
        let status = self.wait()?;
        if status.success() || status.signal() == Some(Signal::TERM.as_raw()) {
            return Ok(());
        }
        Err(format!("the server ended with {status}:\n{}", self.tail()))
    }

    /// Sends SIGTERM, then SIGKILL if the server does not exit. For tests in which it does not matter how it ends.
    pub fn shut_down(mut self) {
        self.signal(Signal::TERM);
        // In any case, dropping the server kills it.
        let _status = self.wait_at_most(STOPPED);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the process has already exited.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

/// The protocol of a server's URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
}

impl Scheme {
    /// As in a URL.
    pub fn name(self) -> &'static str {
        match self {
            Scheme::Http => "http",
            Scheme::Https => "https",
        }
    }
}

/// The last lines of a log.
pub fn tail(log: &Path) -> String {
    let text = read(log);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(15)..].join("\n")
}

pub(crate) fn read(log: &Path) -> String {
    // A server that has never started has no log.
    String::from_utf8_lossy(&std::fs::read(log).unwrap_or_default()).into_owned()
}

fn is_healthy(port: u16) -> bool {
    let ask = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        stream.write_all(b"GET /health HTTP/1.0\r\n\r\n")?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer)?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    ask().is_ok_and(|answer| ["\"health\":\"true\"", "NOSPACE", "ALARM"].iter().any(|sign| answer.contains(sign)))
}

fn text(error: std::io::Error) -> String {
    error.to_string()
}
