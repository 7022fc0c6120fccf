//! A server as a child process.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a server may take to respond after its start.
const READY_SECS: u64 = 30;

/// How to start a server.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    pub binary: PathBuf,
    /// The data directory. It is kept when the server exits.
    pub data: PathBuf,
    /// The client port; the peer port is the next one.
    pub port: u16,
    pub extra: Vec<String>,
}

/// A running server; killed when dropped.
#[derive(Debug)]
pub struct Server {
    config: ServerConfig,
    child: Child,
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

    /// Starts the server without waiting until it serves requests.
    pub fn spawn(&self) -> io::Result<Server> {
        let log = File::options().create(true).append(true).open(self.log())?;
        let (client, peer) = (self.url(), format!("http://127.0.0.1:{}", self.port + 1));
        let child = testkit::process::command(&self.binary)
            .arg("--data-dir")
            .arg(&self.data)
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", &format!("default={peer}")])
            .args(&self.extra)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Server { config: self.clone(), child })
    }

    /// Starts the server and waits until it serves requests.
    pub async fn start(&self) -> io::Result<Server> {
        let mut server = self.spawn()?;
        server.ready().await?;
        Ok(server)
    }
}

impl Server {
    pub fn config(&self) -> &ServerConfig {
        &self.config
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Waits until a linearizable read succeeds. If the server exits first, returns an error with the end of its log.
    pub async fn ready(&mut self) -> io::Result<()> {
        use client::rpc::etcdserverpb::kv_client::KvClient;
        let deadline = Instant::now() + Duration::from_secs(READY_SECS);
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Err(io::Error::other(format!("the server ended with {status}:\n{}", tail(&self.config.log()))));
            }
            if let Ok(mut kv) = KvClient::connect(self.config.url()).await {
                let probe = proto::etcdserverpb::RangeRequest { key: "probe".into(), ..Default::default() };
                if kv.range(probe).await.is_ok() {
                    return Ok(());
                }
            }
            if Instant::now() > deadline {
                return Err(io::Error::other(format!("not ready in time:\n{}", tail(&self.config.log()))));
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Kills the server with SIGKILL.
    pub fn kill(mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(|_| ())
    }

    /// Sends SIGTERM and waits. Returns an error unless the server exits because of the signal or with status 0.
    pub fn stop(mut self) -> io::Result<()> {
        let status = Command::new("kill").args(["-TERM", &self.child.id().to_string()]).status()?;
        if !status.success() {
            return Err(io::Error::other("the server was gone before it was stopped"));
        }
        let ended = self.child.wait()?;
        use std::os::unix::process::ExitStatusExt;
        if ended.success() || ended.signal() == Some(15) {
            return Ok(());
        }
        Err(io::Error::other(format!("the server ended with {ended}:\n{}", tail(&self.config.log()))))
    }

    /// Whether the server is running.
    pub fn alive(&mut self) -> io::Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both fail only if the process has ended already.
        if matches!(self.child.try_wait(), Ok(None)) {
            let _killed = self.child.kill();
            let _waited = self.child.wait();
        }
    }
}

/// The last lines of a log.
pub fn tail(path: &Path) -> String {
    let text = std::fs::read(path).map(|b| String::from_utf8_lossy(&b).into_owned()).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(15)..].join("\n")
}
