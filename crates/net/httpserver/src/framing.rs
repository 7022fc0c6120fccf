//! What gRPC adds to HTTP/2: the prefix of each message, and the header with the timeout of a call.

use bytes::Bytes;
use gotext::quote;
use http::HeaderName;
use std::time::Duration;

/// The length of a [`Prefix`].
pub const PREFIX_BYTES: usize = 5;
pub static GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
/// The gRPC specification allows at most eight digits in a timeout.
const DIGITS_MAX: usize = 8;

/// What precedes each message.
#[derive(Clone, Copy)]
pub struct Prefix {
    /// 1 if the message is compressed, and 0 if it is not. A sender may have written any other value.
    pub flag: u8,
    pub length: usize,
}

impl Prefix {
    /// The prefix of an uncompressed message.
    pub fn plain(length: usize) -> Prefix {
        Prefix { flag: 0, length }
    }

    /// Reads the prefix at the start of `data`. Returns `None` if it is incomplete.
    pub fn parse(data: &[u8]) -> Option<Prefix> {
        let [flag, length @ ..] = *data.first_chunk::<PREFIX_BYTES>()?;
        Some(Prefix { flag, length: u32::from_be_bytes(length) as usize })
    }

    /// Messages that are longer than a `u32` can express are refused before this.
    pub fn to_bytes(self) -> [u8; PREFIX_BYTES] {
        let [a, b, c, d] = u32::try_from(self.length).unwrap_or(u32::MAX).to_be_bytes();
        [self.flag, a, b, c, d]
    }

    /// Reports whether the message is uncompressed and not too long.
    pub fn is_plain(self, bytes_max: usize) -> bool {
        self.flag == 0 && self.length <= bytes_max
    }

    /// Fails with the text of grpc-go if a received message is too long.
    pub fn check_length(self, bytes_max: usize) -> Result<(), String> {
        if self.length > bytes_max {
            return Err(format!("grpc: received message larger than max ({} vs. {bytes_max})", self.length));
        }
        Ok(())
    }

    /// The offset at which the message ends.
    pub fn end(self) -> usize {
        PREFIX_BYTES + self.length
    }

    /// The message that follows this prefix in `data`, if it is complete.
    pub fn message(self, data: &Bytes) -> Option<Bytes> {
        (data.len() >= self.end()).then(|| data.slice(PREFIX_BYTES..self.end()))
    }
}

/// Copies an uncompressed message behind its prefix.
pub fn length_prefixed(message: &[u8]) -> Bytes {
    [&Prefix::plain(message.len()).to_bytes(), message].concat().into()
}

/// Parses digits and a unit. The error texts are those of grpc-go.
pub fn parse_timeout(text: &str) -> Result<Duration, String> {
    let unit = text.chars().next_back().filter(|_| text.len() > 1);
    let Some(unit) = unit else { return Err(format!("transport: timeout string is too short: {}", quote(text))) };
    let digits = &text[..text.len() - unit.len_utf8()];
    if digits.len() > DIGITS_MAX {
        return Err(format!("transport: timeout string is too long: {}", quote(text)));
    }
    let unit = match unit {
        'H' => Duration::from_hours(1),
        'M' => Duration::from_mins(1),
        'S' => Duration::from_secs(1),
        'm' => Duration::from_millis(1),
        'u' => Duration::from_micros(1),
        'n' => Duration::from_nanos(1),
        _ => return Err(format!("transport: timeout unit is not recognized: {}", quote(text))),
    };
    let count = Some(digits).filter(|digits| digits.bytes().all(|digit| digit.is_ascii_digit()));
    let count = count.and_then(|digits| digits.parse::<u32>().ok());
    Ok(unit * count.ok_or_else(|| format!("strconv.ParseUint: parsing {}: invalid syntax", quote(digits)))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_delimits_its_message() {
        let bytes = length_prefixed(b"abc");
        assert_eq!(&bytes[..], b"\0\0\0\0\x03abc");
        let prefix = Prefix::parse(&bytes).expect("a complete prefix");
        assert_eq!(prefix.message(&bytes).expect("a complete message"), "abc");
        assert_eq!(prefix.message(&bytes.slice(..7)), None);
        assert!(Prefix::parse(&bytes[..4]).is_none());
    }

    #[test]
    fn timeouts_parse_as_in_grpc_go() {
        for (text, nanos) in [
            ("1H", 3_600_000_000_000),
            ("2M", 120_000_000_000),
            ("99999999S", 99_999_999_000_000_000),
            ("250m", 250_000_000),
            ("7u", 7000),
            ("0n", 0),
        ] {
            assert_eq!(parse_timeout(text).map(|timeout| timeout.as_nanos()), Ok(nanos), "{text}");
        }
        for (text, why) in [
            ("", "transport: timeout string is too short: \"\""),
            ("5", "transport: timeout string is too short: \"5\""),
            ("123456789S", "transport: timeout string is too long: \"123456789S\""),
            ("5s", "transport: timeout unit is not recognized: \"5s\""),
            ("-5S", "strconv.ParseUint: parsing \"-5\": invalid syntax"),
        ] {
            assert_eq!(parse_timeout(text), Err(why.to_owned()), "{text}");
        }
    }
}
