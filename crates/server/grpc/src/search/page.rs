//! One page of a search: its position in the range, and its hits so far.

use super::invalid;
use super::pattern::{self, Pattern};
use bytes::Bytes;
use member::failure::Failure;
use memory_budget::Charge;
use mvcc::{Image, KeysOnly, RangeQuery};
use prost::Message;
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::KeyValue;
use proto::quoratepb::search_request::Target;
use proto::quoratepb::{SearchHit, SearchRequest, SearchResponse};
use std::ops::Range;

/// What a page holds at most, besides one key with its value.
pub const MEMORY_BYTES: usize = pattern::MEMORY_BYTES + HITS_BYTES_MAX;

const HITS_DEFAULT: usize = 100;
const HITS_MAX: usize = 1000;
const HITS_BYTES_MAX: usize = 256 << 10;
/// Limits on read bytes hold back only the next page, so one page must not read much.
const READ_BYTES_MAX: usize = 16 << 20;
const STEP_KEYS_MAX: i64 = 1024;
/// The bytes of an excerpt before its match, and after it.
const CONTEXT_BYTES: usize = 60;
const MATCH_BYTES_MAX: usize = 200;

pub struct Page {
    pattern: Pattern,
    target: Target,
    key_offset: usize,
    hits_max: usize,
    /// The keys that are left. The first step fixes the revision.
    rest: RangeQuery,
    is_at_end: bool,
    hits: Vec<SearchHit>,
    hits_bytes: usize,
    scanned: i64,
    read_bytes: usize,
    /// It is kept here because a step may outlast its call.
    _memory: Charge,
}

impl Page {
    /// Checks the request and compiles its pattern.
    pub fn new(request: &SearchRequest, memory: Charge) -> Result<Page, Failure> {
        let target = Target::try_from(request.target).map_err(|_| invalid("the target of the search is unknown"))?;
        let hits_max = match usize::try_from(request.limit).map_err(|_| invalid("limit must not be negative"))? {
            0 => HITS_DEFAULT,
            limit => limit.min(HITS_MAX),
        };
        let (key, range_end) = request.range();
        let rest = RangeQuery {
            key,
            range_end,
            revision: request.revision,
            limit: STEP_KEYS_MAX,
            uncounted: true,
            keys_only: if target == Target::Keys { KeysOnly::FromIndex } else { KeysOnly::No },
            ..RangeQuery::default()
        };
        Ok(Page {
            pattern: Pattern::new(request).map_err(invalid)?,
            target,
            key_offset: usize::try_from(request.key_offset).unwrap_or(usize::MAX),
            hits_max,
            rest,
            is_at_end: false,
            hits: Vec::new(),
            hits_bytes: 0,
            scanned: 0,
            read_bytes: 0,
            _memory: memory,
        })
    }

    /// Searches at least one key, if any is left. Returns the bytes that it has read.
    pub fn step(&mut self, keys: &Image, must_pause: impl Fn() -> bool) -> Result<usize, Failure> {
        let mut range = keys.range(&self.rest)?;
        self.rest.revision = range.read_revision();
        let (read_before, mut left) = (self.read_bytes, range.len());
        while let Some(pair) = range.next_kv()? {
            left -= 1;
            self.search(keys, &pair)?;
            if left == 0 || self.is_complete() || must_pause() {
                self.rest.key = [&pair.key[..], b"\0"].concat().into();
                break;
            }
        }
        self.is_at_end = left == 0 && !range.more();
        Ok(self.read_bytes - read_before)
    }

    pub fn is_complete(&self) -> bool {
        self.is_at_end
            || self.hits.len() >= self.hits_max
            || self.hits_bytes >= HITS_BYTES_MAX
            || self.read_bytes >= READ_BYTES_MAX
    }

    pub fn into_response(self, header: ResponseHeader) -> SearchResponse {
        SearchResponse {
            header: Some(header),
            hits: self.hits,
            next_key: if self.is_at_end { Bytes::new() } else { self.rest.key },
            revision: self.rest.revision,
            scanned: self.scanned,
        }
    }

    fn search(&mut self, keys: &Image, pair: &KeyValue) -> Result<(), Failure> {
        self.scanned += 1;
        self.read_bytes += pair.key.len() + pair.value.len();
        let name = pair.key.get(self.key_offset..).unwrap_or_default();
        let in_key = self.target != Target::Values && self.pattern.find(name).map_err(invalid)?.is_some();
        let in_value =
            if self.target == Target::Keys { None } else { self.pattern.find(&pair.value).map_err(invalid)? };
        if !in_key && in_value.is_none() {
            return Ok(());
        }
        let mut value_size = pair.value.len();
        if self.target == Target::Keys {
            value_size = keys.get_kv(&pair.key, self.rest.revision)?.map_or(0, |whole| whole.value.len());
            self.read_bytes += value_size;
        }
        let (excerpt, found) = in_value.map(|found| excerpt(&pair.value, found)).unwrap_or_default();
        // Copies, so that a hit does not keep its whole record in memory.
        let hit = SearchHit {
            key: Bytes::copy_from_slice(&pair.key),
            mod_revision: pair.mod_revision,
            value_size: value_size as i64,
            in_key,
            excerpt: Bytes::copy_from_slice(excerpt),
            match_start: found.start as i64,
            match_end: found.end as i64,
        };
        self.hits_bytes += hit.encoded_len();
        self.hits.push(hit);
        Ok(())
    }
}

/// The bytes around a match, and its place among them. No character of UTF-8 is cut.
fn excerpt(value: &[u8], found: Range<usize>) -> (&[u8], Range<usize>) {
    let next_boundary = |at: usize| {
        let at = at.min(value.len());
        at + value[at..].iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count()
    };
    let start = next_boundary(found.start.saturating_sub(CONTEXT_BYTES)).min(found.start);
    let end = next_boundary(found.end.min(found.start + MATCH_BYTES_MAX) + CONTEXT_BYTES);
    (&value[start..end], found.start - start..found.end.min(end) - start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_excerpt_is_short_and_has_whole_characters() {
        assert_eq!(excerpt(b"abc", 1..2), (&b"abc"[..], 1..2));
        let value = format!("{}-x-{}", "日".repeat(50), "本".repeat(50));
        let expected = format!("{}-x-{}", "日".repeat(19), "本".repeat(20));
        assert_eq!(excerpt(value.as_bytes(), 151..152), (expected.as_bytes(), 58..59));
        assert_eq!(excerpt(&[b'a'; 1000], 100..900), (&[b'a'; 320][..], 60..320));
        assert_eq!(excerpt(&[0x80; 2], 0..1), (&[0x80; 2][..], 0..1));
    }
}
