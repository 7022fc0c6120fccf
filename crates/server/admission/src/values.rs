//! The JSON values of the keys under `/quorate/limits/`.

use config::{OverloadAction, ValueError, parse_size};
use serde_json::{Map, Value};

use crate::error::{FieldError, LimitError};

/// No valid value is nearly as long.
pub(crate) const VALUE_BYTES_MAX: usize = 4 << 10;
/// The lowest rate: about one a day.
pub(crate) const RATE_MIN: f64 = 1e-5;

/// The limits of a caller or a prefix, on each member. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Limit {
    pub reads_per_second: Option<f64>,
    pub writes_per_second: Option<f64>,
    pub read_bytes_per_second: Option<f64>,
    pub write_bytes_per_second: Option<f64>,
    pub concurrent_requests: Option<u64>,
    /// These three are for callers only. Beyond them a request is always refused.
    pub connections: Option<u64>,
    pub watchers: Option<u64>,
    pub leases: Option<u64>,
    /// `None` leaves it to `--overload-action`.
    pub when_exceeded: Option<OverloadAction>,
}

/// The most that may be stored under a prefix. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PrefixQuota {
    pub bytes: Option<u64>,
    pub keys: Option<u64>,
}

impl Limit {
    pub fn parse(value: &[u8]) -> Result<Limit, LimitError> {
        let mut fields = Fields::parse(value, r#"{"writes_per_second": 100}"#)?;
        let limit = Limit {
            reads_per_second: fields.take("reads_per_second", rate)?,
            writes_per_second: fields.take("writes_per_second", rate)?,
            read_bytes_per_second: fields.take("read_bytes_per_second", byte_rate)?,
            write_bytes_per_second: fields.take("write_bytes_per_second", byte_rate)?,
            concurrent_requests: fields.take("concurrent_requests", |text| positive(count(text)?))?,
            connections: fields.take("connections", |text| positive(count(text)?))?,
            watchers: fields.take("watchers", count)?,
            leases: fields.take("leases", count)?,
            when_exceeded: fields.take("when_exceeded", action)?,
        };
        fields.finish().map(|()| limit)
    }

    pub fn parse_for_prefix(value: &[u8]) -> Result<Limit, LimitError> {
        let limit = Limit::parse(value)?;
        match limit.connections.or(limit.watchers).or(limit.leases) {
            Some(_) => Err(LimitError::OnlyForUsers),
            None => Ok(limit),
        }
    }
}

impl PrefixQuota {
    pub fn parse(value: &[u8]) -> Result<PrefixQuota, LimitError> {
        let mut fields = Fields::parse(value, r#"{"bytes": "100 MiB", "keys": 10000}"#)?;
        let quota = PrefixQuota { bytes: fields.take("bytes", size)?, keys: fields.take("keys", count)? };
        fields.finish().map(|()| quota)
    }
}

/// Fails if a value has a number such as `10.000`, because in many countries the point separates thousands. A rate that
/// is a JSON number is accepted, because programs print rates with three decimals.
pub fn check_numbers(value: &[u8]) -> Result<(), LimitError> {
    let text = usertext::decode_text(value).map_err(LimitError::Encoding)?;
    let is_plain_rate = |field: &str| field.split_once(r#"_per_second""#).is_some_and(|(_, rest)| !rest.contains('"'));
    let fields = text.split(',').filter(|field| !is_plain_rate(field));
    for number in fields.flat_map(|field| field.split(|char: char| !char.is_ascii_digit() && char != '.')) {
        if let Some((whole, fraction)) = number.split_once('.')
            && (1..=3).contains(&whole.len())
            && !whole.starts_with('0')
            && fraction.len() == 3
        {
            let small = if fraction == "000" { whole.to_owned() } else { format!("{number}0") };
            return Err(LimitError::Ambiguous {
                number: number.to_owned(),
                large: format!("{whole}{fraction}"),
                small,
            });
        }
    }
    Ok(())
}

/// Fails if a part of a value would be lost: the first of two equal fields, or the fraction of a size without a unit.
pub fn check_lossless(value: &[u8]) -> Result<(), LimitError> {
    let text = usertext::decode_text(value).map_err(LimitError::Encoding)?;
    // If the value is not an object, `Fields` reports the error.
    for (name, field) in serde_json::from_str::<Map<String, Value>>(&text).unwrap_or_default() {
        if text.matches(&format!("\"{name}\"")).count() > 1 {
            return Err(LimitError::RepeatedField(name));
        }
        // Programs may compute a large size as a fraction.
        let number = field.as_f64().or_else(|| field.as_str()?.trim().parse().ok());
        if let Some(number) = number.filter(|number| name.contains("bytes") && number.fract() > 0.0 && *number < 1e3) {
            return Err(LimitError::NoUnit { name, number });
        }
    }
    Ok(())
}

/// The fields of an object that were not taken yet.
struct Fields {
    rest: Map<String, Value>,
    known: Vec<&'static str>,
}

impl Fields {
    fn parse(value: &[u8], example: &'static str) -> Result<Fields, LimitError> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(LimitError::TooLong);
        }
        let text = usertext::decode_text(value).map_err(LimitError::Encoding)?;
        match serde_json::from_str(&text) {
            Ok(Value::Object(rest)) => Ok(Fields { rest, known: Vec::new() }),
            Ok(_) => Err(LimitError::NotAnObject { example, detail: String::new() }),
            Err(error) => Err(LimitError::NotAnObject { example, detail: format!(" ({error})") }),
        }
    }

    /// Numbers may stand in quotes, and `null` is like a missing field.
    fn take<T>(
        &mut self,
        name: &'static str,
        parse: fn(&str) -> Result<T, FieldError>,
    ) -> Result<Option<T>, LimitError> {
        self.known.push(name);
        let text = match self.rest.remove(name) {
            None | Some(Value::Null) => return Ok(None),
            Some(Value::String(text)) => text,
            Some(Value::Number(number)) if number.is_f64() => number.as_f64().unwrap_or(f64::NAN).to_string(),
            Some(other) => other.to_string(),
        };
        parse(text.trim()).map(Some).map_err(|why| LimitError::Field(name, why))
    }

    fn finish(self) -> Result<(), LimitError> {
        let Some(name) = self.rest.keys().next() else { return Ok(()) };
        Err(LimitError::UnknownField { name: name.clone(), known: self.known })
    }
}

fn rate(text: &str) -> Result<f64, FieldError> {
    let rate = text.parse().ok().filter(|rate: &f64| rate.is_finite() && *rate >= RATE_MIN);
    rate.ok_or_else(|| FieldError::NotARate(text.to_owned()))
}

fn size(text: &str) -> Result<u64, FieldError> {
    Ok(parse_size(text)?)
}

fn byte_rate(text: &str) -> Result<f64, FieldError> {
    positive(parse_size(text.strip_suffix("/s").unwrap_or(text))?).map(|bytes| bytes as f64)
}

fn count(text: &str) -> Result<u64, FieldError> {
    text.parse().map_err(|_| ValueError::IsNot(text.to_owned(), "a whole number of 0 or more").into())
}

fn positive(number: u64) -> Result<u64, FieldError> {
    if number == 0 { Err(FieldError::Zero) } else { Ok(number) }
}

fn action(text: &str) -> Result<OverloadAction, FieldError> {
    OverloadAction::parse(text).ok_or_else(|| FieldError::NotAnAction(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_people_write_them() {
        let text = "\u{feff}{\"reads_per_second\": 0.5, \"writes_per_second\": \"20\", \"concurrent_requests\": 4.0,\r\n\
                    \"read_bytes_per_second\": \"10 MiB/s\", \"write_bytes_per_second\": 1e6, \
                    \"when_exceeded\": \"Refuse\"} \r\n";
        let expected = Limit {
            reads_per_second: Some(0.5),
            writes_per_second: Some(20.0),
            read_bytes_per_second: Some(10_485_760.0),
            write_bytes_per_second: Some(1e6),
            concurrent_requests: Some(4),
            when_exceeded: Some(OverloadAction::Refuse),
            ..Limit::default()
        };
        assert_eq!(Limit::parse(text.as_bytes()), Ok(expected));
        assert_eq!(Limit::parse(br#"{"reads_per_second": null}"#), Ok(Limit::default()));
        let quota = PrefixQuota::parse(br#"{"bytes": "10MB", "keys": 0}"#);
        assert_eq!(quota, Ok(PrefixQuota { bytes: Some(10_000_000), keys: Some(0) }));
    }

    #[test]
    fn errors_name_the_cause() {
        for (value, cause) in [
            ("100", "must be a JSON object such as"),
            ("{reads_per_second: 1}", "line 1 column 2"),
            (r#"{"reads": 1}"#, r#"unknown field "reads"; the fields are reads_per_second, "#),
            (r#"{"reads_per_second": 0}"#, r#"reads_per_second: "0" is not a number of at least 0.00001"#),
            (r#"{"reads_per_second": "NaN"}"#, "is not a number"),
            (r#"{"read_bytes_per_second": "3 apples"}"#, "is not a size"),
            (r#"{"concurrent_requests": 0}"#, "must be more than 0"),
            (r#"{"concurrent_requests": [1]}"#, "is not a whole number"),
            (r#"{"when_exceeded": "drop"}"#, "is neither"),
            (&" ".repeat(5000), "longer than 4096 bytes"),
        ] {
            let error = Limit::parse(value.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(cause), "{value}: {error}");
        }
    }
}
