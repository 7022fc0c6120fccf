//! The comparison of one step with its transcript.

use super::json::Json;
use crate::transcripts::normalise::pattern;

pattern!(TTL, r"~(-?[0-9]+)");

/// How exactly a v2 session must match its recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// Ignores the order of JSON fields, and the steps marked `soft`.
    Normal,
    /// Compares both too.
    Strict,
}

/// What may differ in one step.
#[derive(Clone, Copy)]
pub(super) struct Tolerance {
    pub comparison: Comparison,
    /// How long the commands and requests up to this step have taken. A busy machine takes that much from a remaining TTL.
    pub busy_secs: u64,
}

impl Tolerance {
    /// Describes the differences of the values at `path`. Empty if there are none.
    pub(super) fn differences(self, path: &str, want: &Json, got: &Json) -> Vec<String> {
        match (want, got) {
            (Json::Object(_), Json::Object(_)) => self.field_differences(path, want, got),
            (Json::List(want), Json::List(got)) if want.len() == got.len() => {
                let pairs = want.iter().zip(got).enumerate();
                pairs.flat_map(|(at, (want, got))| self.differences(&format!("{path}[{at}]"), want, got)).collect()
            }
            (Json::Text(want), Json::Text(got)) if self.same_text(want, got) => Vec::new(),
            _ if want == got => Vec::new(),
            _ => vec![format!("{path}: expected {:.400}, got {:.400}", want.spaced(), got.spaced())],
        }
    }

    fn field_differences(self, path: &str, want: &Json, got: &Json) -> Vec<String> {
        let mut out = Vec::new();
        for (name, want) in want.fields() {
            match got.get(name) {
                Some(got) => out.extend(self.differences(&format!("{path}.{name}"), want, got)),
                None => out.push(format!("{path}.{name}: expected {:.400}, absent", want.spaced())),
            }
        }
        for (name, got) in got.fields().iter().filter(|(name, _)| want.get(name).is_none()) {
            out.push(format!("{path}.{name}: not expected, got {:.400}", got.spaced()));
        }
        let same_order = want.fields().iter().zip(got.fields()).all(|(want, got)| want.0 == got.0);
        if self.comparison == Comparison::Strict && out.is_empty() && !same_order {
            out.push(format!("{path}: the order of the fields differs"));
        }
        out
    }

    fn same_text(self, want: &str, got: &str) -> bool {
        if want == got {
            return true;
        }
        if want.contains('\n') || got.contains('\n') {
            return want.split('\n').count() == got.split('\n').count()
                && want.split('\n').zip(got.split('\n')).all(|(want, got)| self.same_text(want, got));
        }
        let object = |text: &str| Json::parse(text).filter(|_| text.starts_with('{'));
        match (self.comparison, object(want), object(got)) {
            (Comparison::Normal, Some(want), Some(got)) => self.differences("", &want, &got).is_empty(),
            _ => same_except_ttls(want, got, self.busy_secs),
        }
    }
}

/// A remaining TTL may differ by one second or one percent, and be lower by the time that the steps have really taken.
fn same_except_ttls(want: &str, got: &str, busy_secs: u64) -> bool {
    let close = |want: &str, got: &str| match (want.parse::<i64>(), got.parse::<i64>()) {
        (Ok(want), Ok(got)) => {
            want.abs_diff(got) <= (want.unsigned_abs() / 100).max(1) + if got < want { busy_secs } else { 0 }
        }
        _ => want == got,
    };
    TTL.split(want).eq(TTL.split(got))
        && TTL.captures_iter(want).zip(TTL.captures_iter(got)).all(|(want, got)| close(&want[1], &got[1]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_steps_explain_only_a_lower_ttl() {
        assert_eq!(["~45", "~46", "~50", "~51"].map(|got| same_except_ttls("~49", got, 2)), [false, true, true, false]);
    }

    #[test]
    fn only_ttls_and_the_order_of_fields_may_differ() {
        for (want, got, normal, strict) in [
            (r#""~5""#, r#""~4""#, true, true),
            (r#""~5""#, r#""~3""#, false, false),
            (r#""~500""#, r#""~495""#, true, true),
            (r#""~500""#, r#""~494""#, false, false),
            (r#""a ~5""#, r#""b ~5""#, false, false),
            (r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#, true, false),
            (r#"{"a":null}"#, "{}", false, false),
            ("{}", r#"{"a":null}"#, false, false),
            (r#""a\n""#, r#""a""#, false, false),
            ("[1,2]", "[2,1]", false, false),
            ("[1]", "[1,1]", false, false),
            ("1", "1.0", false, false),
        ] {
            let (want, got) = (Json::parse(want).unwrap(), Json::parse(got).unwrap());
            let matches = |comparison| Tolerance { comparison, busy_secs: 0 }.differences("", &want, &got).is_empty();
            assert_eq!(matches(Comparison::Normal), normal, "{want} {got}");
            assert_eq!(matches(Comparison::Strict), strict, "{want} {got}");
        }
    }
}
