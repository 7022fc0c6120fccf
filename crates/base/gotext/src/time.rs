//! Times as nanoseconds since 1970 and in the format of RFC 3339, as in etcd's JSON.

use jiff::civil::{self, DateTime};
use jiff::{SignedDuration, Timestamp};

/// Nanoseconds since 1970, UTC.
pub type UnixNanos = i64;

/// Go's zero time, which means that there is no time.
pub const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);
/// [`ZERO_TIME`] as a time.
const ZERO: Timestamp = Timestamp::constant(-62_135_596_800, 0);

/// Formats a time as RFC 3339 in UTC, without trailing zeros in the fraction.
pub fn format_time(nanos: UnixNanos) -> String {
    (Timestamp::UNIX_EPOCH + SignedDuration::from_nanos(nanos)).to_string()
}

/// Formats seconds since 1970 as RFC 3339 in UTC. Times beyond the year 9999 become its last second.
pub fn format_unix_seconds(secs: i64) -> String {
    format_date_time(secs) + "Z"
}

/// Like [`format_unix_seconds`], without the time zone: `2006-01-02T15:04:05`.
pub fn format_date_time(secs: i64) -> String {
    // Certificates without an end have the last second of the year 9999, which a `Timestamp` can't hold.
    format!("{:.0}", EPOCH.saturating_add(SignedDuration::from_secs(secs)))
}

/// Parses RFC 3339 with any offset. Returns `None` for [`ZERO_TIME`]; times out of range become the nearest one in
/// range.
pub fn parse_time(text: &str) -> Result<Option<UnixNanos>, ParseTimeError> {
    let time: Timestamp = text.parse().map_err(|_| ParseTimeError)?;
    let nanos = time.as_nanosecond().clamp(UnixNanos::MIN.into(), UnixNanos::MAX.into()) as UnixNanos;
    Ok((time != ZERO).then_some(nanos))
}

/// The text is not a time in the format of RFC 3339.
#[derive(Debug, PartialEq, Eq)]
pub struct ParseTimeError;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_times() {
        for (nanos, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (1_500_000_000, "1970-01-01T00:00:01.5Z"),
            (-1, "1969-12-31T23:59:59.999999999Z"),
            (951_782_400_000_000_000, "2000-02-29T00:00:00Z"),
            (1_795_268_970_277_885_458, "2026-11-21T13:49:30.277885458Z"),
            (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
            (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
        ] {
            assert_eq!(format_time(nanos), text);
            assert_eq!(parse_time(text), Ok(Some(nanos)));
        }
    }

    #[test]
    fn seconds_beyond_the_range_of_nanoseconds() {
        for (seconds, shown) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_795_267_091, "2026-11-21T13:18:11Z"),
            (1_795_286_605, "2026-11-21T18:43:25Z"),
            (4_102_444_799, "2099-12-31T23:59:59Z"),
            (4_107_542_399, "2100-02-28T23:59:59Z"),
            (-1, "1969-12-31T23:59:59Z"),
            (253_402_300_799, "9999-12-31T23:59:59Z"),
            (-62_135_596_800, ZERO_TIME),
            (i64::MAX, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(format_unix_seconds(seconds), shown);
        }
    }

    #[test]
    fn formatting_and_parsing_are_inverse() {
        for day in (-106_000..106_000).step_by(13) {
            let nanos = day * 86_400 * 1_000_000_000;
            assert_eq!(parse_time(&format_time(nanos)), Ok(Some(nanos)));
        }
    }

    #[test]
    fn a_day_beyond_the_end_of_its_month_is_refused() {
        assert_eq!(parse_time("2026-02-31T00:00:00Z"), Err(ParseTimeError));
    }

    #[test]
    fn offsets_the_zero_time_and_invalid_texts() {
        assert_eq!(parse_time(ZERO_TIME), Ok(None));
        assert_eq!(parse_time("2026-11-21T15:49:30.25+02:00"), parse_time("2026-11-21T13:49:30.250Z"));
        assert_eq!(parse_time("2026-11-21T11:49:30-02:30"), parse_time("2026-11-21T14:19:30Z"));
        assert_eq!(parse_time("9999-01-01T00:00:00Z"), Ok(Some(i64::MAX)));
        for bad in
            ["", "2026", "2026-13-01T00:00:00Z", "2026-11-21T13:49:30", "2026-11-21T13:49:30.Z", "2026-1a-21T13:49:30Z"]
        {
            assert_eq!(parse_time(bad), Err(ParseTimeError), "{bad}");
        }
    }
}
