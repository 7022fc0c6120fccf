//! Compares the keys of all members by HashKV.

use super::RECOVERY;
use super::client::MemberClient;
use crate::BoxError;
use std::time::{Duration, Instant};

/// Compares HashKV at the first member's latest revision, if the compact revisions are equal, and returns the revision.
/// Retries if members are compacting.
pub async fn compare(clients: &[&MemberClient]) -> Result<i64, BoxError> {
    let deadline = Instant::now() + RECOVERY;
    let mut last = String::from("no answer");
    while Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let Some(first) = clients.first() else { return Ok(0) };
        // A linearizable read returns the newest revision, which all members will reach.
        let revision = match first.get("probe", false).await {
            Ok(answer) => answer.header.map_or(0, |header| header.revision),
            Err(failure) => {
                last = failure.to_string();
                continue;
            }
        };
        match hashes_at(clients, revision).await {
            Err(failure) => last = failure.to_string(),
            Ok(hashes) if hashes.windows(2).any(|pair| pair[0].1 != pair[1].1) => {
                last = format!("compact revisions differ: {hashes:?}");
            }
            Ok(hashes) if hashes.windows(2).any(|pair| pair[0].0 != pair[1].0) => {
                return Err(format!("hashes (and compact revisions) at revision {revision} differ: {hashes:?}").into());
            }
            Ok(_) => return Ok(revision),
        }
    }
    Err(format!("no revision could be compared: {last}").into())
}

async fn hashes_at(clients: &[&MemberClient], revision: i64) -> Result<Vec<(u32, i64)>, BoxError> {
    let mut hashes = Vec::new();
    for client in clients {
        // Waits until this member has applied the revision.
        client.get("probe", false).await?;
        let answer = client.limited(Duration::from_secs(20)).hash_kv(revision).await?;
        hashes.push((answer.hash, answer.compact_revision));
    }
    Ok(hashes)
}
