//! Bad input of all kinds: random and malformed requests, damaged files, a disk that is full or read-only, and invalid
//! flags and configuration files. In each case the server must report an error or keep serving requests. It must not
//! panic or lose data.

pub mod disks;
pub mod files;
pub mod flags;
pub mod wire;

use crate::BoxError;
use client::rpc::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use std::path::Path;
use std::process::{ExitStatus, Stdio};
use testkit::TempDir;
use testkit::server::ServerConfig;
use tonic::transport::Channel;

/// Runs all tests; `rounds` is the number of random ones of each kind. Returns how many passed. Tests that mount file
/// systems need root, and are skipped with a message without it.
pub async fn run(binary: &Path, rounds: usize, port: u16) -> Result<usize, BoxError> {
    let scratch = TempDir::new("hostile");
    let mut report = Report::default();
    let config = |name: &str| ServerConfig::new(binary, scratch.path().join(name), port);
    flags::all(binary, scratch.path(), &mut report)?;
    wire::all(&config("wire"), &mut report, rounds).await?;
    files::all(&config("files"), &mut report, rounds / 4 + 1).await?;
    if is_root() {
        disks::all(&config("disks"), &mut report).await?;
    } else {
        testkit::skip("a full disk and a read-only directory need root");
    }
    Ok(report.passed)
}

fn is_root() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status.lines().any(|line| line.starts_with("Uid:") && line.split_whitespace().nth(2) == Some("0"))
}

/// Counts the tests that passed.
#[derive(Debug, Default)]
pub struct Report {
    pub passed: usize,
}

impl Report {
    pub fn pass(&mut self, what: &str) {
        self.passed += 1;
        println!("ok: {what}");
    }
}

/// Returns an error if the log contains a panic.
pub fn no_panic(log: &Path, what: &str) -> Result<(), BoxError> {
    let text = String::from_utf8_lossy(&std::fs::read(log)?).into_owned();
    match text.lines().find(|line| line.contains("panicked at")) {
        Some(line) => Err(format!("{what}: {line}").into()),
        None => Ok(()),
    }
}

/// Runs a program until it exits. Returns its status and output.
pub fn run_to_end(binary: &Path, words: &[&str]) -> Result<(ExitStatus, String), BoxError> {
    let output = testkit::process::command(binary).args(words).stdin(Stdio::null()).output()?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Ok((output.status, text))
}

/// Writes `count` keys: `data/0000` and so on.
pub async fn put_keys(channel: &Channel, count: usize) -> Result<(), BoxError> {
    let mut kv = KvClient::new(channel.clone());
    for i in 0..count {
        let request =
            PutRequest { key: format!("data/{i:04}").into(), value: vec![b'x'; 200].into(), ..Default::default() };
        kv.put(request).await?;
    }
    Ok(())
}

/// Counts the keys that start with `data/`.
pub async fn count_keys(channel: &Channel) -> Result<i64, BoxError> {
    let request =
        RangeRequest { key: "data/".into(), range_end: "data0".into(), count_only: true, ..Default::default() };
    Ok(KvClient::new(channel.clone()).range(request).await?.into_inner().count)
}
