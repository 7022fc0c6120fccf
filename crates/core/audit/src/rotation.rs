//! Which files were rotated from a log, by the member itself or by logrotate, and in which order.

use std::cmp::Reverse;
use std::collections::BTreeSet;

pub const COMPRESSED: &str = ".gz";
/// The format of the time in the name of a file that the member has rotated. Each zero stands for a digit.
const TIME_SHAPE: &str = "0000-00-00T00-00-00.000";
/// A longer number is a date.
const COUNT_DIGITS_MAX: usize = 5;

/// Within each kind, older files come first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    /// `audit-2026-01-02T15-04-05.123.log`
    Own(String),
    /// `audit.log-20260102`, `audit-2026-01-02.log`
    Date(String),
    /// `audit.log.1`, `audit.1.log`
    Count(Reverse<u32>),
}

/// The file that the writer of a log locks. It is not the log itself, because rotation renames that.
pub fn lock_of(log: &str) -> String {
    format!(".{log}.lock")
}

fn mark_of(log: &str, name: &str) -> Option<Mark> {
    let (stem, extension) = log.rfind('.').filter(|at| *at > 0).map_or((log, ""), |at| log.split_at(at));
    let name = name.strip_suffix(COMPRESSED).unwrap_or(name);
    let added = name.strip_prefix(log).or_else(|| name.strip_prefix(stem)?.strip_suffix(extension))?;
    let mark = added.strip_prefix(['.', '-', '_'])?;
    let shape = mark.replace(|next: char| next.is_ascii_digit(), "0");
    if shape == TIME_SHAPE {
        Some(Mark::Own(mark.to_owned()))
    } else if mark.len() <= COUNT_DIGITS_MAX {
        // `audit-2.log` is the log of another member.
        added.strip_prefix('.')?.parse().ok().map(|count| Mark::Count(Reverse(count)))
    } else {
        (shape.starts_with("0000") && shape.chars().all(|next| "0-_.".contains(next)))
            .then(|| Mark::Date(mark.to_owned()))
    }
}

/// The files among `names` that were rotated from the file `log`, oldest first. The modification time only orders files
/// that different programs have named.
pub fn rotated<T: Ord>(log: &str, names: impl IntoIterator<Item = String>, changed: impl Fn(&str) -> T) -> Vec<String> {
    let names: BTreeSet<String> = names.into_iter().collect();
    // A file with a lock of its own is the log of another member.
    let unlocked = names.iter().filter(|name| !names.contains(&lock_of(name)));
    let mut files: Vec<_> = unlocked.filter_map(|name| Some((mark_of(log, name)?, name.clone()))).collect();
    files.sort();
    // While a file is compressed, it exists twice.
    files.dedup_by(|(_, compressed), (_, plain)| compressed.strip_suffix(COMPRESSED) == Some(plain));
    let kind = |(mark, _): &(Mark, String)| std::mem::discriminant(mark);
    if files.first().map(kind) != files.last().map(kind) {
        files.sort_by_cached_key(|(_, name)| changed(name));
    }
    files.into_iter().map(|(_, name)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::rotated;

    #[test]
    fn each_way_of_naming_has_its_order() {
        let others = ["audit.log", "audit-2.log", "audit-notes.log", "audit.log.bak", "other.log.1", ".audit.log.lock"];
        for expected in [
            &["audit.log.10.gz", "audit.log.2.gz", "audit.log.1"][..],
            &["audit.2.log.gz", "audit.1.log"],
            &["audit.log-20251231.gz", "audit.log-20260101"],
            &["audit-2026-01-01.log", "audit-2026-01-02.log"],
            &["audit-2026-01-01T00-00-00.000.log.gz", "audit-2026-01-02T00-00-00.000.log"],
        ] {
            let names = expected.iter().rev().chain(&others).map(ToString::to_string);
            assert_eq!(rotated("audit.log", names, |_| 0), expected);
        }
        assert_eq!(rotated("a.log", ["a.1.log", ".a.1.log.lock"].map(String::from), |_| 0), [""; 0]);
        let mixed = ["a.log.2", "a-2026-01-01T00-00-00.000.log", "a.log.1"].map(String::from);
        assert_eq!(rotated("a.log", mixed.clone(), |name| mixed.iter().position(|each| each == name)), mixed);
    }
}
