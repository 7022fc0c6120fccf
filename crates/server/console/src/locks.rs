//! `/api/locks`: the names of locks and elections. The store has no list of them, but each participant puts the key
//! `NAME/LEASE` with its lease, and a member has the keys of all leases in memory.

use super::{Caller, Console, base64};
use member::failure::status;
use member::handle::on_reader_thread;
use proto::calls::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use state::StateView;
use std::collections::BTreeSet;
use tonic::Status;

const LIMIT_MAX: usize = 100;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamesRequest {
    start: usize,
    limit: usize,
}

pub async fn names(console: &Console, caller: &Caller, request: NamesRequest) -> Result<Value, Status> {
    let view = console.handle.view();
    let credentials = caller.credentials();
    let permitted = credentials.all_leases(&console.handle).await.map_err(status);
    console.logged(caller, (Method::LeaseLeases, &()), permitted).await?;
    Ok(on_reader_thread(move || page(&view, &request)).await?)
}

fn page(view: &StateView, request: &NamesRequest) -> Value {
    let mut names = BTreeSet::new();
    for lease in view.leases().iter() {
        let suffix = format!("/{}{:x}", if lease.id < 0 { "-" } else { "" }, lease.id.unsigned_abs());
        names.extend(lease.keys.iter().filter_map(|key| key.strip_suffix(suffix.as_bytes())));
    }
    let shown = names.iter().skip(request.start).take(request.limit.min(LIMIT_MAX));
    json!({ "names": shown.map(|name| base64(name)).collect::<Value>(), "count": names.len() })
}
