//! The values of environment variables.

/// Removes quotes around the value of an environment variable, and carriage returns at its end. Programs that read
/// files of variables without a shell, such as container runtimes, leave them there.
pub fn trim_env_value(value: &str) -> &str {
    let value = value.trim_end_matches('\r');
    let inside = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote));
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_carriage_returns_around_values_are_removed() {
        for (value, trimmed) in [
            ("m1", "m1"),
            ("\"m1\"", "m1"),
            ("'m1'\r", "m1"),
            ("m1\r", "m1"),
            ("\"", "\""),
            ("\"a", "\"a"),
            ("\"a\",\"b\"", "\"a\",\"b\""),
            ("{\"a\":1}", "{\"a\":1}"),
            ("\"\"", ""),
        ] {
            assert_eq!(trim_env_value(value), trimmed, "{value}");
        }
    }
}
