//! Local time in the format of log messages: microseconds, and `Z` or an offset such as `+0100`.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// Offsets change only at multiples of 15 minutes.
const QUARTER_SECS: i64 = 900;
/// The bits of [`CACHE`] that hold the offset.
const OFFSET_BITS: u32 = 20;

/// The last quarter of an hour that was looked up and its offset from UTC in seconds, in one word so that both change
/// together.
static CACHE: AtomicI64 = AtomicI64::new(i64::MIN);

pub fn now() -> String {
    text(SystemTime::now())
}

pub fn text(at: SystemTime) -> String {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let secs = i64::try_from(since.as_secs()).unwrap_or(i64::MAX);
    format(secs, since.subsec_micros(), offset(secs))
}

/// The offset from UTC in seconds, at a time in seconds since 1970.
pub fn offset(secs: i64) -> i64 {
    let quarter = secs.div_euclid(QUARTER_SECS);
    let cached = CACHE.load(Ordering::Relaxed);
    if cached >> OFFSET_BITS == quarter {
        return (cached & ((1 << OFFSET_BITS) - 1)) - (1 << (OFFSET_BITS - 1));
    }
    let offset = local_offset(secs);
    CACHE.store((quarter << OFFSET_BITS) | (offset + (1 << (OFFSET_BITS - 1))), Ordering::Relaxed);
    offset
}

/// Asks the C library, which considers `TZ` and the system's time zone.
#[expect(unsafe_code, reason = "no safe interface to the system's time zone without a dependency")]
fn local_offset(secs: i64) -> i64 {
    let time: libc::time_t = secs;
    // SAFETY: `tm` is plain data for which all zeros are a value; both pointers are valid for the call, which keeps
    // neither. The environment is not changed while threads run.
    let tm = unsafe {
        let mut tm: libc::tm = std::mem::zeroed();
        if libc::localtime_r(&time, &mut tm).is_null() {
            return 0;
        }
        tm
    };
    tm.tm_gmtoff
}

fn format(secs: i64, micros: u32, offset: i64) -> String {
    let zone = match offset {
        0 => "Z".to_owned(),
        _ => {
            let sign = if offset < 0 { '-' } else { '+' };
            format!("{sign}{:02}{:02}", offset.abs() / 3600, offset.abs() / 60 % 60)
        }
    };
    format!("{}.{micros:06}{zone}", gotext::format_date_time(secs + offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_microseconds_and_an_offset() {
        assert_eq!(format(0, 5, 0), "1970-01-01T00:00:00.000005Z");
        assert_eq!(format(951_782_400, 0, 3600), "2000-02-29T01:00:00.000000+0100");
        assert_eq!(format(1_767_366_245, 123_456, -19_800), "2026-01-02T09:34:05.123456-0530");
    }

    #[test]
    fn the_offset_is_cached_for_a_quarter_of_an_hour() {
        let secs = 1_767_366_245;
        assert_eq!(offset(secs), local_offset(secs));
        assert_eq!(offset(secs), local_offset(secs), "the second time from the cache");
        CACHE.store((5 << OFFSET_BITS) | ((1 << (OFFSET_BITS - 1)) - 3600), Ordering::Relaxed);
        assert_eq!(offset(5 * QUARTER_SECS + 1), -3600);
    }
}
