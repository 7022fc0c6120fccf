//! Prefixes of keys: their ranges, and their levels, which are to keys what directories are to files.

use crate::index::common_prefix_len;

const SEPARATOR: u8 = b'/';

/// A longer prefix is no level. This bounds the size of a list of levels.
pub const LEVEL_BYTES_MAX: usize = 1024;

/// Key and `range_end` of a request for all keys with this prefix.
pub fn range(prefix: &[u8]) -> (&[u8], Vec<u8>) {
    let end = match prefix.iter().rposition(|byte| *byte < 0xff) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat(),
        None => vec![0],
    };
    (if prefix.is_empty() { b"\0" } else { prefix }, end)
}

/// The longest prefix of all keys that a request with this key and `range_end` can select.
pub fn covering<'a>(key: &'a [u8], range_end: &[u8]) -> &'a [u8] {
    let common = common_prefix_len(key, range_end);
    let len = match (range_end, &key[common..], &range_end[common..]) {
        ([], ..) => return key,
        ([0], ..) => 0,
        (_, [first, ..], [end]) if first.checked_add(1) == Some(*end) => common + 1,
        _ => return &key[..common],
    };
    // The range reaches to the end of this prefix, and no byte follows 0xff.
    &key[..len + key[len..].iter().take_while(|byte| **byte == 0xff).count()]
}

/// The levels of a key below its first `from` bytes, the shortest first. Each reaches up to the next `/` that is not
/// its first new byte, so `/a/b/c` has the levels `/a/` and `/a/b/`.
pub fn levels(key: &[u8], from: usize) -> impl Iterator<Item = &[u8]> {
    let (key, mut len) = (&key[..key.len().min(LEVEL_BYTES_MAX)], from);
    std::iter::from_fn(move || {
        len += key.get(len + 1..)?.iter().position(|byte| *byte == SEPARATOR)? + 2;
        Some(&key[..len])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_ends_with_a_slash() {
        let of = |key: &'static str, from| -> Vec<_> {
            levels(key.as_bytes(), from).map(|level| std::str::from_utf8(level).unwrap()).collect()
        };
        assert_eq!(of("/a/b/c", 0), ["/a/", "/a/b/"]);
        assert_eq!(of("/a/b/c", 2), ["/a/b/"]);
        assert_eq!(of("ab//c/", 1), ["ab/", "ab//c/"]);
        assert!(of("abc", 0).is_empty() && of("/", 0).is_empty() && of("a/", 2).is_empty());
        assert_eq!(levels("a/".repeat(9000).as_bytes(), 0).last().unwrap().len(), LEVEL_BYTES_MAX);
    }

    #[test]
    fn the_range_of_a_prefix_is_covered_by_that_prefix() {
        for prefix in [&b""[..], b"a", b"a/b/", b"a\xff\xff", b"\xff", b"\xfe", b"a\0"] {
            let (key, range_end) = range(prefix);
            assert_eq!(covering(key, &range_end), prefix);
        }
        assert_eq!(covering(b"a/b", b""), b"a/b");
        assert_eq!(covering(b"a/b", b"a/m"), b"a/");
        assert_eq!(covering(b"a/b", b"a0"), b"a/");
        assert_eq!(covering(b"a/b", b"a0x"), b"a");
        assert_eq!(covering(b"a/b", b"\0"), b"");
    }
}
