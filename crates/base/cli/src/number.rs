//! Parses numbers and booleans with the complete error messages of Go's `strconv`.

use gotext::NumberError;

/// Parses an unsigned number; see [`gotext::parse_uint`] for the bases.
pub fn parse_uint(text: &str, base: u32) -> Result<u64, String> {
    gotext::parse_uint(text, base, u64::MAX).map_err(|why| why.strconv_text("ParseUint", text))
}

/// Parses a signed number; see [`gotext::parse_uint`] for the bases.
pub fn parse_int(text: &str, base: u32) -> Result<i64, String> {
    gotext::parse_int(text, base).map_err(|why| why.strconv_text("ParseInt", text))
}

/// Parses a boolean; see [`gotext::parse_bool`].
pub fn parse_bool(text: &str) -> Result<bool, String> {
    gotext::parse_bool(text).ok_or_else(|| NumberError::Syntax.strconv_text("ParseBool", text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_text_of_go() {
        assert_eq!(parse_int("x", 0).unwrap_err(), "strconv.ParseInt: parsing \"x\": invalid syntax");
        assert_eq!(
            parse_int("9223372036854775808", 10).unwrap_err(),
            "strconv.ParseInt: parsing \"9223372036854775808\": value out of range"
        );
        assert_eq!(parse_uint("-1", 10).unwrap_err(), "strconv.ParseUint: parsing \"-1\": invalid syntax");
        assert_eq!(parse_bool("maybe").unwrap_err(), "strconv.ParseBool: parsing \"maybe\": invalid syntax");
    }
}
