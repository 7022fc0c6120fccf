//! The tree of keys and the history of a key.

use super::{Browser, base64, rows, start};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// All keys of one to four of these bytes: empty parts, and the first and last possible byte.
fn all_keys() -> Vec<Vec<u8>> {
    let mut keys = vec![Vec::new()];
    for index in 0..1 + 4 + 16 + 64 {
        let shorter = keys[index].clone();
        keys.extend(b"\0/a\xff".map(|byte| [&shorter[..], &[byte]].concat()));
    }
    keys.split_off(1)
}

/// The children of a prefix, each with its number of keys if it is a folder.
fn model(keys: &[&Vec<u8>], prefix: &[u8], separator: &[u8]) -> Vec<(String, Option<u64>)> {
    let mut children: BTreeMap<&[u8], Option<u64>> = BTreeMap::new();
    for key in keys.iter().filter(|key| key.starts_with(prefix)) {
        let is_end = |end: &usize| !separator.is_empty() && key[prefix.len()..*end].ends_with(separator);
        match (prefix.len()..=key.len()).find(is_end) {
            Some(end) => *children.entry(&key[..end]).or_default().get_or_insert(0) += 1,
            None => drop(children.insert(key, None)),
        }
    }
    children.into_iter().map(|(key, count)| (base64(key), count)).collect()
}

async fn all_pages(browser: &Browser, prefix: &[u8], separator: &[u8]) -> Vec<(String, Option<u64>)> {
    let (mut children, mut from) = (Vec::new(), Value::Null);
    loop {
        let request = json!({ "prefix": base64(prefix), "separator": base64(separator), "from": from, "limit": 7 });
        let page = browser.ok("/api/children", request).await;
        let child = |child: &Value| (child["key"].as_str().expect("a key").to_owned(), child["count"].as_u64());
        children.extend(rows(&page["children"]).iter().map(child));
        from = page["next"].clone();
        if from.is_null() {
            return children;
        }
        assert_eq!(rows(&page["children"]).len(), 7);
    }
}

#[tokio::test]
async fn pages_of_children_agree_with_a_model() {
    let console = start("children", &["--console-write", "--max-txn-ops", "1000"]).await;
    let (browser, keys) = (&console.browser, all_keys());
    let puts: Value = keys.iter().map(|key| json!({ "request_put": { "key": base64(key) } })).collect();
    browser.ok("/v3/kv/txn", json!({ "success": puts })).await;
    browser.ok("/v3/kv/deleterange", json!({ "key": base64("/a"), "range_end": base64("/b") })).await;
    let keys: Vec<_> = keys.iter().filter(|key| !key.starts_with(b"/a")).collect();
    for prefix in [&b""[..], b"/", b"a", b"a/", b"\0", b"\xff", b"\xff\xff", b"/a", b"none"] {
        for separator in [&b"/"[..], b"", b"\xff", b"\0", b"a/"] {
            let expected = model(&keys, prefix, separator);
            assert_eq!(all_pages(browser, prefix, separator).await, expected, "{prefix:?} by {separator:?}");
        }
    }
    assert_eq!(browser.ok("/api/children", "").await["count"], keys.len());
    let beyond = browser.ok("/api/children", json!({ "prefix": base64("/"), "from": base64("a") })).await;
    assert_eq!(beyond["children"], json!([]));
    for (body, error) in [(r#"{"prefix":"?"}"#, "base64"), (r#"{"limit":-1}"#, "-1"), (r#"{"prefx":""}"#, "prefx")] {
        assert!(browser.error("/api/children", body).await.contains(error), "{body}");
    }
}

#[tokio::test]
async fn the_history_crosses_deletions_and_ends_at_the_compaction() {
    let console = start("history", &["--console-write"]).await;
    let (browser, key) = (&console.browser, base64("k"));
    browser.ok("/v3/lease/grant", json!({ "ID": 7, "TTL": 600 })).await;
    browser.ok("/v3/kv/put", json!({ "key": key, "value": base64("1") })).await;
    browser.ok("/v3/kv/put", json!({ "key": key, "value": base64("22") })).await;
    browser.ok("/v3/kv/put", json!({ "key": base64("other") })).await;
    browser.ok("/v3/kv/deleterange", json!({ "key": key })).await;
    browser.ok("/v3/kv/put", json!({ "key": key, "value": base64("333"), "lease": 7 })).await;
    let child = json!({
        "key": key, "folder": false, "size": 3, "version": 1, "create_revision": 6, "mod_revision": 6, "lease": "7",
    });
    assert_eq!(browser.ok("/api/children", json!({ "prefix": key })).await["children"], json!([child]));
    let changes = [(6, 1, 3), (5, 0, 0), (3, 2, 2), (2, 1, 1)].map(|(revision, version, size)| {
        json!({ "revision": revision, "deleted": version == 0, "version": version, "size": size })
    });
    let history = async |before: Option<i64>, limit: usize| {
        let page = browser.ok("/api/history", json!({ "key": key, "before": before, "limit": limit })).await;
        (rows(&page["changes"]).to_vec(), page["more"] == true)
    };
    assert_eq!(history(None, 4).await, (changes.to_vec(), false));
    assert_eq!(history(Some(6), 2).await, (changes[1..3].to_vec(), true));
    for (revision, left) in [(4, 3), (5, 2), (6, 1)] {
        browser.ok("/v3/kv/compaction", json!({ "revision": revision })).await;
        assert_eq!(history(None, 9).await, (changes[..left].to_vec(), false), "compacted at {revision}");
    }
}

#[tokio::test]
async fn deleted_keys_are_listed_in_pages_until_they_are_compacted_or_written_again() {
    let console = start("deleted", &["--console-write", "--max-txn-ops", "2000"]).await;
    let (browser, name) = (&console.browser, |number: usize| base64(format!("a/{number:04}")));
    let puts: Value = (0..1003).map(|number| json!({ "request_put": { "key": name(number) } })).collect();
    browser.ok("/v3/kv/txn", json!({ "success": puts })).await;
    browser.ok("/v3/kv/deleterange", json!({ "key": name(0) })).await;
    let all = json!({ "key": base64("a/"), "range_end": base64("a0") });
    browser.ok("/v3/kv/deleterange", &all).await;
    browser.ok("/v3/kv/put", json!({ "key": name(1) })).await;
    let row = |number, revision: i64| json!({ "key": name(number), "revision": revision, "leased": false });
    let first = browser.ok("/api/deleted", &all).await;
    assert_eq!(rows(&first["keys"])[..2], [row(0, 3), row(2, 4)]);
    let last = browser.ok("/api/deleted", json!({ "key": first["next"], "range_end": base64("a0") })).await;
    assert_eq!((&last["keys"], &last["next"]), (&json!([row(1001, 4), row(1002, 4)]), &Value::Null));
    browser.ok("/v3/kv/compaction", json!({ "revision": 3 })).await;
    assert_eq!(browser.ok("/api/deleted", &all).await["keys"][0], row(2, 4));
}
