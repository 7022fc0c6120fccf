//! Parses times in the formats that `date`, systemd, logs and people use. Ambiguous input is refused.

use std::time::Duration;

use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Timestamp, civil};

use crate::time::Time;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const EXAMPLES: &str = r#"write it like 2026-03-01T14:30:00Z, "2026-03-01 14:30" (local time) or "10m ago""#;

/// Finds the zone with a name such as `Europe/Berlin`, or the machine's own for `None`.
pub type Zones<'a> = &'a dyn Fn(Option<&str>) -> Result<TimeZone, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TypedTime {
    pub time: Time,
    /// Whether the same text means another moment when it is typed a little later.
    pub is_relative: bool,
}

impl TypedTime {
    pub fn parse(text: &str, now: Time, zones: Zones) -> Result<TypedTime, String> {
        let trimmed = usertext::strip_byte_order_mark(text).trim().trim_matches(['"', '\'']).trim();
        let refused = |why: &str| format!("{} is not a time; {why}", gotext::quote(text));
        if let Some(ago) = before_now(&trimmed.to_lowercase()) {
            if trimmed.split(|next: char| !next.is_ascii_alphabetic()).any(|unit| unit == "M") {
                return Err(refused("M may mean minutes or months; write min or months"));
            }
            let micros = u64::try_from(ago.as_micros()).ok().and_then(|ago| now.0.checked_sub(ago));
            return Ok(TypedTime { time: Time(micros.ok_or_else(|| refused(EXAMPLES))?), is_relative: true });
        }
        let by_calendar = || {
            let moment = Fields::read(trimmed).ok_or(EXAMPLES)?.moment(now, zones)?;
            u64::try_from(moment.as_microsecond()).map_err(|_| "it is before 1970".to_owned())
        };
        let micros = unix_micros(trimmed).map_or_else(by_calendar, Ok).map_err(|why| refused(&why))?;
        Ok(TypedTime { time: Time(micros), is_relative: false })
    }
}

/// Parses Unix seconds. They must have 9 or 10 digits, so that a revision or milliseconds are not mistaken for them.
fn unix_micros(text: &str) -> Option<u64> {
    let text = text.strip_prefix('@').unwrap_or(text);
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    let is_valid =
        matches!(seconds.len(), 9 | 10) && seconds.bytes().chain(fraction.bytes()).all(|b| b.is_ascii_digit());
    is_valid.then(|| format!("{seconds}{fraction:0<6.6}").parse().ok())?
}

fn before_now(text: &str) -> Option<Duration> {
    if text == "now" {
        return Some(Duration::ZERO);
    }
    let amount = text.strip_suffix("ago").or_else(|| text.strip_prefix('-')).or_else(|| text.strip_prefix("now-"))?;
    let amount = ["a ", "an "]
        .iter()
        .find_map(|one| amount.strip_prefix(one))
        .map_or(amount.to_owned(), |unit| format!("1{unit}"));
    humantime::parse_duration(&amount.replace(' ', "")).ok()
}

/// The parts of a typed time. They may appear in any order, but each only once.
#[derive(Default)]
struct Fields {
    weekday: Option<i8>,
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    days_back: Option<i8>,
    clock: Option<civil::Time>,
    is_afternoon: Option<bool>,
    offset: Option<Offset>,
    zone: Option<String>,
}

fn set<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

fn number<T: std::str::FromStr>(digits: &str, lengths: std::ops::RangeInclusive<usize>) -> Option<T> {
    (lengths.contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| digits.parse().ok())?
}

/// The position, from 1 on, of the name that is written in full or cut to at least three letters.
fn position(names: &[&str], word: &str) -> Option<i8> {
    names.iter().zip(1..).find(|(name, _)| word.len() >= 3 && name.starts_with(word)).map(|(_, position)| position)
}

impl Fields {
    fn read(text: &str) -> Option<Fields> {
        let mut fields = Fields::default();
        text.split_whitespace().try_for_each(|word| fields.add(word.trim_end_matches([',', '.'])))?;
        (fields.clock.is_some() || fields.day.is_some() || fields.days_back.is_some()).then_some(fields)
    }

    fn add(&mut self, word: &str) -> Option<()> {
        let lower = word.to_lowercase();
        match lower.as_str() {
            "" | "at" => Some(()),
            "today" | "yesterday" => set(&mut self.days_back, i8::from(lower == "yesterday")),
            "am" | "pm" => set(&mut self.is_afternoon, lower == "pm"),
            _ if word.starts_with(['+', '-']) => set(&mut self.offset, offset(word)?),
            _ if word.starts_with(|first: char| first.is_ascii_digit()) => self.add_digits(&lower),
            _ => match (position(&WEEKDAYS, &lower), position(&MONTHS, &lower)) {
                (Some(weekday), _) => set(&mut self.weekday, weekday),
                (_, Some(month)) => set(&mut self.month, month),
                _ => set(&mut self.zone, word.trim_matches(['(', ')']).to_owned()),
            },
        }
    }

    fn add_digits(&mut self, word: &str) -> Option<()> {
        let day = ["st", "nd", "rd", "th"].iter().find_map(|end| word.strip_suffix(end)).unwrap_or(word);
        if let Some(day) = number(day, 1..=2) {
            return set(&mut self.day, day);
        }
        if let Some(year) = number(word, 4..=4) {
            return set(&mut self.year, year);
        }
        // `20260301T143000Z`
        if let Some((date, clock)) = word.split_once('t').filter(|(date, _)| number::<u32>(date, 8..=8).is_some()) {
            let (hour, minute, rest) = (clock.get(..2)?, clock.get(2..4)?, clock.get(4..)?);
            return self.add_digits(&format!("{}-{}-{}t{hour}:{minute}:{rest}", &date[..4], &date[4..6], &date[6..]));
        }
        if !word.get(4..)?.starts_with(['-', '/']) || word[..4].contains(':') {
            return self.add_clock(word);
        }
        let (date, clock) = word.split_once(['t', '_']).unwrap_or((word, ""));
        let [year, month, day] = date.split(['-', '/']).collect::<Vec<_>>()[..] else { return None };
        set(&mut self.year, number(year, 4..=4)?)?;
        set(&mut self.month, number(month, 1..=2)?)?;
        set(&mut self.day, number(day, 1..=2)?)?;
        if clock.is_empty() { Some(()) } else { self.add_clock(clock) }
    }

    /// Parses a time of day with its suffix, such as `Z`, `+01:00` or `pm`.
    fn add_clock(&mut self, word: &str) -> Option<()> {
        let end = word.find(|next: char| !next.is_ascii_digit() && !":.,".contains(next)).unwrap_or(word.len());
        let (clock, rest) = word.split_at(end);
        let padded = if clock.find(':')? == 1 { format!("0{clock}") } else { clock.to_owned() };
        set(&mut self.clock, padded.parse().ok()?)?;
        self.add(rest)
    }

    fn moment(&self, now: Time, zones: Zones) -> Result<Timestamp, String> {
        let name = self.zone.as_deref();
        let is_utc = name.is_some_and(|name| ["Z", "UTC", "GMT"].contains(&name.to_uppercase().as_str()));
        // Go writes the name of the zone after its offset.
        let (zone, abbreviation) = match (self.offset, name) {
            (Some(_), Some(word)) if !is_utc && !word.contains('/') && word.ends_with(char::is_lowercase) => {
                return Err(format!("{word} is not the name of a zone"));
            }
            (Some(offset), _) => (TimeZone::fixed(offset), None),
            _ if is_utc => (TimeZone::UTC, None),
            (None, Some(name)) if name.contains('/') => (zones(Some(name))?, None),
            (None, abbreviation) => (zones(None)?, abbreviation),
        };
        let today =
            zone.to_datetime(Timestamp::from_microsecond(now.0 as i64).map_err(|error| error.to_string())?).date();
        let local = self.date(today)?.to_datetime(self.clock().ok_or(EXAMPLES)?);
        in_zone(local, &zone, abbreviation)
    }

    fn date(&self, today: Date) -> Result<Date, String> {
        let date = match (self.year, self.month, self.day, self.days_back) {
            (None, None, None, Some(1)) => today.yesterday().ok(),
            (None, None, None, _) => Some(today),
            (Some(year), Some(month), Some(day), None) => Date::new(year, month, day).ok(),
            // The journal and syslog leave the year out.
            (None, Some(month), Some(day), None) => {
                Date::new(today.year() - i16::from(month > today.month()), month, day).ok()
            }
            _ => None,
        };
        match date.ok_or(EXAMPLES)? {
            date if self.weekday.is_none_or(|weekday| weekday == date.weekday().to_monday_one_offset()) => Ok(date),
            date => Err(format!("{date} is a {}", date.strftime("%A"))),
        }
    }

    fn clock(&self) -> Option<civil::Time> {
        let Some(is_afternoon) = self.is_afternoon else { return Some(self.clock.unwrap_or_default()) };
        let clock = self.clock.filter(|clock| (1..=12).contains(&clock.hour()))?;
        clock.with().hour(clock.hour() % 12 + 12 * i8::from(is_afternoon)).build().ok()
    }
}

/// `+01`, `+0100` or `+01:00`.
fn offset(word: &str) -> Option<Offset> {
    let digits: i32 =
        number(&format!("{:0<4}", Some(word[1..].replace(':', "")).filter(|it| it.len() % 2 == 0)?), 4..=4)?;
    let seconds = (word.len() > 1 && digits % 100 < 60).then_some(digits / 100 * 3600 + digits % 100 * 60)?;
    Offset::from_seconds(if word.starts_with('-') { -seconds } else { seconds }).ok()
}

/// Abbreviations such as CST are ambiguous, so only those of the machine's own zone are accepted.
fn in_zone(local: DateTime, zone: &TimeZone, abbreviation: Option<&str>) -> Result<Timestamp, String> {
    let offsets = match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![offset],
        AmbiguousOffset::Fold { before, after } => vec![before, after],
        AmbiguousOffset::Gap { .. } => return Err("a change of the clocks has skipped it".to_owned()),
    };
    let mut moments: Vec<Timestamp> =
        offsets.into_iter().filter_map(|offset| offset.to_timestamp(local).ok()).collect();
    moments.retain(|moment| {
        abbreviation.is_none_or(|name| zone.to_offset_info(*moment).abbreviation().eq_ignore_ascii_case(name))
    });
    match (&moments[..], abbreviation) {
        ([moment], _) => Ok(*moment),
        ([], None) => Err("it is too far in the future".to_owned()),
        (_, Some(name)) => {
            Err(format!("{name} is not this machine's zone at that time; write an offset such as +01:00"))
        }
        _ => Err("a change of the clocks has repeated it; add an offset such as +01:00".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sunday, 2026-03-01T14:30:00Z
    const MOMENT: Time = Time(1_772_375_400_000_000);

    /// A day later, in Central Europe.
    fn parse(text: &str) -> Result<Time, String> {
        let zones = |name: Option<&str>| match name {
            None => Ok(TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap()),
            Some("Asia/Tokyo") => Ok(TimeZone::posix("JST-9").unwrap()),
            Some(_) => Err("no such zone".to_owned()),
        };
        TypedTime::parse(text, Time(MOMENT.0 + 86_400_000_000), &zones).map(|typed| typed.time)
    }

    #[test]
    fn the_usual_ways_to_write_a_time_give_the_same_moment() {
        for text in [
            "2026-03-01T14:30:00Z",
            " \"2026-03-01T14:30:00.000Z\"\r\n",
            "2026-03-01T15:30:00+01:00",
            "2026-03-01 14:30:00+00:00",
            "2026-03-01T15:30:00+0100",
            "2026-03-01 9:30-05",
            "2026-03-01 15:30:00 +0100 CET",
            "2026-03-02 00:30:00 +1000 ChST",
            "2026-03-01 14:30:00 UTC",
            "2026-03-01T14:30:00,000000000+00:00",
            "2026-03-01 15:30",
            "2026/03/01 15:30:00",
            "Sun, 01 Mar 2026 14:30:00 GMT",
            "Sun Mar  1 15:30:00 CET 2026",
            "Sun 01 Mar 2026 03:30:00 PM CET",
            "Sun 2026-03-01 15:30:00 CET",
            "2026-03-01 23:30 Asia/Tokyo",
            "Mar 01 15:30:00",
            "March 1st, 2026 at 3:30pm",
            "yesterday 15:30",
            "20260301T143000Z",
            "1772375400",
            "@1772375400.0",
            "24h ago",
            "a day ago",
            "-1440min",
        ] {
            assert_eq!(parse(text), Ok(MOMENT), "{text}");
        }
        assert_eq!(parse("15:30"), parse("now"));
        assert_eq!(parse("Dec 31 01:00"), parse("2025-12-31T00:00Z"));
        assert_eq!(parse("2025-10-26 02:30 CEST"), parse("2025-10-26T00:30Z"));
    }

    #[test]
    fn a_shown_time_reads_back() {
        let time = Time(MOMENT.0 + 7);
        assert_eq!(time.to_string(), "2026-03-01T14:30:00.000007Z");
        assert_eq!(parse(&time.to_string()), Ok(time));
    }

    #[test]
    fn what_names_no_moment_or_several_is_refused() {
        for text in ["", "soon", "10m", "2026-02-30", "1772375400000000000000", "17", "01/03/2026", "1é23", "13:00 pm"]
        {
            assert!(parse(text).is_err_and(|error| error.ends_with(EXAMPLES)), "{text}");
        }
        for (text, why) in [
            ("15:30 +01:00 yesteday", "yesteday is not the name of a zone"),
            ("1M ago", "minutes or months"),
            ("1960-01-01T00:00:00Z", "before 1970"),
            ("Mon 2026-03-01 15:30", "2026-03-01 is a Sunday"),
            ("2026-03-01 15:30 CST", "CST is not this machine's zone"),
            ("2026-03-01 15:30 Mars/Olympus", "no such zone"),
            ("2025-10-26 02:30", "has repeated it"),
            ("9999-12-31 23:59", "too far in the future"),
            ("2025-03-30 02:30", "has skipped it"),
        ] {
            assert!(parse(text).is_err_and(|error| error.contains(why)), "{text}: {:?}", parse(text));
        }
    }
}
