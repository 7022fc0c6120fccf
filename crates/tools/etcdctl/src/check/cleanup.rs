//! Checks for existing keys before a load, and deletes its keys afterwards.

use cli::exit::{Exit, INVALID_INPUT};
use cli::{Invocation, print};
use client::methods;
use ctl_common::key_range::prefix_range;
use gotext::quote;
use proto::etcdserverpb::{CompactionRequest, DefragmentRequest, DeleteRangeRequest, RangeRequest};

use super::{COMPACT, DEFRAG};
use crate::context::Context;

/// Fails if there are keys with this prefix, because they would be deleted after the load.
pub async fn ensure_no_keys(ctx: &Context, prefix: &str) -> Result<(), Exit> {
    let (key, range_end) = prefix_range(prefix.to_owned().into());
    let request = RangeRequest { key, range_end, limit: 1, keys_only: true, ..RangeRequest::default() };
    let response = ctx.timed_client().call(&methods::RANGE, request).await?;
    if response.kvs.is_empty() {
        return Ok(());
    }
    let text = format!("prefix {} has keys. Delete with 'etcdctl del --prefix {prefix}' first", quote(prefix));
    Err(Exit::new(INVALID_INPUT, text))
}

/// Deletes the keys with this prefix. Compacts and defragments if the flags ask for it.
pub async fn delete_keys(ctx: &Context, invocation: &Invocation, prefix: &str) -> Result<(), Exit> {
    let (key, range_end) = prefix_range(prefix.to_owned().into());
    let request = DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() };
    let response = ctx.client.call(&methods::DELETE_RANGE, request).await?;
    if invocation.flags.get(COMPACT) {
        let revision = response.header.map_or(0, |header| header.revision);
        print(&format!("Compacting with revision {revision}\n"))?;
        ctx.client.call(&methods::COMPACT, CompactionRequest { revision, physical: true }).await?;
        print(&format!("Compacted with revision {revision}\n"))?;
    }
    if invocation.flags.get(DEFRAG) {
        for endpoint in ctx.endpoints() {
            print(&format!("Defragmenting {}\n", quote(endpoint)))?;
            let client = ctx.logged_in_endpoint_client(endpoint).await?.until(None);
            client.call(&methods::DEFRAGMENT, DefragmentRequest {}).await?;
            print(&format!("Defragmented {}\n", quote(endpoint)))?;
        }
    }
    Ok(())
}
