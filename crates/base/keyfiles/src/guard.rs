//! Detects likely mistakes in an import. Both `etcdctl` and the console use it, but only `etcdctl` can override it.

use gotext::quote_bytes;

use crate::Gaps;

/// What an import has been asked to do, and what its keys have shown so far.
pub struct Guard<'a> {
    prefix: &'a [u8],
    prunes: bool,
    keys: u64,
    keys_seem_absolute: bool,
    has_profile: bool,
}

/// Something that is probably not meant.
#[derive(Debug, PartialEq, Eq)]
pub struct Concern {
    pub text: String,
    /// Whether it could lose or mix up keys or values, so that the import is refused.
    pub is_fatal: bool,
}

/// Only characters of ASCII count as separators. In other scripts, a word may also end in a mark or a symbol.
pub fn lacks_separator(prefix: &[u8]) -> bool {
    prefix.last().is_some_and(|last| last.is_ascii_alphanumeric() || !last.is_ascii())
}

impl<'a> Guard<'a> {
    /// If the user has said which prefix the keys of the file have, `may_be_whole` is false.
    pub fn new(prefix: &'a [u8], prunes: bool, may_be_whole: bool) -> Guard<'a> {
        Guard {
            prefix,
            prunes,
            keys: 0,
            keys_seem_absolute: may_be_whole && prefix.ends_with(b"/"),
            has_profile: false,
        }
    }

    /// Detects a missing slash, or a shell variable that is not set. Both are fatal.
    pub fn prefix_concern(&self) -> Option<String> {
        let shown = quote_bytes(self.prefix);
        let owners = match self.prefix {
            prefix if lacks_separator(prefix) => {
                let better = quote_bytes(&[self.prefix, b"/"].concat());
                return Some(format!("the keys would follow {shown} without a separator, unlike with {better}"));
            }
            _ if !self.prunes => return None,
            [] => return Some("--prune with an empty prefix may delete any key of the cluster".into()),
            b"/" => "Kubernetes and of Quorate",
            prefix if prefix.starts_with(b"/quorate/") => "Quorate",
            prefix if prefix.starts_with(b"/registry/") => "Kubernetes",
            _ => return None,
        };
        Some(format!("--prune under {shown} may delete the keys of {owners}"))
    }

    /// Records a key, which is passed without the prefix.
    pub fn note(&mut self, key: &[u8]) {
        self.keys += 1;
        self.keys_seem_absolute &= key.starts_with(self.prefix) || key.starts_with(b"/");
        if key.starts_with(b"spring") {
            let name = String::from_utf8_lossy(key).replace('/', ".");
            self.has_profile |= name == "spring.profiles" || name.starts_with("spring.config.activate.on-");
        }
    }

    /// Returns a concern about the content. Call it after all keys have been recorded.
    pub fn content_concern(&self, gaps: &Gaps) -> Option<Concern> {
        let (text, is_fatal) = if let Some(place) = &gaps.conflict {
            return Some(Concern { text: format!("{place} has a conflict mark of a merge"), is_fatal: true });
        } else if gaps.lacks_values {
            return Some(Concern { text: "all values are empty, as after get --keys-only".into(), is_fatal: true });
        } else if self.has_profile && gaps.documents > 1 {
            let text = "its documents are for different profiles of Spring, and would be mixed; split the file".into();
            return Some(Concern { text, is_fatal: true });
        } else if gaps.lacks_keys {
            ("it lists fewer keys than its \"count\", as after get --count-only or a filter", self.keys == 0)
        } else if self.keys == 0 {
            ("it has no keys", false)
        } else if self.keys_seem_absolute {
            (
                "all its keys begin with the prefix or with /, and would get the prefix before that (see --from-prefix)",
                false,
            )
        } else {
            let text = format!("{} of its keys had a lease, and the import gives them none", gaps.leased_keys);
            return (gaps.leased_keys > 0).then_some(Concern { text, is_fatal: false });
        };
        let risk = if self.prunes { ", so --prune may delete keys by mistake" } else { "" };
        Some(Concern { text: format!("{text}{risk}"), is_fatal: is_fatal || self.prunes })
    }
}
