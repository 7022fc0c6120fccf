//! gofail's syntax for actions: `3*sleep("10ms")->50.0%panic("text")->off`.
//!
//! Each time a failpoint is reached, the first term whose modifiers all allow it runs. `n*` allows a term n times, `p%`
//! with a probability.

use std::time::Duration;

/// The text is not a valid list of terms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidTerms;

impl std::fmt::Display for InvalidTerms {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("failpoint: could not parse terms")
    }
}

/// The terms of an enabled failpoint.
#[derive(Debug)]
pub struct Terms {
    text: String,
    terms: Vec<Term>,
    /// How often a term has run.
    count: u64,
}

#[derive(Debug)]
struct Term {
    modifiers: Vec<Modifier>,
    action: Action,
}

#[derive(Debug)]
enum Modifier {
    Count(u64),
    Probability(f64),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Off,
    Return(Value),
    Sleep(Value),
    Panic(Value),
    Break,
    Print,
}

/// The argument of an action.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    None,
    Text(String),
    Number(i64),
    Bool(bool),
}

impl Terms {
    pub fn parse(text: &str) -> Result<Terms, InvalidTerms> {
        let mut terms = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let (term, after) = parse_term(rest).ok_or(InvalidTerms)?;
            terms.push(term);
            rest = match after {
                "" => "",
                _ => after.strip_prefix("->").ok_or(InvalidTerms)?,
            };
        }
        if terms.is_empty() {
            return Err(InvalidTerms);
        }
        Ok(Terms { text: text.to_owned(), terms, count: 0 })
    }

    /// The text from which the terms were parsed.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// How often a term has run.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Selects the term to run and returns its action. `random_fraction` returns numbers from 0 to 1.
    pub fn next(&mut self, random_fraction: &mut dyn FnMut() -> f64) -> Option<Action> {
        let term = self.terms.iter_mut().find_map(|term| term.is_allowed(random_fraction).then(|| term.action.clone()));
        self.count += u64::from(term.is_some());
        term
    }
}

impl Term {
    /// Evaluates the modifiers up to the first that does not allow the term. Later counts do not change.
    fn is_allowed(&mut self, random_fraction: &mut dyn FnMut() -> f64) -> bool {
        self.modifiers.iter_mut().all(|modifier| match modifier {
            Modifier::Count(0) => false,
            Modifier::Count(left) => {
                *left -= 1;
                true
            }
            Modifier::Probability(probability) => random_fraction() <= *probability,
        })
    }
}

impl Value {
    /// The duration of `sleep`: a number of milliseconds, or a text in Go's syntax for durations.
    pub fn time(&self) -> Option<Duration> {
        match self {
            Value::Number(millis) => Some(Duration::from_millis(u64::try_from(*millis).unwrap_or(0))),
            Value::Text(text) => {
                let nanos = gotext::parse_duration(text).ok()?;
                Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(0)))
            }
            Value::None | Value::Bool(_) => None,
        }
    }
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Value::None => f.write_str("{}"),
            Value::Text(text) => f.write_str(text),
            Value::Number(number) => write!(f, "{number}"),
            Value::Bool(boolean) => write!(f, "{boolean}"),
        }
    }
}

/// Parses a term, and returns it with the remaining text.
fn parse_term(text: &str) -> Option<(Term, &str)> {
    let (modifiers, text) = parse_modifiers(text)?;
    let word = text.find(|c: char| !c.is_ascii_lowercase()).unwrap_or(text.len());
    let (word, text) = text.split_at(word);
    let (value, text) = parse_value(text)?;
    let action = match word {
        "off" => Action::Off,
        "return" => Action::Return(value),
        "sleep" => Action::Sleep(value),
        "panic" => Action::Panic(value),
        "break" => Action::Break,
        "print" => Action::Print,
        _ => return None,
    };
    Some((Term { modifiers, action }, text))
}

/// Parses any number of `n*` and `p%`. gofail accepts a percentage only with a decimal point. This parser also accepts
/// integers.
fn parse_modifiers(mut text: &str) -> Option<(Vec<Modifier>, &str)> {
    let mut modifiers = Vec::new();
    loop {
        let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
        let (number, rest) = text.split_at(end);
        if number.is_empty() {
            return Some((modifiers, text));
        }
        let modifier = match rest.as_bytes().first()? {
            b'*' => Modifier::Count(number.parse().ok()?),
            b'%' => Modifier::Probability(number.parse::<f64>().ok()? / 100.0),
            _ => return None,
        };
        modifiers.push(modifier);
        text = &rest[1..];
    }
}

/// Parses an optional argument in parentheses: a quoted text, an integer, a boolean or nothing.
fn parse_value(text: &str) -> Option<(Value, &str)> {
    let Some(inner) = text.strip_prefix('(') else { return Some((Value::None, text)) };
    if let Some((quoted, rest)) = gotext::unquote_prefix(inner) {
        let text = String::from_utf8(quoted).ok()?;
        return Some((Value::Text(text), rest.strip_prefix(')')?));
    }
    let (word, rest) = inner.split_once(')')?;
    let value = match word {
        "" => Value::None,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        number => Value::Number(number.parse().ok()?),
    };
    Some((value, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(text: &str, passes: usize, mut random_fraction: impl FnMut() -> f64) -> Vec<Option<Action>> {
        let mut terms = Terms::parse(text).unwrap();
        (0..passes).map(|_| terms.next(&mut random_fraction)).collect()
    }

    #[test]
    fn parses_actions_and_values() {
        let cases = [
            ("off", Action::Off),
            ("print", Action::Print),
            ("break", Action::Break),
            ("return", Action::Return(Value::None)),
            ("return()", Action::Return(Value::None)),
            ("return(-7)", Action::Return(Value::Number(-7))),
            ("return(true)", Action::Return(Value::Bool(true))),
            ("return(\"a\\\"->b)\")", Action::Return(Value::Text("a\"->b)".into()))),
            ("panic", Action::Panic(Value::None)),
            ("panic(\"disk\")", Action::Panic(Value::Text("disk".into()))),
            ("sleep(100)", Action::Sleep(Value::Number(100))),
            ("sleep(\"1m0.5s\")", Action::Sleep(Value::Text("1m0.5s".into()))),
        ];
        for (text, action) in cases {
            assert_eq!(run(text, 1, || 1.0), [Some(action)], "{text}");
        }
    }

    #[test]
    fn rejects_invalid_terms() {
        for text in [
            "",
            " ",
            "panik",
            "Panic",
            "panic(",
            "panic(x)",
            "panic(\"x)",
            "panic)",
            "3panic",
            "*panic",
            "3*",
            "50.0%",
            "1.2.3%off",
            "off,panic",
            "off -> panic",
            "off-",
            "off->x",
            "->off",
            "sleep(10s)",
            "panic\n",
            "99999999999999999999*off",
            "return(1.5)",
            "ö",
        ] {
            assert_eq!(Terms::parse(text).err(), Some(InvalidTerms), "{text:?}");
        }
    }

    #[test]
    fn continues_with_the_next_term_after_the_last_run() {
        let got = run("2*print->1*sleep(5)->off", 5, || 1.0);
        let sleep = Action::Sleep(Value::Number(5));
        let want = [Action::Print, Action::Print, sleep, Action::Off, Action::Off];
        assert_eq!(got, want.map(Some));
        assert_eq!(run("1*print", 3, || 1.0), [Some(Action::Print), None, None], "exhausted");
    }

    #[test]
    fn probabilities_apply_after_counts() {
        let mut draws = [0.9, 0.4, 0.1].into_iter();
        let got = run("50%print", 3, || draws.next().unwrap());
        assert_eq!(got, [None, Some(Action::Print), Some(Action::Print)]);
        // The count is evaluated first, so the second pass uses it up, although the probability then forbids the term.
        let mut draws = [0.4, 0.9].into_iter();
        let got = run("2*50.0%print->off", 3, || draws.next().unwrap());
        assert_eq!(got, [Action::Print, Action::Off, Action::Off].map(Some));
    }

    #[test]
    fn counts_only_terms_that_run() {
        let mut terms = Terms::parse("2*print").unwrap();
        for _ in 0..5 {
            terms.next(&mut || 1.0);
        }
        assert_eq!((terms.count(), terms.text()), (2, "2*print"));
    }

    #[test]
    fn parses_sleep_times() {
        assert_eq!(Value::Number(1500).time(), Some(Duration::from_millis(1500)));
        assert_eq!(Value::Text("1m0.5s".into()).time(), Some(Duration::from_millis(60_500)));
        assert_eq!(Value::Number(-1).time(), Some(Duration::ZERO));
        for bad in [Value::None, Value::Bool(true), Value::Text("soon".into())] {
            assert_eq!(bad.time(), None);
        }
    }
}
