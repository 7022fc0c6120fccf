//! Remembers what has passed on which commit, and what it took. `tests/install` adds its costs to the same file.

use super::cost::Line;
use super::verdict::{Outcome, Verdict};
use super::{history, machine};
use crate::BoxError;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The remark of a line that withdraws the earlier passes of a form.
const FAILED: &str = "failed";

pub struct Journal {
    pub path: PathBuf,
    /// What is being tested: a commit and a round of seeds. `None` if the files differ from the commit.
    pub subject: Option<String>,
    /// The lines of earlier runs.
    text: String,
}

impl Journal {
    pub fn open() -> Result<Journal, BoxError> {
        let cache = machine::cache()?;
        let path = cache.join("journal.txt");
        let text = std::fs::create_dir_all(cache).and_then(|()| io::read_to_string(open_file(&path)?));
        let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Journal { path, subject: subject(), text })
    }

    /// A line that is not understood was cut off by a crash. Its suite just runs again.
    fn lines(&self) -> impl DoubleEndedIterator<Item = Line<'_>> {
        self.text.lines().filter_map(Line::parse)
    }

    /// The costs of all that has passed, oldest first.
    pub fn measurements(&self) -> impl Iterator<Item = Line<'_>> {
        self.lines().filter(|line| line.remark != FAILED).map(|line| Line { remark: "", ..line })
    }

    /// Whether the form has passed on the present subject, and has not failed since.
    pub fn has_passed(&self, kind: &str, name: &str) -> bool {
        let newest_first = self.lines().rev().filter(|line| (line.kind, line.name) == (kind, name));
        newest_first.take_while(|line| line.remark != FAILED).any(|line| Some(line.remark) == self.subject.as_deref())
    }

    pub fn add(&mut self, kind: &str, outcome: &Outcome) -> io::Result<()> {
        let Some(cost) = outcome.cost else { return Ok(()) };
        // After an edit or a checkout during the run, nobody knows which files the builds and suites have read.
        if self.subject != subject() {
            self.subject = None;
        }
        let remark = match outcome.verdict {
            Verdict::Passed => self.subject.as_deref().unwrap_or(""),
            Verdict::Unchecked(_) => "",
            Verdict::Skipped(_) => return Ok(()),
            Verdict::Failed(_) => FAILED,
        };
        let line = format!("{}\n", Line { kind, name: outcome.name, cost, remark });
        open_file(&self.path)?.write_all(line.as_bytes())
    }
}

fn open_file(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).read(true).open(path)
}

fn subject() -> Option<String> {
    let round = std::env::var("QUORATE_SEED_ROUND").ok().filter(|round| !round.is_empty());
    Some(format!("{}/{}", history::clean_commit()?, round.as_deref().unwrap_or("0")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn journal(subject: Option<&str>, text: &str) -> Journal {
        Journal { path: PathBuf::new(), subject: subject.map(str::to_owned), text: text.to_owned() }
    }

    #[test]
    fn a_pass_counts_only_for_its_form_commit_and_seeds() {
        let text = "full a 1 1 c1/0\nfull a 1 1 c2/0\nshort b 1 1 c1/0\nfull c 1 1 c1/7\nfull d 1 1\nfull e 1";
        let passed = |subject| ["a", "b", "c", "d", "e"].map(|name| journal(subject, text).has_passed("full", name));
        assert_eq!(passed(Some("c1/0")), [true, false, false, false, false]);
        assert_eq!(passed(Some("c3/0")), [false; 5]);
        assert_eq!(passed(None), [false; 5]);
    }

    #[test]
    fn a_failure_withdraws_a_pass_and_is_no_measurement() {
        let journal = journal(Some("c/0"), "full a 9 9 c/0\nfull a 1 1 failed\nfull b 1 1 failed\nfull b 8 8 c/0\n");
        assert_eq!(["a", "b"].map(|name| journal.has_passed("full", name)), [false, true]);
        assert_eq!(journal.measurements().map(|line| line.cost.secs).collect::<Vec<_>>(), [9, 8]);
    }
}
