//! Resolves addresses to functions.

use std::ffi::c_void;

/// A function at an address.
#[derive(Clone, Debug)]
pub struct Symbol {
    pub name: String,
    /// Empty if the build has no debug information. `line` is 0 then.
    pub file: String,
    pub line: i64,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_symbol_of_a_function() {
        let here = finds_the_symbol_of_a_function as *const () as usize;
        let symbols = resolve(here + 1);
        assert!(symbols[0].name.ends_with("finds_the_symbol_of_a_function"), "{symbols:?}");
        assert!(symbols[0].file.ends_with("symbols.rs"), "{symbols:?}");
        assert!(resolve(1).is_empty());
    }
}
