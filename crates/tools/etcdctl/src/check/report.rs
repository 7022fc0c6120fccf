//! Statistics of a load.

use std::collections::BTreeMap;
use std::time::Duration;

/// The results of all writes.
#[derive(Debug, Default)]
pub struct Report {
    seconds: Vec<f64>,
    errors: BTreeMap<String, u64>,
    /// The duration of the whole load.
    pub elapsed: Duration,
}

impl Report {
    pub fn add(&mut self, took: Duration, error: Option<String>) {
        match error {
            None => self.seconds.push(took.as_secs_f64()),
            Some(error) => *self.errors.entry(error).or_default() += 1,
        }
    }

    pub fn merge(&mut self, other: Report) {
        self.seconds.extend(other.seconds);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }

    /// Successful writes.
    pub fn writes(&self) -> usize {
        self.seconds.len()
    }

    /// The latency of the slowest write in seconds.
    pub fn slowest(&self) -> f64 {
        self.seconds.iter().copied().fold(0.0, f64::max)
    }

    /// The standard deviation of the latency in seconds.
    pub fn deviation(&self) -> f64 {
        let count = self.seconds.len().max(1) as f64;
        let mean = self.seconds.iter().sum::<f64>() / count;
        (self.seconds.iter().map(|seconds| (seconds - mean).powi(2)).sum::<f64>() / count).sqrt()
    }

    /// Lines about failed writes; empty if there are none.
    pub fn failures(&self) -> String {
        if self.errors.is_empty() {
            return String::new();
        }
        let lines = self.errors.iter().map(|(error, count)| format!("FAIL: ERROR({error}) -> {count}\n"));
        format!("FAIL: too many errors\n{}", lines.collect::<String>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics() {
        let mut report = Report::default();
        let mut other = Report::default();
        report.add(Duration::from_millis(100), None);
        other.add(Duration::from_millis(300), None);
        other.add(Duration::from_millis(900), Some("x".into()));
        report.merge(other);
        assert_eq!(report.writes(), 2);
        assert!((report.slowest() - 0.3).abs() < 1e-9 && (report.deviation() - 0.1).abs() < 1e-9);
        assert_eq!(report.failures(), "FAIL: too many errors\nFAIL: ERROR(x) -> 1\n");
        assert_eq!((Report::default().failures(), Report::default().deviation()), (String::new(), 0.0));
    }
}
