//! The audit log has every acknowledged call, whenever the process is killed. `QUORATE_SEEDS` is the number of kills.

use super::{PATIENT, Setup, parse, verify};
use crate::common::{put, until};
use client::rpc::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::RangeRequest;
use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use testkit::Rng;
use tonic::transport::Channel;

const CLIENTS: usize = 16;

/// A method, its key, and the revision of its response.
type Call = (String, String, i64);

/// Puts and reads until the server is gone. Returns what was acknowledged.
async fn work(mut kv: KvClient<Channel>, name: String, calls: Arc<AtomicU64>) -> Vec<Call> {
    let mut acknowledged = Vec::new();
    loop {
        // Long keys, so that files are rotated and writes span pages.
        let key = format!("{name}/{}/{}", acknowledged.len(), "k".repeat(3000));
        let (method, header) = if acknowledged.len() % 3 == 2 {
            let read = kv.range(RangeRequest { key: key.clone().into(), ..Default::default() }).await;
            ("Range", read.map(|response| response.into_inner().header))
        } else {
            ("Put", put(&mut kv, &key, Vec::new()).await.map(|response| response.header))
        };
        let Ok(Some(header)) = header else { return acknowledged };
        acknowledged.push((method.to_owned(), key, header.revision));
        calls.fetch_add(1, Ordering::Relaxed);
    }
}

/// The policy promises a line for each acknowledged call of these methods.
async fn kill_under_load(policy: &str, promised: &[&str]) {
    let kills = std::env::var("QUORATE_SEEDS").map_or(3, |count| count.parse().expect("a number"));
    let setup = Setup::new(policy, &[r#"--audit-log-rotation-config-json={"maxsize": 1}"#, "--unsafe-no-fsync"]);
    let (mut rng, mut acknowledged, port) = (Rng(21), Vec::new(), testkit::ports::free_ports(2));
    for round in 0..kills {
        let mut server = setup.spawn("m1.etcd", port);
        server.ready().await;
        let (calls, mut clients) = (Arc::new(AtomicU64::new(0)), Vec::new());
        for client in 0..CLIENTS {
            clients.push(tokio::spawn(work(server.kv().await, format!("{round}/{client}"), calls.clone())));
        }
        let enough = 200 + rng.below(200);
        until("enough calls", async || (calls.load(Ordering::Relaxed) >= enough).then_some(())).await;
        server.kill();
        for client in clients {
            acknowledged.extend(client.await.expect("a client"));
        }
    }
    let mut text = setup.text();
    let lines = parse(&text);
    let call = |line: &serde_json::Value| {
        Some((
            line["method"].as_str()?.to_owned(),
            line["keys"][0]["key"].as_str()?.to_owned(),
            line["revision"].as_i64()?,
        ))
    };
    let logged: HashSet<Call> = lines.iter().filter_map(call).collect();
    acknowledged.retain(|(method, ..)| promised.contains(&method.as_str()));
    assert!(acknowledged.len() >= 100 * kills.max(1), "only {} calls were acknowledged", acknowledged.len());
    let missing = acknowledged.iter().filter(|call| !logged.contains(call)).count();
    assert_eq!(missing, 0, "of {} acknowledged calls", acknowledged.len());
    let report = verify(&text);
    assert_eq!((report.problems, report.first), (0, Some(1)), "{:?}", report.findings);
    assert_eq!(lines.iter().filter(|line| line["event"] == "start").count(), kills);
    assert!(report.notes >= kills - 1, "each kill is noted: {:?}", report.findings);
    assert!(kills < 2 || setup.files().len() > 1, "the log was rotated");
    let at = rng.below_usize(text.len() / 2);
    text[at] ^= 1;
    assert_ne!(verify(&text).problems, 0, "byte {at} was changed");
}

#[tokio::test]
async fn nothing_acknowledged_is_missing_after_kills() {
    kill_under_load(PATIENT, &["Put", "Range"]).await;
}

#[tokio::test]
async fn no_change_is_missing_after_kills_under_stop_writes_however_late_its_line() {
    kill_under_load("onFailure: StopWrites\nmaxWait: 0s\n", &["Put"]).await;
}

#[tokio::test]
async fn the_chain_continues_after_a_torn_line_and_after_a_rotation_without_a_new_line() {
    let (setup, port) = (Setup::new(PATIENT, &[]), testkit::ports::free_ports(2));
    let log = setup.path("logs/audit.log");
    let run = async || {
        let mut server = setup.spawn("m1.etcd", port);
        server.ready().await;
        server.stop();
    };
    run().await;
    let text = super::read(&log);
    std::fs::write(&log, &text[..text.len() - 30]).expect("torn");
    run().await;
    std::fs::rename(&log, setup.path("logs/audit-2026-01-02T15-04-05.000.log")).expect("rotated");
    run().await;
    let (text, files) = (setup.text(), setup.files());
    let report = verify(&text);
    assert_eq!((report.problems, report.notes, files.len()), (0, 2, 2), "{:?}", report.findings);
    assert_eq!(parse(&text).last().expect("a line")["event"], "stop");
    // As logrotate leaves it after a day without lines.
    std::fs::remove_file(&files[0]).expect("removed");
    std::fs::rename(&log, setup.path("logs/audit.log.2")).expect("rotated");
    std::fs::write(setup.path("logs/audit.log.1"), "").expect("empty");
    run().await;
    assert_eq!(verify(&[text, super::read(&log)].concat()).problems, 0);
}
