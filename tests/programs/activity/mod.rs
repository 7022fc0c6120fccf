//! `top`, slow requests and the audit log.

mod calls;
mod certificates;
mod destinations;
mod kills;
mod top;

use crate::common::Server;
use client::rpc::quoratepb::activity_client::ActivityClient;
use proto::quoratepb::{AuditStatusRequest, AuditStatusResponse};
use serde_json::Value;
use std::path::{Path, PathBuf};
use testkit::TempDir;

/// Without a limit that a busy machine could reach, each line is written before its response leaves.
const PATIENT: &str = "maxWait: 1m\n";

/// The directory of a server with an audit log.
struct Setup {
    dir: TempDir,
    flags: Vec<String>,
}

impl Setup {
    fn new(policy: &str, flags: &[&str]) -> Setup {
        let dir = TempDir::new("audit");
        std::fs::write(dir.path().join("policy.yml"), policy).expect("a policy");
        let own = [("log", "logs/audit.log"), ("policy", "policy.yml")]
            .map(|(flag, name)| format!("--audit-{flag}={}", dir.path().join(name).display()));
        let flags = own.into_iter().chain(flags.iter().map(|flag| (*flag).to_owned())).collect();
        Setup { dir, flags }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn spawn(&self, data: &str, port: u16) -> Server {
        Server::spawn(&self.path(data), port, &self.flags.iter().map(String::as_str).collect::<Vec<_>>())
    }

    async fn start(&self) -> Server {
        let mut server = self.spawn("m1.etcd", testkit::ports::free_ports(2));
        server.ready().await;
        server
    }

    /// All files of the log, the oldest first.
    fn files(&self) -> Vec<PathBuf> {
        let entries =
            std::fs::read_dir(self.path("logs")).expect("a directory").map(|entry| entry.expect("an entry").path());
        let mut files: Vec<_> = entries.filter(|path| path.extension().is_some_and(|end| end == "log")).collect();
        files.sort();
        files
    }

    fn text(&self) -> Vec<u8> {
        self.files().iter().map(PathBuf::as_path).flat_map(read).collect()
    }
}

fn read(path: &Path) -> Vec<u8> {
    std::fs::read(path).expect("a file")
}

/// Leaves out lines that a kill has torn.
fn parse(text: &[u8]) -> Vec<Value> {
    text.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect()
}

fn verify(text: &[u8]) -> audit::Report {
    let mut verifier = audit::Verifier::default();
    text.split_inclusive(|byte| *byte == b'\n').zip(1..).for_each(|(line, number)| verifier.line((0, number), line));
    verifier.finish()
}

async fn status(server: &Server, limit: i64) -> AuditStatusResponse {
    let status = ActivityClient::new(server.channel().await).audit_status(AuditStatusRequest { limit }).await;
    status.expect("a status").into_inner()
}

fn metric(server: &Server, name: &str) -> f64 {
    let (_, page) = crate::common::http(server.port, "GET", "/metrics");
    page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).expect(name)
}
