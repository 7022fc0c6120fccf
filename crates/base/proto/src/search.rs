//! The range of a search, which members, proxies and the audit log must read alike.

use crate::quoratepb::SearchRequest;
use bytes::Bytes;

impl SearchRequest {
    /// Key and range end, by the rules of a `RangeRequest`. An empty key is the first one, and without an end means all.
    pub fn range(&self) -> (Bytes, Bytes) {
        const ZERO: Bytes = Bytes::from_static(b"\0");
        match (self.key.is_empty(), self.range_end.is_empty()) {
            (true, true) => (ZERO, ZERO),
            (true, false) => (ZERO, self.range_end.clone()),
            (false, _) => (self.key.clone(), self.range_end.clone()),
        }
    }
}
