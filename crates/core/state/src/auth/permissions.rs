//! The key ranges that a user may read and write: the merged ranges of all its roles.

use bytes::Bytes;
use proto::authpb::{self, permission::Type};

/// The kind of access to keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    Write,
}

/// Whether a permission can have this range: a key with no end, a greater end, or an open end (`\0`).
pub fn is_valid_range(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (range_end.is_empty() || range_end == b"\0" || key < range_end)
}

/// Sorted half-open ranges that neither overlap nor touch. `None` = no upper bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Ranges(Vec<(Bytes, Option<Bytes>)>);

impl Ranges {
    fn merge(mut ranges: Vec<(Bytes, Option<Bytes>)>) -> Ranges {
        ranges.sort_by(|a, b| a.0.cmp(&b.0));
        let mut merged: Vec<(Bytes, Option<Bytes>)> = Vec::with_capacity(ranges.len());
        for (start, end) in ranges {
            match merged.last_mut() {
                Some((_, None)) => break,
                Some((_, Some(last_end))) if start <= *last_end => match end {
                    None => merged.last_mut().expect("the match arm requires a last range").1 = None,
                    Some(end) if end > *last_end => *last_end = end,
                    Some(_) => {}
                },
                _ => merged.push((start, end)),
            }
        }
        Ranges(merged)
    }

    /// Whether `[start, end)` lies inside one range; `None` = no upper bound.
    fn contain(&self, start: &[u8], end: Option<&[u8]>) -> bool {
        let after = self.0.partition_point(|(s, _)| s.as_ref() <= start);
        let Some((_, own_end)) = after.checked_sub(1).map(|i| &self.0[i]) else {
            return false;
        };
        match (own_end, end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(own), Some(end)) => start < own.as_ref() && end <= own.as_ref(),
        }
    }
}

/// The merged permissions of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permissions {
    read: Ranges,
    write: Ranges,
}

impl Permissions {
    /// Merges the permissions of a user's roles.
    pub fn merge<'a>(granted: impl IntoIterator<Item = &'a authpb::Permission>) -> Permissions {
        let (mut read, mut write) = (Vec::new(), Vec::new());
        for permission in granted {
            let range = range_of(permission);
            match Type::try_from(permission.perm_type) {
                Ok(Type::Read) => read.push(range),
                Ok(Type::Write) => write.push(range),
                Ok(Type::Readwrite) => {
                    read.push(range.clone());
                    write.push(range);
                }
                Err(_) => {}
            }
        }
        Permissions { read: Ranges::merge(read), write: Ranges::merge(write) }
    }

    /// Whether a request's range is allowed: an empty `range_end` is one key, `\0` means no upper bound. A range that
    /// ends at or before its start selects no keys; as in etcd, it is allowed if its start is
    /// (docs/compatibility/log-entries.md).
    pub fn allow(&self, access: Access, key: &[u8], range_end: &[u8]) -> bool {
        let ranges = match access {
            Access::Read => &self.read,
            Access::Write => &self.write,
        };
        match range_end {
            b"\0" => ranges.contain(key, None),
            end if key < end => ranges.contain(key, Some(end)),
            _ => ranges.contain(key, Some(&successor(key))),
        }
    }
}

fn range_of(permission: &authpb::Permission) -> (Bytes, Option<Bytes>) {
    let key = permission.key.clone();
    let end = match permission.range_end.as_ref() {
        b"" => Some(successor(&key).into()),
        b"\0" => None,
        _ => Some(permission.range_end.clone()),
    };
    (key, end)
}

/// The smallest greater key.
fn successor(key: &[u8]) -> Vec<u8> {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(kind: Type, key: &'static str, end: &'static str) -> authpb::Permission {
        authpb::Permission { perm_type: kind as i32, key: key.into(), range_end: end.into() }
    }

    #[test]
    fn a_range_may_span_several_grants() {
        let p = Permissions::merge(&[
            grant(Type::Read, "c", "e"),
            grant(Type::Readwrite, "a", "c"),
            grant(Type::Read, "x", ""),
        ]);
        assert!(p.allow(Access::Read, b"a", b"e"));
        assert!(!p.allow(Access::Write, b"a", b"e"));
        assert!(p.allow(Access::Write, b"bzz", b""));
        assert!(!p.allow(Access::Read, b"a", b"f"));
        assert!(p.allow(Access::Read, b"x", b""));
        assert!(!p.allow(Access::Read, b"x", b"y"));
        assert!(!p.allow(Access::Read, b"x", b"\0"), "a grant of one key does not allow an open range");
        assert!(!p.allow(Access::Read, b"e", b""));
        assert!(
            p.allow(Access::Read, b"d", b"b") && p.allow(Access::Read, b"d", b"d"),
            "an empty range is allowed if its start is"
        );
        assert!(!p.allow(Access::Read, b"e", b"b"));
    }

    #[test]
    fn open_ends() {
        let p = Permissions::merge(&[
            grant(Type::Write, "m", "\0"),
            grant(Type::Write, "a", "n"),
            grant(Type::Write, "z", "zz"),
        ]);
        assert!(p.allow(Access::Write, b"b", b"\0"));
        assert!(p.allow(Access::Write, b"zzz", b""));
        assert!(!p.allow(Access::Write, b"A", b"\0"));
        assert!(is_valid_range(b"a", b"\0") && is_valid_range(b"a", b"") && is_valid_range(b"a", b"b"));
        assert!(!is_valid_range(b"", b"") && !is_valid_range(b"b", b"b") && !is_valid_range(b"b", b"a"));
    }
}
