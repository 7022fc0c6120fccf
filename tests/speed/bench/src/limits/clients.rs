//! A process of the Go clients in `tests/compatibility/clients/go/limits`.

use crate::BoxError;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use testkit::production::ClientFiles;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

/// What the clients have seen. [`super::results::Figures`] explains the fields.
#[derive(Debug, Deserialize)]
pub struct Report {
    pub requests: u64,
    /// How many requests have failed with each error.
    #[serde(default)]
    pub errors: BTreeMap<String, u64>,
    pub longest_gap_ms: u64,
    pub lost_leases: u64,
    /// `None` if no write has succeeded.
    pub fastest_write_ms: Option<u64>,
}

/// The process is killed when this is dropped.
pub struct Clients {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Clients {
    /// Starts the program, and waits until it has prepared its data.
    pub async fn prepare(program: &Path, arguments: &[String], files: ClientFiles) -> Result<Clients, BoxError> {
        let mut command = Command::new(program);
        command.args(arguments).arg("--cacert").arg(files.ca).arg("--cert").arg(files.cert).arg("--key").arg(files.key);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().map_err(|why| format!("{}: {why}", program.display()))?;
        let output = BufReader::new(process.stdout.take().ok_or("the clients have no output")?).lines();
        let mut clients = Clients { process, output };
        clients.output.next_line().await?.ok_or("the clients could not prepare their data")?;
        Ok(clients)
    }

    pub async fn start(&mut self) -> Result<(), BoxError> {
        Ok(self.process.stdin.as_mut().ok_or("the clients have no input")?.write_all(b"start\n").await?)
    }

    /// Waits until the clients have finished.
    pub async fn report(&mut self) -> Result<Report, BoxError> {
        let line = self.output.next_line().await?.ok_or("the clients have ended without a report")?;
        Ok(serde_json::from_str(&line)?)
    }
}
