//! The parameters of a range.

use bytes::Bytes;
use proto::etcdserverpb as pb;

use crate::index::{KeyMeta, KeyRange, NO_WRITES, Usage};
use crate::view::image::Image;
use crate::view::sort_by_value::SORTED_RECORD_OVERHEAD_BYTES;

/// The order of the result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// Also if the request names no order. etcd then sorts only the first limit + 1 keys by name.
    #[default]
    Ascend,
    Descend,
}

/// What the result is sorted by. Equal items stay in key order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    #[default]
    Key,
    Version,
    Create,
    Mod,
    Value,
}

/// Whether to omit values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeysOnly {
    #[default]
    No,
    /// Answers from the index alone; `lease` is 0 too (3.7).
    FromIndex,
    /// Answers from the records, which contain `lease` (up to 3.6).
    FromRecords,
}

/// A validated Range request. Filters are inclusive bounds; 0 = off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeQuery {
    pub key: Bytes,
    /// Empty = one key; a single zero byte = no upper bound; otherwise exclusive.
    pub range_end: Bytes,
    /// 0 or less = none.
    pub limit: i64,
    /// 0 or less = the current one.
    pub revision: i64,
    pub sort_order: SortOrder,
    pub sort_target: SortTarget,
    pub keys_only: KeysOnly,
    pub count_only: bool,
    /// The count is not needed. For the later chunks of a stream.
    pub uncounted: bool,
    /// Memory that is reserved for a sort by value, until the range is dropped. With [`Image::sort_memory_bytes`], each value is
    /// read once.
    pub sort_memory_bytes: usize,
    pub min_mod_revision: i64,
    pub max_mod_revision: i64,
    pub min_create_revision: i64,
    pub max_create_revision: i64,
}

impl From<&pb::RangeRequest> for RangeQuery {
    /// By the rules of 3.7. Unknown sort options count as none; the gRPC service refuses them before.
    fn from(request: &pb::RangeRequest) -> RangeQuery {
        use pb::range_request::{SortOrder as PbOrder, SortTarget as PbTarget};
        RangeQuery {
            key: request.key.clone(),
            range_end: request.range_end.clone(),
            limit: request.limit,
            revision: request.revision,
            sort_order: match request.sort_order() {
                PbOrder::None | PbOrder::Ascend => SortOrder::Ascend,
                PbOrder::Descend => SortOrder::Descend,
            },
            sort_target: match request.sort_target() {
                PbTarget::Key => SortTarget::Key,
                PbTarget::Version => SortTarget::Version,
                PbTarget::Create => SortTarget::Create,
                PbTarget::Mod => SortTarget::Mod,
                PbTarget::Value => SortTarget::Value,
            },
            keys_only: if request.keys_only { KeysOnly::FromIndex } else { KeysOnly::No },
            count_only: request.count_only,
            uncounted: false,
            sort_memory_bytes: 0,
            min_mod_revision: request.min_mod_revision,
            max_mod_revision: request.max_mod_revision,
            min_create_revision: request.min_create_revision,
            max_create_revision: request.max_create_revision,
        }
    }
}

impl Image {
    /// The memory in which a sort by value can hold all present keys of this range.
    pub fn sort_memory_bytes(&self, query: &RangeQuery) -> usize {
        let mut all = Usage::default();
        self.index.usage_in_parts(query.key_range(), NO_WRITES, |_| true, |_, part| all += part);
        all.bytes as usize + all.keys as usize * SORTED_RECORD_OVERHEAD_BYTES
    }
}

impl RangeQuery {
    /// Whether it visits all keys of its range, whatever its limit is.
    pub fn visits_all_keys(&self) -> bool {
        !self.count_only && (self.sort_target != SortTarget::Key || !self.filter().is_off())
    }

    pub(crate) fn key_range(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.range_end)
    }

    pub(crate) fn filter(&self) -> Filter {
        Filter {
            min_mod: self.min_mod_revision,
            max_mod: self.max_mod_revision,
            min_create: self.min_create_revision,
            max_create: self.max_create_revision,
        }
    }
}

/// The revision bounds of a query, 0 = off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Filter {
    min_mod: i64,
    max_mod: i64,
    min_create: i64,
    max_create: i64,
}

impl Filter {
    pub fn is_off(&self) -> bool {
        *self == Filter::default()
    }

    pub fn passes(&self, meta: &KeyMeta) -> bool {
        let at_least = |bound: i64, value: i64| bound == 0 || value >= bound;
        let at_most = |bound: i64, value: i64| bound == 0 || value <= bound;
        at_least(self.min_mod, meta.mod_revision())
            && at_most(self.max_mod, meta.mod_revision())
            && at_least(self.min_create, meta.create_revision)
            && at_most(self.max_create, meta.create_revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;

    #[test]
    fn a_query_has_all_fields_of_its_request() {
        let request = pb::RangeRequest {
            key: "a".into(),
            range_end: "b".into(),
            limit: 1,
            revision: 2,
            sort_order: pb::range_request::SortOrder::Descend as i32,
            sort_target: pb::range_request::SortTarget::Mod as i32,
            keys_only: true,
            min_mod_revision: 3,
            max_mod_revision: 4,
            min_create_revision: 5,
            max_create_revision: 6,
            ..Default::default()
        };
        let query = RangeQuery::from(&request);
        assert_eq!((query.key_range(), query.limit, query.revision), (KeyRange::new(b"a", b"b"), 1, 2));
        assert_eq!((query.sort_order, query.sort_target), (SortOrder::Descend, SortTarget::Mod));
        assert_eq!(query.keys_only, KeysOnly::FromIndex);
        assert_eq!(query.filter(), Filter { min_mod: 3, max_mod: 4, min_create: 5, max_create: 6 });
    }

    #[test]
    fn a_sort_or_a_filter_visits_all_keys_unless_only_the_count_is_wanted() {
        for (query, visits_all) in [
            (RangeQuery { sort_order: SortOrder::Descend, ..all_keys() }, false),
            (RangeQuery { sort_target: SortTarget::Version, ..all_keys() }, true),
            (RangeQuery { max_create_revision: 5, ..all_keys() }, true),
        ] {
            assert_eq!(query.visits_all_keys(), visits_all, "{query:?}");
            assert!(!RangeQuery { count_only: true, ..query }.visits_all_keys());
        }
    }

    #[test]
    fn the_memory_for_a_sort_covers_the_present_keys_of_its_range() {
        let mut store = new_store();
        (0..2).for_each(|_| put_together(&mut store, 0..10, 100));
        delete(&mut store, &key(4), b"");
        let query = RangeQuery { key: key(2).into(), range_end: key(6).into(), ..RangeQuery::default() };
        assert_eq!(store.image().sort_memory_bytes(&query), 3 * (5 + 100 + SORTED_RECORD_OVERHEAD_BYTES));
    }
}
