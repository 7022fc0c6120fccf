//! Parses integers in all notations of JSON numbers, such as `5`, `5.0` and `50e-1`.

/// The maximum number of digits of a 64-bit integer.
const DIGITS_MAX: usize = 20;

/// The value of a JSON number. Returns `None` if it is not an integer or has more than [`DIGITS_MAX`] digits.
pub fn parse(text: &str) -> Option<i128> {
    let (negative, text) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (text, None),
    };
    let (whole, fraction) = match mantissa.split_once('.') {
        Some((whole, fraction)) => (whole, parse_digits(fraction)?),
        None => (mantissa, ""),
    };
    let whole = parse_digits(whole)?;
    if whole.len() > 1 && whole.starts_with('0') {
        return None;
    }
    let exponent = exponent.map_or(Some(0), parse_exponent)?;
    let fraction = fraction.trim_end_matches('0');
    let value = scale_decimal(whole.trim_start_matches('0'), fraction, exponent)?;
    Some(if negative { -value } else { value })
}

/// Returns the text if it consists of at least one digit.
fn parse_digits(text: &str) -> Option<&str> {
    (!text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())).then_some(text)
}

/// Parses an exponent. Its absolute value is limited to 10^9, beyond which only 0 is in range.
fn parse_exponent(text: &str) -> Option<i64> {
    let (negative, text) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    };
    let value = parse_digits(text)?.trim_start_matches('0');
    let value = if value.len() > 9 { 1_000_000_000 } else { value.parse().unwrap_or(0) };
    Some(if negative { -value } else { value })
}

/// Computes `whole.fraction * 10^exponent`. Returns `None` if that is not an integer.
fn scale_decimal(whole: &str, fraction: &str, exponent: i64) -> Option<i128> {
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_start_matches('0');
    if digits.is_empty() {
        return Some(0);
    }
    let places = exponent - i64::try_from(fraction.len()).ok()?;
    if places < 0 {
        let removed_digits = usize::try_from(-places).ok()?;
        let kept = digits.len().checked_sub(removed_digits)?;
        let (kept, removed_digits) = digits.split_at(kept);
        return removed_digits.bytes().all(|byte| byte == b'0').then(|| kept.parse().ok()).flatten();
    }
    let places = usize::try_from(places).ok()?;
    if digits.len() + places > DIGITS_MAX {
        return None;
    }
    format!("{digits}{}", "0".repeat(places)).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn parses_integers_in_all_notations() {
        for (text, value) in [
            ("0", 0),
            ("-0", 0),
            ("5", 5),
            ("-17", -17),
            ("1.0", 1),
            ("1e0", 1),
            ("1.0e0", 1),
            ("0.5e1", 5),
            ("1.50E+1", 15),
            ("10e-1", 1),
            ("100.0e-2", 1),
            ("0e99999999999", 0),
            ("0.0e-99999999999", 0),
            ("18446744073709551615", u64::MAX.into()),
            ("-9223372036854775808", i64::MIN.into()),
            ("9007199254740993.0", 9_007_199_254_740_993),
        ] {
            assert_eq!(parse(text), Some(value), "{text}");
        }
    }

    #[test]
    fn rejects_other_texts() {
        for text in [
            "",
            "-",
            "+1",
            "01",
            "1.",
            ".5",
            "1.5",
            "15e-1",
            "1e",
            "1e+",
            "1e99999999999",
            "1e20",
            "0x10",
            "1_000",
            " 1",
            "1 ",
            "NaN",
            "Infinity",
            "1e-99999999999",
            "--1",
            "1.5e0",
            "9999999999999999999999999999999999999999999999999",
        ] {
            assert_eq!(parse(text), None, "{text:?}");
        }
    }
}
