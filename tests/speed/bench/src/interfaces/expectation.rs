//! Checks that a step has the expected amount of output.

use super::rows::first_word;
use crate::BoxError;
use std::collections::HashMap;

/// Smaller pieces of output are cheap to search each time.
const LARGE_BYTES: usize = 16 << 10;
/// How much of an unexpected output an error shows.
const SHOWN_CHARACTERS: usize = 300;

/// The counts in large pieces of output, by the line of their step and their length. The repetitions of a step return the same
/// again and again, and decoding it each time would take more CPU time than the measured work.
pub type KnownCounts = HashMap<(usize, usize), usize>;

enum Amount {
    Any,
    BytesAtLeast(usize),
    Occurrences(usize, String),
}

/// The output of one step so far, compared with its expectation.
pub struct Tally<'a> {
    expected: Amount,
    /// Whether the output would go on for ever, so that the step ends when it has the expected amount.
    pub is_endless: bool,
    found: usize,
    /// The last piece that was decoded.
    pub text: String,
    line: usize,
    known: &'a mut KnownCounts,
}

impl<'a> Tally<'a> {
    pub fn new(expectation: Option<&str>, line: usize, known: &'a mut KnownCounts) -> Result<Tally<'a>, BoxError> {
        let endless = expectation.and_then(|text| text.strip_prefix("until "));
        let expected = match endless.or(expectation).map(first_word) {
            None => Amount::Any,
            Some((count, "bytes")) => Amount::BytesAtLeast(count.parse()?),
            Some((count, text)) => Amount::Occurrences(count.parse()?, text.to_owned()),
        };
        Ok(Tally { expected, is_endless: endless.is_some(), found: 0, text: String::new(), line, known })
    }

    pub fn add_text(&mut self, piece: &[u8]) -> Result<(), BoxError> {
        self.add(piece, |text| Ok(String::from_utf8_lossy(text).into_owned()))
    }

    /// Adds a message, a line or a whole output. An expected text must not span two pieces.
    pub fn add(&mut self, piece: &[u8], decode: impl Fn(&[u8]) -> Result<String, BoxError>) -> Result<(), BoxError> {
        let is_large = piece.len() >= LARGE_BYTES;
        let key = (self.line, piece.len());
        if !is_large {
            self.text = decode(piece)?;
        }
        self.found += match (&self.expected, self.known.get(&key).copied()) {
            (Amount::Any | Amount::BytesAtLeast(_), _) => piece.len(),
            (Amount::Occurrences(_, wanted), _) if !is_large => self.text.matches(wanted).count(),
            (Amount::Occurrences(..), Some(count)) => count,
            (Amount::Occurrences(_, wanted), None) => {
                self.text = decode(piece)?;
                *self.known.entry(key).or_insert(self.text.matches(wanted).count())
            }
        };
        Ok(())
    }

    /// Whether the step should read on, if there is more output.
    pub fn wants_more(&self) -> bool {
        match self.expected {
            Amount::Any => true,
            Amount::BytesAtLeast(count) | Amount::Occurrences(count, _) => !self.is_endless || self.found < count,
        }
    }

    pub fn check(&self) -> Result<(), BoxError> {
        let expected = match &self.expected {
            Amount::BytesAtLeast(count) if self.found < *count => format!("at least {count} bytes"),
            Amount::Occurrences(count, wanted) if self.found != *count => format!("{count} times {wanted}"),
            Amount::Any | Amount::BytesAtLeast(_) | Amount::Occurrences(..) => return Ok(()),
        };
        Err(format!("expected {expected}, but found {}: {:.SHOWN_CHARACTERS$}", self.found, self.text).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the step reads on after these pieces, and whether it passes.
    fn judge(expectation: &str, pieces: &[&str], known: &mut KnownCounts) -> (bool, bool) {
        let mut tally = Tally::new(Some(expectation), 1, known).unwrap();
        pieces.iter().for_each(|piece| tally.add_text(piece.as_bytes()).unwrap());
        (tally.wants_more(), tally.check().is_ok())
    }

    #[test]
    fn only_the_expected_amount_passes() {
        let known = &mut KnownCounts::new();
        assert_eq!(judge("2 a b", &["a b", "a b"], known), (true, true));
        assert_eq!(judge("2 a", &["a"], known), (true, false));
        assert_eq!(judge("2 a", &["aaa"], known), (true, false));
        assert_eq!(judge("3 bytes", &["ab"], known), (true, false));
        assert_eq!(judge("3 bytes", &["ab", "cd"], known), (true, true));
        assert_eq!(judge("until 2 a", &["a"], known), (true, false));
        assert_eq!(judge("until 2 a", &["a", "a"], known), (false, true));
    }

    #[test]
    fn a_large_output_of_another_length_is_counted_again() {
        let known = &mut KnownCounts::new();
        let (large, expectation) = ("a".repeat(LARGE_BYTES + 1), format!("{} a", LARGE_BYTES + 1));
        assert_eq!(judge(&expectation, &[&large], known), (true, true));
        assert_eq!(judge(&expectation, &[&large], known), (true, true));
        assert_eq!(judge(&expectation, &[&large[1..]], known), (true, false));
    }
}
