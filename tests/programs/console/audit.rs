//! Calls that the console answers or refuses itself have their lines in the audit log.

use super::{base64, start};
use serde_json::{Value, json};
use testkit::TempDir;

#[tokio::test]
async fn refusals_and_the_overview_are_logged() {
    let dir = TempDir::new("console-audit");
    let (log, policy) = (dir.path().join("audit.log"), dir.path().join("policy.yml"));
    std::fs::write(&policy, "maxWait: 1m\nrules: [{level: Metadata}]").unwrap();
    let flags = [format!("--audit-log={}", log.display()), format!("--audit-policy={}", policy.display())];
    let single = start("audit", &[&flags[0], &flags[1]]).await;
    let browser = &single.browser;
    browser.error("/v3/kv/put", json!({"key": base64("k")})).await;
    browser.error("/api/defragment", json!({"member_id": "1"})).await;
    assert_eq!(browser.send("POST /v3/kv/range", &[], "{}").await.status(), 403);
    assert_eq!(browser.send("GET /api/snapshot?ticket=old", &[], "").await.status(), 403);
    browser.ok("/api/overview", "").await;
    let text = std::fs::read_to_string(log).unwrap();
    let lines = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap())
        .filter(|line| line["interface"] == "json");
    let lines: Value = lines.map(|line| json!([line["method"], line["outcome"], line["keys"][0]["key"]])).collect();
    let denied = |method| json!([method, "denied", null]);
    let expected = [
        json!(["Put", "denied", "k"]),
        denied("Defragment"),
        denied("Range"),
        denied("Snapshot"),
        json!(["Diagnose", "ok", null]),
    ];
    assert_eq!(lines, json!(expected));
}
