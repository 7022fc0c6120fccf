//! Tells the operator that a snapshot lacks the keys of the v2 API.

use std::time::Duration;

use cli::exit::Exit;
use client::http1;

use crate::context::Context;

/// The member answers from its memory.
const TIMEOUT: Duration = Duration::from_secs(2);
const ADVICE: &str = "copy them with `etcdutl backup`";

/// Fails if the snapshot, which has this revision, is empty only because all keys are in the v2 API.
pub(super) async fn check(ctx: &Context, endpoint: &str, revision: Option<i64>, may_warn: bool) -> Result<(), Exit> {
    if !has_v2_keys(ctx, endpoint).await {
        return Ok(());
    }
    if revision == Some(1) {
        return Err(Exit::error(format!(
            "the snapshot was saved, but is empty, because the cluster has only keys of the v2 API; {ADVICE}, \
             or add --consistency=s to accept such a file"
        )));
    }
    if may_warn {
        cli::errln!("Warning: the snapshot lacks the cluster's keys of the v2 API; {ADVICE}");
    }
    Ok(())
}

/// Asks through the v2 API itself, so that members of etcd answer too. Any failure means that this endpoint doesn't offer
/// that API to the caller, which is the usual case.
async fn has_v2_keys(ctx: &Context, endpoint: &str) -> bool {
    let Ok(connector) = ctx.http_connector() else { return false };
    let request = http1::page(endpoint.trim(), "/v2/keys/", connector.as_ref());
    let Ok(Ok(response)) = tokio::time::timeout(TIMEOUT, request).await else { return false };
    serde_json::from_slice::<serde_json::Value>(response.body()).is_ok_and(|root| root["node"]["nodes"][0].is_object())
}
