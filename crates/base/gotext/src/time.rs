//! Times as nanoseconds since 1970 and in the format of RFC 3339, as in etcd's JSON.
//!
//! `jiff` does the calendar. Its own parser and printer accept other texts and fewer years than these functions.

use jiff::SignedDuration;
use jiff::civil::{self, Date, DateTime};

/// Nanoseconds since 1970, UTC.
pub type UnixNanos = i64;

/// Go's zero time, which means that there is no time.
pub const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

const NANOS: i128 = 1_000_000_000;
const DAY_SECS: i64 = 86_400;
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// The calendar repeats after this many years.
const CYCLE_YEARS: i64 = 400;
const CYCLE_SECS: i64 = 146_097 * DAY_SECS;

/// Formats a time as RFC 3339 in UTC, without trailing zeros in the fraction.
pub fn format_time(nanos: UnixNanos) -> String {
    let mut out = format_date_time(nanos.div_euclid(NANOS as i64));
    let fraction = nanos.rem_euclid(NANOS as i64);
    if fraction != 0 {
        let digits = format!("{fraction:09}");
        out.push('.');
        out.push_str(digits.trim_end_matches('0'));
    }
    out.push('Z');
    out
}

/// Formats seconds since 1970 as RFC 3339 in UTC. Their range is larger than that of [`UnixNanos`].
pub fn format_unix_seconds(secs: i64) -> String {
    format_date_time(secs) + "Z"
}

/// Like [`format_unix_seconds`], without the time zone: `2006-01-02T15:04:05`.
pub fn format_date_time(secs: i64) -> String {
    // The years of `jiff` end at 9999, so whole cycles are counted apart.
    let time = EPOCH + SignedDuration::from_secs(secs.rem_euclid(CYCLE_SECS));
    let year = i64::from(time.year()) + secs.div_euclid(CYCLE_SECS) * CYCLE_YEARS;
    let (month, day) = (time.month(), time.day());
    format!("{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}", time.hour(), time.minute(), time.second())
}

/// Parses RFC 3339 with any offset. Returns `None` for [`ZERO_TIME`]; times out of range become the nearest one in
/// range.
pub fn parse_time(text: &str) -> Result<Option<UnixNanos>, ParseTimeError> {
    let bytes = text.as_bytes();
    let shape = |at: usize, c: u8| bytes.get(at) == Some(&c);
    if !(shape(4, b'-') && shape(7, b'-') && shape(10, b'T') && shape(13, b':') && shape(16, b':')) {
        return Err(ParseTimeError);
    }
    let part = |from: usize, to: usize| number(bytes.get(from..to).ok_or(ParseTimeError)?);
    let (year, month, day) = (part(0, 4)?, part(5, 7)?, part(8, 10)?);
    let (hour, minute, second) = (part(11, 13)?, part(14, 16)?, part(17, 19)?);
    if !(1..=31).contains(&day) || hour > 23 || minute > 59 || second > 59 {
        return Err(ParseTimeError);
    }
    let rest = bytes.get(19..).ok_or(ParseTimeError)?;
    let (fraction, rest) = fraction(rest)?;
    // A day beyond the end of its month counts into the next month.
    let within_month = (day - 1) * DAY_SECS + hour * 3600 + minute * 60 + second;
    let secs = month_start_secs(year, month)? + within_month - offset(rest)?;
    let nanos = i128::from(secs) * NANOS + i128::from(fraction);
    if nanos == i128::from(month_start_secs(1, 1)?) * NANOS {
        return Ok(None);
    }
    Ok(Some(nanos.clamp(i128::from(i64::MIN), i128::from(i64::MAX)) as i64))
}

/// The text is not a time in the format of RFC 3339.
#[derive(Debug, PartialEq, Eq)]
pub struct ParseTimeError;

fn number(digits: &[u8]) -> Result<i64, ParseTimeError> {
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Err(ParseTimeError);
    }
    Ok(digits.iter().fold(0, |n, d| n * 10 + i64::from(d - b'0')))
}

fn fraction(rest: &[u8]) -> Result<(i64, &[u8]), ParseTimeError> {
    let Some(tail) = rest.strip_prefix(b".") else {
        return Ok((0, rest));
    };
    let count = tail.iter().take_while(|c| c.is_ascii_digit()).count();
    let kept = count.min(9);
    let value = number(&tail[..kept])? * 10i64.pow(9 - kept as u32);
    Ok((value, &tail[count..]))
}

fn offset(rest: &[u8]) -> Result<i64, ParseTimeError> {
    match rest {
        b"Z" => Ok(0),
        [sign @ (b'+' | b'-'), h1, h2, b':', m1, m2] => {
            let secs = number(&[*h1, *h2])? * 3600 + number(&[*m1, *m2])? * 60;
            Ok(if *sign == b'-' { -secs } else { secs })
        }
        _ => Err(ParseTimeError),
    }
}

/// The seconds from 1970 to the start of a month. The year has at most four digits, and the month at most two.
fn month_start_secs(year: i64, month: i64) -> Result<i64, ParseTimeError> {
    let first_day = Date::new(year as i16, month as i8, 1).map_err(|_| ParseTimeError)?;
    Ok(first_day.duration_since(EPOCH.date()).as_secs())
}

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
            (253_402_300_800, "10000-01-01T00:00:00Z"),
            (-62_167_219_201, "-001-12-31T23:59:59Z"),
            (i64::MAX, "292277026596-12-04T15:30:07Z"),
            (i64::MIN, "-292277022657-01-27T08:29:52Z"),
        ] {
            assert_eq!(format_unix_seconds(seconds), shown);
        }
    }

    #[test]
    fn formatting_and_parsing_are_inverse() {
        for day in (-106_000..106_000).step_by(13) {
            let nanos = day * DAY_SECS * NANOS as i64;
            assert_eq!(parse_time(&format_time(nanos)), Ok(Some(nanos)));
        }
    }

    #[test]
    fn a_day_beyond_the_end_of_its_month_counts_into_the_next() {
        assert_eq!(parse_time("2026-02-31T00:00:00Z"), parse_time("2026-03-03T00:00:00Z"));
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
