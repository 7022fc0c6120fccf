//! Starts and stops the server of a scenario.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::process::send;

const PAUSE: Duration = Duration::from_millis(20);
const READY: Duration = Duration::from_secs(30);
const STOPPED: Duration = Duration::from_secs(10);

/// The protocol of a server's client URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
}

/// The server's arguments: defaults that the scenario can override. The ports are those for clients and peers.
pub fn words(name: &str, data_dir: &Path, scheme: Scheme, ports: (u16, u16), extra: &[String]) -> Vec<String> {
    let scheme = if scheme == Scheme::Https { "https" } else { "http" };
    let (client, peer) = (format!("{scheme}://127.0.0.1:{}", ports.0), format!("http://127.0.0.1:{}", ports.1));
    let base = [
        ("--name", name.to_owned()),
        ("--data-dir", data_dir.display().to_string()),
        ("--listen-client-urls", client.clone()),
        ("--advertise-client-urls", client),
        ("--listen-peer-urls", peer.clone()),
        ("--initial-advertise-peer-urls", peer.clone()),
        ("--initial-cluster", format!("{name}={peer}")),
    ];
    let given = |flag: &str| extra.iter().any(|word| word.split('=').next() == Some(flag));
    let words = base.into_iter().filter(|(flag, _)| !given(flag));
    words.flat_map(|(flag, value)| [flag.to_owned(), value]).chain(extra.iter().cloned()).collect()
}

/// A running server.
pub struct Server {
    child: Child,
}

impl Server {
    /// Starts the server without waiting for it.
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Server, String> {
        let file = std::fs::OpenOptions::new().create(true).append(true).open(log).map_err(super::text)?;
        let other = file.try_clone().map_err(super::text)?;
        command.stdin(Stdio::null()).stdout(file).stderr(other);
        let child = command.spawn().map_err(|error| format!("cannot start the server: {error}"))?;
        Ok(Server { child })
    }

    /// Starts the server and waits until it is healthy, ignoring alarms. If it serves only TLS, waits until it logs
    /// that it is ready.
    pub fn start(command: &mut Command, log: &Path, scheme: Scheme, client: u16) -> Result<Server, String> {
        let mut server = Server::spawn(command, log)?;
        let deadline = Instant::now() + READY;
        let ready = || match scheme {
            Scheme::Http => healthy(client),
            Scheme::Https => TcpStream::connect(("127.0.0.1", client)).is_ok() && says_ready(log),
        };
        while !ready() {
            if let Some(status) = server.child.try_wait().map_err(super::text)? {
                let text = std::fs::read_to_string(log).unwrap_or_default();
                return Err(format!("the server ended during its start: {status}\n{text}"));
            }
            if Instant::now() >= deadline {
                return Err("the server is not ready".to_owned());
            }
            std::thread::sleep(PAUSE);
        }
        Ok(server)
    }

    /// Stops the server with SIGTERM, then with SIGKILL if it does not exit.
    pub fn stop(mut self) {
        self.signal(Signal::TERM);
        // In any case, dropping the server kills it.
        let _status = self.wait(STOPPED);
    }

    pub fn signal(&mut self, signal: Signal) {
        send(&mut self.child, signal);
    }

    /// Waits for the server to exit. Returns `None` after the timeout.
    pub fn wait(&mut self, timeout: Duration) -> Result<Option<ExitStatus>, String> {
        let deadline = Instant::now() + timeout;
        loop {
            let status = self.child.try_wait().map_err(super::text)?;
            if status.is_some() || Instant::now() >= deadline {
                return Ok(status);
            }
            std::thread::sleep(PAUSE);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // This fails only if the process has already exited.
        let _ended = self.child.kill();
        let _reaped = self.child.wait();
    }
}

fn healthy(port: u16) -> bool {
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

fn says_ready(log: &Path) -> bool {
    std::fs::read_to_string(log).is_ok_and(|text| text.contains("ready to serve client requests"))
}

/// Whether nobody listens on a port.
pub fn is_free(port: u16) -> bool {
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}
