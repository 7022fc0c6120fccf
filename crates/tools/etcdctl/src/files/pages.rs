//! Reads the keys with a prefix at one revision, in pages of bounded size. It needs only `Range`, which every etcd has.

use std::collections::VecDeque;

use bytes::Bytes;
use cli::exit::Exit;
use client::{Client, Code, Error, methods};
use ctl_common::key_range::{prefix_denied, prefix_range};
use proto::errors::{ClientError, DetailedError};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use proto::mvccpb::KeyValue;

use crate::context::Context;

/// A range can't be limited in bytes. The number of keys aims at this size, by the last page.
const PAGE_BYTES: usize = 4 << 20;
/// A larger page is refused before it is received, and asked for again with fewer keys.
const PAGE_BYTES_MAX: usize = 16 << 20;
const FIRST_PAGE_KEYS: i64 = 200;
/// etcd counts the rest of the range for each page, so small pages are slow.
const PAGE_KEYS_MAX: i64 = 10_000;

pub struct Pages<'a> {
    ctx: &'a Context,
    bounded: Client,
    /// For the next page.
    request: RangeRequest,
    page: VecDeque<KeyValue>,
    has_more: bool,
    /// The number of all keys.
    pub total: u64,
}

impl<'a> Pages<'a> {
    /// Reads the first page. Revision 0 is the newest.
    pub async fn open(ctx: &'a Context, prefix: &[u8], revision: i64) -> Result<Pages<'a>, Exit> {
        let (key, range_end) = prefix_range(Bytes::copy_from_slice(prefix));
        let request = RangeRequest { key, range_end, revision, limit: FIRST_PAGE_KEYS, ..RangeRequest::default() };
        let bounded = ctx.client_receiving_at_most(PAGE_BYTES_MAX)?;
        let mut pages = Pages { ctx, bounded, request, page: VecDeque::new(), has_more: true, total: 0 };
        pages.total = pages.fetch().await?;
        Ok(pages)
    }

    pub fn revision(&self) -> i64 {
        self.request.revision
    }

    pub async fn next(&mut self) -> Result<Option<KeyValue>, Exit> {
        if self.page.is_empty() && self.has_more {
            self.fetch().await?;
        }
        Ok(self.page.pop_front())
    }

    /// The next key, if it is not greater than `last`.
    pub async fn next_up_to(&mut self, last: &[u8]) -> Result<Option<KeyValue>, Exit> {
        if self.page.is_empty() && self.has_more {
            self.fetch().await?;
        }
        Ok(self.page.pop_front_if(|pair| pair.key <= last))
    }

    /// Leaves out the keys before this one, without fetching them.
    pub fn skip_to(&mut self, key: &[u8]) {
        while self.page.pop_front_if(|pair| pair.key < key).is_some() {}
        if self.page.is_empty() && self.request.key < key {
            self.request.key = Bytes::copy_from_slice(key);
        }
    }

    /// Returns the number of keys from the page's first to the end of the range.
    async fn fetch(&mut self) -> Result<u64, Exit> {
        let response = self.call().await.map_err(|error| match error.known() {
            Some(ClientError::Compacted) if self.total > 0 => {
                Exit::error(format!("revision {} was compacted while it was read; try again", self.revision()))
            }
            Some(ClientError::PermissionDenied) => prefix_denied(&error),
            _ => error.into(),
        })?;
        if self.request.revision <= 0 {
            self.request.revision = response.header.map_or(0, |header| header.revision);
        }
        if let Some(last) = response.kvs.last() {
            let bytes: usize = response.kvs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
            let fitting = (PAGE_BYTES * response.kvs.len() / bytes.max(1)) as i64;
            self.request.limit = fitting.min(self.request.limit * 4).clamp(1, PAGE_KEYS_MAX);
            self.request.key = [&last.key[..], b"\0"].concat().into();
        }
        (self.has_more, self.page) = (response.more, response.kvs.into());
        Ok(response.count as u64)
    }

    async fn call(&mut self) -> Result<RangeResponse, Error> {
        while self.request.limit > 1 {
            match self.bounded.until(Some(self.ctx.deadline())).call(&methods::RANGE, self.request.clone()).await {
                Err(error)
                    if error.code() == Code::ResourceExhausted
                        && error.detailed() == Some(DetailedError::MessageTooLarge) =>
                {
                    self.request.limit = (self.request.limit / 8).max(1);
                }
                outcome => return outcome,
            }
        }
        self.ctx.timed_client().call(&methods::RANGE, self.request.clone()).await
    }
}
