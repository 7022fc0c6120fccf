//! Times in the format of `/raft/probing`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use gotext::{UnixNanos, format_time, parse_time};

/// Formats a time. Times before 1970 become 1970.
pub(crate) fn format(at: SystemTime) -> String {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    format_time(UnixNanos::try_from(since.as_nanos()).unwrap_or(UnixNanos::MAX))
}

/// Parses a time in any time zone. `None` if it is invalid or before 1970.
pub(crate) fn parse(text: &str) -> Option<SystemTime> {
    let nanos = u64::try_from(parse_time(text).ok()??).ok()?;
    UNIX_EPOCH.checked_add(Duration::from_nanos(nanos))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_round_trip() {
        let at = parse("2026-11-20T23:51:12.999460036Z").unwrap();
        assert_eq!(format(at), "2026-11-20T23:51:12.999460036Z");
        assert_eq!(at.duration_since(UNIX_EPOCH).unwrap().as_secs(), 1_795_218_672);
        assert_eq!(parse("2026-11-21T00:51:12.999460036+01:00"), Some(at));
        assert_eq!(format(UNIX_EPOCH), "1970-01-01T00:00:00Z");
        for other in ["", "2026-11-20T23:51:12", "0001-01-01T00:00:00Z", "1969-11-20T23:51:12Z"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
