//! Maps keys of the source to keys of the destination.

use autopilot::stored::is_setting;
use bytes::Bytes;
use ctl_common::key_range::{ZERO_KEY, prefix_range};

/// Replaces a prefix, which preserves the order of the keys.
#[derive(Clone, Debug)]
pub struct Mapping {
    pub from: Bytes,
    to: Bytes,
}

impl Mapping {
    pub fn new(from: &str, to: &str) -> Mapping {
        Mapping { from: from.to_owned().into(), to: to.to_owned().into() }
    }

    /// The start of the source range.
    pub fn first(&self) -> Bytes {
        prefix_range(self.from.clone()).0
    }

    /// The source range, starting at `from` if it is set.
    pub fn source_range(&self, from: Option<&Bytes>) -> (Bytes, Bytes) {
        let (first, end) = prefix_range(self.from.clone());
        (from.cloned().unwrap_or(first), end)
    }

    /// The destination key of a source key.
    pub fn key(&self, key: &[u8]) -> Bytes {
        let rest = key.strip_prefix(&self.from[..]).unwrap_or(key);
        [&self.to[..], rest].concat().into()
    }

    /// Like [`Mapping::key`]; `None` if that is a setting of the destination cluster, which a mirror must not change.
    pub fn copied_key(&self, key: &[u8]) -> Option<Bytes> {
        Some(self.key(key)).filter(|key| !is_setting(key))
    }

    /// The destination range of the source keys from `from` up to, but not including, `to`, or up to the end.
    pub fn destination_range(&self, from: &[u8], to: Option<&[u8]>) -> (Bytes, Bytes) {
        let first = match self.key(from) {
            // An empty key is invalid. This is the smallest valid one.
            key if key.is_empty() => ZERO_KEY,
            key => key,
        };
        (first, to.map_or_else(|| prefix_range(self.to.clone()).1, |to| self.key(to)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefixes_are_replaced() {
        let mapping = Mapping::new("app/", "copy/");
        assert_eq!(mapping.key(b"app/x/app/"), "copy/x/app/");
        assert_eq!(mapping.source_range(None), ("app/".into(), "app0".into()));
        assert_eq!(mapping.source_range(Some(&"app/k".into())), ("app/k".into(), "app0".into()));
        assert_eq!(mapping.destination_range(b"app/", Some(b"app/k")), ("copy/".into(), "copy/k".into()));
        assert_eq!(mapping.destination_range(b"app/k", None), ("copy/k".into(), "copy0".into()));
        let bare = Mapping::new("app/", "");
        assert_eq!(bare.key(b"app/x"), "x");
        assert_eq!(bare.destination_range(b"app/", None), (ZERO_KEY, ZERO_KEY));
        let all = Mapping::new("", "");
        assert_eq!((all.first(), all.key(b"k")), (ZERO_KEY, "k".into()));
        assert_eq!(all.destination_range(b"\0", None), (ZERO_KEY, ZERO_KEY));
        let below = Mapping::new("", "copy/");
        assert_eq!(below.key(b"k"), "copy/k");
    }
}
