//! Resolves addresses to functions, and lists the executable mappings of the process.

use std::ffi::c_void;
use std::fs;
use std::ops::Range;

/// A function at an address.
#[derive(Clone, Debug)]
pub struct Symbol {
    pub name: String,
    /// Empty if the build has no debug information. `line` is 0 then.
    pub file: String,
    pub line: i64,
}

/// An executable mapping of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    pub range: Range<usize>,
    pub offset: u64,
    pub path: String,
}

/// The functions at a return address, innermost first. There are several if calls were inlined, and none if the program
/// was stripped.
pub fn resolve(address: usize) -> Vec<Symbol> {
    let mut symbols = Vec::new();
    backtrace::resolve(address as *mut c_void, |symbol| {
        let Some(name) = symbol.name() else { return };
        symbols.push(Symbol {
            // The alternate format omits the hash.
            name: format!("{name:#}"),
            file: symbol.filename().map(|file| file.display().to_string()).unwrap_or_default(),
            line: symbol.lineno().map_or(0, i64::from),
        });
    });
    symbols
}

/// The name of the function at an address, followed by those inlined there.
pub fn symbol_name(address: usize) -> Option<String> {
    let symbols = resolve(address.saturating_add(1));
    (!symbols.is_empty())
        .then(|| symbols.iter().rev().map(|function| function.name.as_str()).collect::<Vec<_>>().join(" "))
}

/// Frees the debug information that look-ups have read, which takes many megabytes.
pub fn clear_cache() {
    backtrace::clear_symbol_cache();
}

pub fn executable_mappings() -> Vec<Mapping> {
    let maps = fs::read_to_string("/proc/self/maps").unwrap_or_default();
    maps.lines().filter_map(parse_mapping).collect()
}

/// Parses `55d0c0e00000-55d0c1200000 r-xp 00200000 fd:01 1234    /usr/bin/etcd`.
fn parse_mapping(line: &str) -> Option<Mapping> {
    let mut words = line.split_whitespace();
    let (start, end) = words.next()?.split_once('-')?;
    let is_code = words.next()?.contains('x');
    let offset = u64::from_str_radix(words.next()?, 16).ok()?;
    let path = words.nth(2)?.to_owned();
    let address = |text| usize::from_str_radix(text, 16).ok();
    is_code.then_some(Mapping { range: address(start)?..address(end)?, offset, path })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_mapping_and_symbol_of_a_function() {
        let here = finds_mapping_and_symbol_of_a_function as *const () as usize;
        let mappings = executable_mappings();
        let mapping = mappings.iter().find(|mapping| mapping.range.contains(&here)).expect("this test is mapped");
        assert!(mapping.path.contains("profile"), "{mapping:?}");
        assert_eq!(parse_mapping("7f00-7f10 rw-p 00000000 00:00 0   [stack]"), None);
        let symbols = resolve(here + 1);
        assert!(symbols[0].name.ends_with("finds_mapping_and_symbol_of_a_function"), "{symbols:?}");
        assert!(symbols[0].file.ends_with("symbols.rs"), "{symbols:?}");
        assert!(resolve(1).is_empty());
    }
}
