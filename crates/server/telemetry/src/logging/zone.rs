//! Local time in the format of log messages: microseconds, and `Z` or an offset such as `+0100`.

use std::sync::LazyLock;
use std::time::SystemTime;

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

/// The zone that `TZ` names, or else the system's. It is UTC if that can't be loaded. As in Go, it is read once.
static LOCAL: LazyLock<TimeZone> = LazyLock::new(TimeZone::system);

pub fn now() -> String {
    text(SystemTime::now())
}

pub fn text(at: SystemTime) -> String {
    let at = timestamp(at);
    format(at, LOCAL.to_offset(at))
}

/// The offset from UTC at this time, in seconds.
pub fn offset_secs(at: SystemTime) -> i64 {
    LOCAL.to_offset(timestamp(at)).seconds().into()
}

/// A clock beyond the year 9999 gives the start of 1970, because a message must be written all the same.
fn timestamp(at: SystemTime) -> Timestamp {
    Timestamp::try_from(at).unwrap_or_default()
}

fn format(at: Timestamp, offset: Offset) -> String {
    let layout = if offset.is_zero() { "%Y-%m-%dT%H:%M:%S%.6fZ" } else { "%Y-%m-%dT%H:%M:%S%.6f%z" };
    at.to_zoned_datetime(TimeZone::fixed(offset)).strftime(layout).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_microseconds_and_an_offset() {
        for (secs, nanos, offset_secs, text) in [
            (0, 5_999, 0, "1970-01-01T00:00:00.000005Z"),
            (951_782_400, 0, 3600, "2000-02-29T01:00:00.000000+0100"),
            (1_767_366_245, 123_456_000, -19_800, "2026-01-02T09:34:05.123456-0530"),
        ] {
            assert_eq!(format(Timestamp::new(secs, nanos).unwrap(), Offset::from_seconds(offset_secs).unwrap()), text);
        }
    }
}
