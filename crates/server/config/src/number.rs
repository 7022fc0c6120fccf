//! Parses numbers like Go's `strconv` with base 0, where a prefix determines the base.

pub use gotext::{NumberError, parse_bool, quote};

pub fn parse_uint(text: &str, max: u64) -> Result<u64, NumberError> {
    gotext::parse_uint(text, 0, max)
}

/// Like [`parse_uint`], with a sign.
pub fn parse_int(text: &str) -> Result<i64, NumberError> {
    gotext::parse_int(text, 0)
}
