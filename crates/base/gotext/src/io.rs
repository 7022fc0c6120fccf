//! Operating-system errors.

use std::io;

/// Formats an operating-system error like Go: `no such file or directory`.
pub fn io_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or(&text);
    let mut chars = text.chars();
    match chars.next() {
        Some(first) => first.to_lowercase().chain(chars).collect(),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_in_lower_case_without_their_number() {
        assert_eq!(io_error_text(&io::Error::from_raw_os_error(2)), "no such file or directory");
        assert_eq!(io_error_text(&io::Error::other("")), "");
    }
}
