//! Moments on the wall clock, as they are stored, typed and shown.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, Local, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat, TimeZone, Utc};

/// Microseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(pub u64);

impl Time {
    /// The time from `earlier` to this one; zero if that is later.
    pub fn since(self, earlier: Time) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }

    pub fn unix_millis(self) -> i64 {
        (self.0 / 1000) as i64
    }

    /// Reads a time as people and logs write it: RFC 3339 and its relatives, RFC 2822, Unix seconds, or a duration
    /// before `now`. A time without an offset is in the machine's zone.
    pub fn parse(text: &str, now: Time) -> Result<Time, String> {
        Time::parse_in(text, now, &Local)
    }

    fn parse_in(text: &str, now: Time, local: &impl TimeZone) -> Result<Time, String> {
        let trimmed = text.trim().trim_matches(['"', '\'']).trim();
        let micros = unix_micros(trimmed)
            .or_else(|| u64::try_from(calendar(trimmed, local)?.timestamp_micros()).ok())
            .or_else(|| now.0.checked_sub(u64::try_from(before_now(trimmed)?.as_micros()).ok()?));
        micros.map(Time).ok_or_else(|| {
            let examples = r#"2026-03-01T14:30:00Z, "2026-03-01 14:30" (local time) or "10m ago""#;
            format!("{} is not a time; write it like {examples}", gotext::quote(text))
        })
    }
}

/// Seconds with 9 or 10 digits, so that neither a revision nor milliseconds are taken for them.
fn unix_micros(text: &str) -> Option<u64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_valid =
        matches!(seconds.len(), 9 | 10) && seconds.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit());
    is_valid.then(|| format!("{seconds}{fraction:0<6.6}").parse().ok())?
}

fn calendar(text: &str, local: &impl TimeZone) -> Option<DateTime<Utc>> {
    if let Ok(time) = DateTime::parse_from_rfc2822(text) {
        return Some(time.to_utc());
    }
    let (date, rest) = NaiveDate::parse_and_remainder(text, "%Y-%m-%d").ok()?;
    let rest = rest.trim_start_matches(['T', 't', ' ']).replace(',', ".");
    let read = |format| NaiveTime::parse_and_remainder(&rest, format).ok();
    let (time, zone) =
        if rest.is_empty() { (NaiveTime::MIN, "") } else { read("%H:%M:%S%.f").or_else(|| read("%H:%M"))? };
    let moment = NaiveDateTime::new(date, time);
    // Go writes the name of the zone after its offset.
    match zone.split_whitespace().collect::<Vec<_>>()[..] {
        // A time that a change of the clocks skips or repeats names no moment.
        [] => local.from_local_datetime(&moment).single().map(|time| time.to_utc()),
        ["Z" | "z" | "UTC" | "GMT"] => Some(moment.and_utc()),
        [offset] | [offset, _] => DateTime::parse_from_str(&format!("{moment} {offset}"), "%Y-%m-%d %H:%M:%S%.f %#z")
            .ok()
            .map(|time| time.to_utc()),
        _ => None,
    }
}

fn before_now(text: &str) -> Option<Duration> {
    let amount = text.strip_suffix("ago").or_else(|| text.strip_prefix('-'))?;
    humantime::parse_duration(&amount.replace(' ', "")).ok()
}

impl From<SystemTime> for Time {
    fn from(time: SystemTime) -> Time {
        Time(time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64))
    }
}

/// RFC 3339 in UTC with all digits, so that a shown time selects the same state when it is typed again.
impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = i64::try_from(self.0).ok().and_then(DateTime::from_timestamp_micros);
        f.write_str(&time.unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::Micros, true))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-03-01T14:30:00Z
    const MOMENT: Time = Time(1_772_375_400_000_000);

    fn parse(text: &str) -> Result<Time, String> {
        Time::parse_in(text, Time(MOMENT.0 + 86_400_000_000), &chrono::FixedOffset::east_opt(7200).unwrap())
    }

    #[test]
    fn the_usual_ways_to_write_a_time_give_the_same_moment() {
        for text in [
            "2026-03-01T14:30:00Z",
            " \"2026-03-01T14:30:00.000Z\"\r\n",
            "2026-03-01T15:30:00+01:00",
            "2026-03-01 14:30:00+00:00",
            "2026-03-01T15:30:00+0100",
            "2026-03-01 15:30:00 +0100 CET",
            "2026-03-01 14:30:00 UTC",
            "2026-03-01T14:30:00,000000000+00:00",
            "2026-03-01 16:30",
            "Sun, 01 Mar 2026 14:30:00 GMT",
            "1772375400",
            "@1772375400.0",
            "24h ago",
            "1 day ago",
            "-1440m",
        ] {
            assert_eq!(parse(text), Ok(MOMENT), "{text}");
        }
    }

    #[test]
    fn a_shown_time_reads_back() {
        let time = Time(MOMENT.0 + 7);
        assert_eq!(time.to_string(), "2026-03-01T14:30:00.000007Z");
        assert_eq!(parse(&time.to_string()), Ok(time));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "soon", "10m", "2026-02-30", "1960-01-01T00:00:00Z", "1772375400000000000000", "17"] {
            assert!(parse(text).is_err_and(|error| error.contains("is not a time")), "{text}");
        }
    }
}
