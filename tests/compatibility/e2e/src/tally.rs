//! Counts the events of a random run, so that a run in which they did not happen fails instead of passing.

use crate::BoxError;
use std::collections::BTreeMap;
use std::fmt::Debug;

/// How often each event happened.
#[derive(Debug, Default)]
pub struct Tally(BTreeMap<String, usize>);

impl Tally {
    pub fn count(&mut self, event: &str) {
        *self.0.entry(event.to_owned()).or_default() += 1;
    }

    /// Whether each of the events has happened.
    pub fn has_all(&self, events: &[&str]) -> bool {
        events.iter().all(|event| self.0.contains_key(*event))
    }

    /// Prints the counts. Returns an error unless each of the events has happened.
    pub fn require(&self, events: &[&str]) -> Result<(), BoxError> {
        println!("    happened: {:?}", self.0);
        let missing: Vec<_> = events.iter().filter(|event| !self.0.contains_key(**event)).collect();
        if missing.is_empty() { Ok(()) } else { Err(format!("never happened in this run: {missing:?}").into()) }
    }
}

/// The name of an enum's variant.
pub fn variant(value: &impl Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_that_never_happened_is_an_error() {
        let mut tally = Tally::default();
        tally.count(&variant(&Some(1)));
        assert!(tally.has_all(&["Some"]) && tally.require(&["Some"]).is_ok());
        assert!(!tally.has_all(&["Some", "None"]));
        let error = tally.require(&["Some", "None"]).expect_err("one is missing");
        assert_eq!(error.to_string(), r#"never happened in this run: ["None"]"#);
    }
}
