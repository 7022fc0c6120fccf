//! Writes the changes of a plan, in as few transactions as the members allow, one after the other.

use std::iter::Peekable;

use bytes::Bytes;
use cli::exit::Exit;
use client::{Code, Error, methods};
use gotext::{human_bytes, quote_bytes};
use prost::Message;
use proto::errors::ClientError;
use proto::etcdserverpb::compare::TargetUnion;
use proto::etcdserverpb::{RangeRequest, TxnRequest};

use super::plan::{Plan, TXN_BYTES_MAX};
use crate::archive::progress::ProgressLine;
use crate::etcdctl::context::Context;

/// What has been written.
#[derive(Default)]
pub struct Done {
    pub changes: u64,
    pub transactions: u64,
    pub revision: i64,
}

pub fn fits_one_transaction(plan: &Plan, ops_max: usize) -> bool {
    plan.changes() == 1 || plan.changes() <= ops_max as u64 && plan.bytes <= TXN_BYTES_MAX
}

pub async fn apply(ctx: &Context, plan: Plan, ops_max: usize) -> Result<Done, Exit> {
    let (total, revision) = (plan.changes(), plan.revision);
    let (mut changes, mut done) = (plan.into_encoded()?.peekable(), Done::default());
    let mut progress = ProgressLine::default();
    while let Some(txn) = next_txn(&mut changes, ops_max)? {
        let (reason, is_decided) = match ctx.timed_client().call(&methods::TXN, txn.clone()).await {
            Ok(response) if response.succeeded => {
                done.changes += txn.success.len() as u64;
                done.transactions += 1;
                done.revision = response.header.map_or(0, |header| header.revision);
                progress.show_text(&format!("writing: {} of {total} changes", done.changes), false);
                continue;
            }
            Ok(_) => (format!("{} has changed since revision {revision}", changed_key(ctx, &txn).await), true),
            Err(error) => (explain(&error, &txn), !is_undecided(&error)),
        };
        let written = match (done.changes, is_decided) {
            (0, true) => "Nothing was written.".to_owned(),
            (count, true) => format!("{count} of {total} changes were written."),
            (count, false) => {
                format!("{count} of {total} changes were written, and perhaps {} more.", txn.success.len())
            }
        };
        return Err(Exit::error(format!("{reason}\n{written} Another import compares again, and writes the rest.")));
    }
    Ok(done)
}

/// Whether a write that has failed like this may have been applied all the same.
pub fn is_undecided(error: &Error) -> bool {
    matches!(
        error.code(),
        Code::DeadlineExceeded | Code::Unavailable | Code::Cancelled | Code::Unknown | Code::Internal
    )
}

fn next_txn(
    changes: &mut Peekable<impl Iterator<Item = keyfiles::Result<Vec<u8>>>>,
    ops_max: usize,
) -> Result<Option<TxnRequest>, Exit> {
    let Some(mut encoded) = changes.next().transpose()? else { return Ok(None) };
    for _ in 1..ops_max {
        let room = TXN_BYTES_MAX.saturating_sub(encoded.len());
        let Some(change) = changes.next_if(|next| !next.as_ref().is_ok_and(|next| next.len() > room)) else { break };
        encoded.extend(change?);
    }
    Ok(Some(TxnRequest::decode(Bytes::from(encoded))?))
}

/// The first key whose condition fails now. It only makes a message better, so errors are ignored.
async fn changed_key(ctx: &Context, txn: &TxnRequest) -> String {
    let client = ctx.timed_client();
    for compare in &txn.compare {
        let request = RangeRequest { key: compare.key.clone(), keys_only: true, ..RangeRequest::default() };
        let Ok(response) = client.call(&methods::RANGE, request).await else { break };
        let now = response.kvs.first().map_or(0, |pair| pair.mod_revision);
        if compare.target_union != Some(TargetUnion::ModRevision(now)) {
            return format!("the key {}", quote_bytes(&compare.key));
        }
    }
    "a key".to_owned()
}

fn explain(error: &Error, txn: &TxnRequest) -> String {
    let is_too_large =
        error.known() == Some(ClientError::RequestTooLarge) || error.to_string().contains("larger than max");
    match &txn.compare[..] {
        [only] if is_too_large => {
            let size = human_bytes(txn.encoded_len() as u64);
            format!("the key {} needs a request of {size}: {error}", quote_bytes(&only.key))
        }
        _ if is_too_large || error.known() == Some(ClientError::TooManyOps) => format!("{error}; lower --max-txn-ops"),
        _ => error.to_string(),
    }
}
