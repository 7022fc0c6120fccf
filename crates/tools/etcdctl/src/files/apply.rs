//! Writes the changes of a plan, in as few transactions as the members allow, one after the other.

use std::iter::Peekable;
use std::time::Duration;

use bytes::Bytes;
use cli::exit::Exit;
use client::{Code, Error, methods};
use ctl_common::archive::progress::ProgressLine;
use gotext::{human_bytes, quote_bytes};
use prost::Message;
use proto::errors::{ClientError, DetailedError};
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, RangeRequest, TxnRequest, TxnResponse};
use tokio::time::Instant;

use super::plan::{Order, Plan, TXN_BYTES_MAX};
use crate::context::Context;

/// A transaction is retried for up to this multiple of `--command-timeout`.
const TIMEOUTS_MAX: u32 = 6;
const PAUSE: Duration = Duration::from_millis(250);
const AGAIN: &str = " Another import compares again, and writes the rest.";

/// What has been written.
#[derive(Default)]
pub struct Done {
    pub changes: u64,
    pub transactions: u64,
    pub revision: i64,
    /// The revisions of all transactions.
    pub revisions: Vec<i64>,
    /// Whether a response was lost, so that one of the revisions may be later than its transaction.
    pub is_in_doubt: bool,
}

pub fn fits_one_transaction(plan: &Plan, ops_max: usize) -> bool {
    plan.changes() == 1 || plan.changes() <= ops_max as u64 && plan.bytes <= TXN_BYTES_MAX
}

pub async fn apply(ctx: &Context, plan: Plan, ops_max: usize, order: Order) -> Result<Done, Exit> {
    let (total, revision) = (plan.changes(), plan.revision);
    let deletes_last = plan.deleted > 0 && order == Order::PutsFirst && !fits_one_transaction(&plan, ops_max);
    let (mut changes, mut done) = (plan.into_encoded(order)?.peekable(), Done::default());
    let mut progress = ProgressLine::default();
    while let Some(txn) = next_txn(&mut changes, ops_max)? {
        let mut is_in_doubt = false;
        let (reason, advice) = match write(ctx, &txn, &mut is_in_doubt).await {
            Ok(response) if response.succeeded => {
                done.changes += txn.success.len() as u64;
                done.transactions += 1;
                done.revision = response.header.map_or(0, |header| header.revision);
                done.revisions.push(done.revision);
                done.is_in_doubt |= is_in_doubt;
                progress.show_text(&format!("writing: {} of {total} changes", done.changes), false);
                continue;
            }
            Ok(_) => (format!("{} has changed since revision {revision}", changed_key(ctx, &txn).await), AGAIN),
            Err(error) => (explain(&error, &txn), advice(&error, deletes_last)),
        };
        let written = match (done.changes, is_in_doubt) {
            (0, false) => "Nothing was written.".to_owned(),
            (count, false) => format!("{count} of {total} changes were written."),
            (count, true) => {
                format!("{count} of {total} changes were written, and perhaps {} more.", txn.success.len())
            }
        };
        return Err(Exit::error(format!("{reason}\n{written}{advice}")));
    }
    Ok(done)
}

/// Writes a transaction, and retries it through an election or a limit that delays it. Its conditions make it safe to
/// send again.
async fn write(ctx: &Context, txn: &TxnRequest, is_in_doubt: &mut bool) -> Result<TxnResponse, Error> {
    let began = Instant::now();
    let retry_time_max = ctx.deadline().duration_since(began).saturating_mul(TIMEOUTS_MAX);
    loop {
        let outcome = match ctx.timed_client().call(&methods::TXN, txn.clone()).await {
            // The conditions may have failed because an earlier attempt has succeeded.
            Ok(response) if !response.succeeded && *is_in_doubt => {
                ctx.timed_client().call(&methods::TXN, test_of_result(txn)).await
            }
            outcome => outcome,
        };
        let Err(error) = &outcome else { return outcome };
        *is_in_doubt |= is_undecided(error);
        if !is_transient(error) || began.elapsed() >= retry_time_max {
            return outcome;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A transaction that writes nothing, and succeeds if the keys are as `txn` leaves them.
fn test_of_result(txn: &TxnRequest) -> TxnRequest {
    let tests = txn.compare.iter().zip(&txn.success).map(|(compare, op)| {
        let (target, wanted) = match &op.request {
            Some(Request::RequestPut(put)) => (CompareTarget::Value, TargetUnion::Value(put.value.clone())),
            _ => (CompareTarget::Mod, TargetUnion::ModRevision(0)),
        };
        Compare { target: target.into(), target_union: Some(wanted), ..compare.clone() }
    });
    TxnRequest { compare: tests.collect(), ..TxnRequest::default() }
}

fn is_temporary_refusal(error: &Error) -> bool {
    error.known() == Some(ClientError::RequestTooManyRequests)
}

fn is_transient(error: &Error) -> bool {
    is_undecided(error) || is_temporary_refusal(error)
}

fn advice(error: &Error, deletes_last: bool) -> &'static str {
    match error {
        _ if is_transient(error) => AGAIN,
        _ if deletes_last && error.detailed() == Some(DetailedError::PrefixQuotaExceeded) => {
            " --delete-first makes room before it adds keys."
        }
        _ => "",
    }
}

/// Whether a write that has failed like this may have been applied all the same.
pub fn is_undecided(error: &Error) -> bool {
    !is_temporary_refusal(error)
        && matches!(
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
        error.known() == Some(ClientError::RequestTooLarge) || error.detailed() == Some(DetailedError::MessageTooLarge);
    let is_denied = error.known() == Some(ClientError::PermissionDenied);
    match &txn.compare[..] {
        [only] if is_too_large => {
            let size = human_bytes(txn.encoded_len() as u64);
            format!("the key {} needs a request of {size}: {error}", quote_bytes(&only.key))
        }
        _ if is_too_large || error.known() == Some(ClientError::TooManyOps) => format!("{error}; lower --max-txn-ops"),
        [only] if is_denied => format!("{error} for the key {}", quote_bytes(&only.key)),
        all if is_denied => {
            let keys = || all.iter().map(|compare| &compare.key[..]);
            let [first, last] = [keys().min(), keys().max()].map(|key| quote_bytes(key.unwrap_or_default()));
            format!("{error} for one of the keys from {first} to {last}")
        }
        _ if is_temporary_refusal(error) || error.code() == Code::DeadlineExceeded => {
            format!("{error}; if a limit on writes is the cause, lower --max-txn-ops")
        }
        _ => error.to_string(),
    }
}
