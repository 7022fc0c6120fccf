//! Who may see what of a diagnosis. `tests/faults/doctor` tests the findings.

use super::{base64, start};
use crate::common::until;
use serde_json::json;
use std::assert_matches;
use std::process::Command;

#[tokio::test]
async fn only_root_sees_prefixes_and_a_bundle_has_none() {
    let single = start("diagnosis", &["--console-write", "--quota-backend-bytes=16000000"]).await;
    let (browser, bundle) = (&single.browser, single._scratch.path().join("bundle.json"));
    let ctl = |words: &str| {
        let endpoint = format!("--endpoints=127.0.0.1:{}", single.server.port);
        let output =
            Command::new(crate::programs().join("etcdctl")).arg(endpoint).args(words.split(' ')).output().unwrap();
        (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    assert_matches!(ctl("doctor"), (0, text) if text.starts_with("No findings."));
    for _ in 0..51 {
        browser.ok("/v3/kv/put", json!({"key": base64("/private/a"), "value": base64(vec![b'v'; 99_990])})).await;
    }
    let usage = browser.ok("/v3/quorate/usage", json!({"depth": 1})).await;
    assert_eq!([&usage["total"]["history_bytes"], &usage["prefixes"][0]["history_bytes"]], ["5000000"; 2]);
    until("the finding", async || ctl("doctor").1.contains("/private/").then_some(())).await;
    let (code, _) = ctl(&format!("doctor --bundle {}", bundle.display()));
    let written = std::fs::read_to_string(&bundle).unwrap();
    assert!(
        code == 1
            && ["no-compaction", "etcd_server_has_leader 1", "raftTerm", "max-txn-ops"]
                .iter()
                .all(|part| written.contains(part))
    );
    assert!(!written.contains("private") && !written.contains(&base64("/private/")));

    for words in ["user add root:secret", "user add ann:secret", "user grant-role root root", "auth enable"] {
        assert_eq!(ctl(words).0, 0, "{words}");
    }
    let (root, ann) = (ctl("--user=root:secret doctor").1, ctl("--user=ann:secret doctor").1);
    assert!(
        root.contains("/private/") && root.contains(" --user=root compaction") && !root.contains("secret"),
        "{root}"
    );
    assert!(ann.contains("Nothing compacts") && !ann.contains("private"), "{ann}");
    assert_matches!(ctl("doctor"), (3, text) if text.contains("--user"));
}
