//! The destination cluster of a mirror.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use cli::exit::Exit;
use cli::{Invocation, Values};
use client::{Client, Code, Credentials, methods};
use ctl_common::log;
use ctl_common::terminal;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use tokio::time::Instant;

use super::batch::Batch;
use super::checkpoint::Checkpoint;
use super::{
    CHECKPOINT, DEST_CACERT, DEST_CERT, DEST_INSECURE_TRANSPORT, DEST_KEY, DEST_PASSWORD, DEST_USER, MAX_TXN_OPS,
};
use crate::context::Context;

/// The timeout of an attempt to write.
const ATTEMPT_MAX: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub struct Destination {
    client: Client,
    /// The key of the checkpoint; empty for none.
    checkpoint: Bytes,
    /// The maximum number of changes in a transaction.
    pub ops_max: usize,
    total: Arc<AtomicI64>,
}

impl Destination {
    pub async fn open(ctx: &Context, invocation: &Invocation, total: Arc<AtomicI64>) -> Result<Destination, Exit> {
        let flags = &invocation.flags;
        let endpoints = invocation.text(0).split(',').map(str::to_owned).collect();
        let client = ctx.other_cluster_client(endpoints, tls_connector(flags)?, credentials(flags)?).await?;
        let checkpoint = Bytes::from(flags.get(CHECKPOINT).to_owned());
        let ops = usize::try_from(flags.get(MAX_TXN_OPS)).unwrap_or(usize::MAX).max(1);
        let ops_max = if checkpoint.is_empty() { ops } else { ops.saturating_sub(1).max(1) };
        Ok(Destination { client, checkpoint, ops_max, total })
    }

    pub fn has_checkpoint(&self) -> bool {
        !self.checkpoint.is_empty()
    }

    /// The stored checkpoint, if any.
    pub async fn stored(&self) -> Result<Option<Checkpoint>, Exit> {
        if !self.has_checkpoint() {
            return Ok(None);
        }
        let request = RangeRequest { key: self.checkpoint.clone(), ..RangeRequest::default() };
        let response = self.client.call(&methods::RANGE, request).await?;
        let Some(pair) = response.kvs.first() else { return Ok(None) };
        Checkpoint::of_value(&pair.value).map(Some).ok_or_else(|| {
            let key = String::from_utf8_lossy(&self.checkpoint).into_owned();
            Exit::error(format!("the value of {key:?} at the destination is not a checkpoint of a mirror"))
        })
    }

    /// Writes the batch and the checkpoint in one transaction. Repeats it if the result is unknown: only this mirror
    /// writes these keys, so a repetition is harmless.
    pub async fn write(&self, batch: &mut Batch, at: &Checkpoint) -> Result<(), client::Error> {
        let keys = batch.len();
        let mut success = batch.take();
        if self.has_checkpoint() {
            let (key, value) = (self.checkpoint.clone(), at.to_value());
            let put = PutRequest { key, value, ..PutRequest::default() };
            success.push(RequestOp { request: Some(Request::RequestPut(put)) });
        }
        if success.is_empty() {
            return Ok(());
        }
        let request = TxnRequest { success, ..TxnRequest::default() };
        loop {
            let client = self.client.until(Some(Instant::now() + ATTEMPT_MAX));
            match client.call(&methods::TXN, request.clone()).await {
                Ok(_) => break,
                Err(error) if matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded) => {
                    let fields = [("error", error.rpc_text().into())];
                    log::json("warn", "", "etcdctl/mirror.rs", "the destination does not respond; retrying", &fields);
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                Err(error) => return Err(error),
            }
        }
        self.total.fetch_add(i64::try_from(keys).unwrap_or(i64::MAX), Ordering::Relaxed);
        Ok(())
    }

    /// Up to `limit` keys of a range, without that of the checkpoint, and whether there are more.
    pub async fn keys(&self, key: Bytes, range_end: Bytes, limit: i64) -> Result<(Vec<Bytes>, bool), client::Error> {
        let request = RangeRequest { key, range_end, limit, keys_only: true, ..RangeRequest::default() };
        let response = self.client.call(&methods::RANGE, request).await?;
        let keys = response.kvs.into_iter().map(|pair| pair.key).filter(|key| *key != self.checkpoint);
        Ok((keys.collect(), response.more))
    }
}

fn tls_connector(flags: &Values) -> Result<Option<tls::Connector>, Exit> {
    let settings = tls::Settings {
        cert: flags.get(DEST_CERT).into(),
        key: flags.get(DEST_KEY).into(),
        trusted_ca: flags.get(DEST_CACERT).into(),
        ..tls::Settings::default()
    };
    if settings == tls::Settings::default() && flags.get(DEST_INSECURE_TRANSPORT) {
        return Ok(None);
    }
    client::connector(&settings).map(Some).map_err(|error| Exit::bad_args(error.to_string()))
}

fn credentials(flags: &Values) -> Result<Option<Credentials>, Exit> {
    let (user, password) = (flags.get(DEST_USER), flags.get(DEST_PASSWORD));
    if user.is_empty() {
        return Ok(None);
    }
    let (user, password) = match (password, user.split_once(':')) {
        ("", Some((user, password))) => (user, password.to_owned()),
        ("", None) => (user, terminal::read_password("Destination Password: ")?),
        (password, _) => (user, password.to_owned()),
    };
    Ok(Some(Credentials { user: user.to_owned(), password }))
}
