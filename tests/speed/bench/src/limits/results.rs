//! The figures of a curve, and the file `NAME.tsv` that keeps them between runs.

use super::curves::Curve;
use crate::BoxError;
use disk::RealDisk;
use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

const HEADER: &str =
    "step\tserver\trequests\tfailed\tlongest gap ms\telections\tlost leases\tended members\tcommonest error";

/// The outcome of one experiment. As text, its fields are separated by tabs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// It is never zero.
    pub requests: u64,
    pub failed: u64,
    /// The longest time in which no write was acknowledged.
    pub longest_gap_ms: u64,
    /// The growth of the term, so elections without a winner count too.
    pub elections: u64,
    pub lost_leases: u64,
    /// The members whose processes have ended, apart from one that the experiment has killed.
    pub ended_members: u64,
    pub commonest_error: String,
}

impl Figures {
    pub fn failed_percent(&self) -> f64 {
        100.0 * self.failed as f64 / self.requests as f64
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        let Figures { requests, failed, longest_gap_ms, elections, lost_leases, ended_members, commonest_error } = self;
        let error = commonest_error.replace(['\t', '\n'], " ");
        write!(out, "{requests}\t{failed}\t{longest_gap_ms}\t{elections}\t{lost_leases}\t{ended_members}\t{error}")
    }
}

impl FromStr for Figures {
    type Err = BoxError;

    fn from_str(line: &str) -> Result<Figures, BoxError> {
        let mut fields = line.split('\t');
        let mut number = || -> Result<u64, BoxError> { Ok(fields.next().ok_or("a figure is missing")?.parse()?) };
        let figures = Figures {
            requests: number()?,
            failed: number()?,
            longest_gap_ms: number()?,
            elections: number()?,
            lost_leases: number()?,
            ended_members: number()?,
            commonest_error: fields.next().unwrap_or_default().to_owned(),
        };
        if figures.requests == 0 { Err("there were no requests".into()) } else { Ok(figures) }
    }
}

/// An experiment of the judged server, and one of the reference.
pub type Round = [Figures; 2];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub value: u64,
    /// It is empty if the step has not been measured.
    pub rounds: Vec<Round>,
}

impl Step {
    /// The median experiment of a server by its failed requests. Of two experiments, this is the better one.
    pub fn median(&self, server: usize) -> Option<&Figures> {
        let mut experiments = Vec::from_iter(self.rounds.iter().map(|round| &round[server]));
        experiments.sort_by(|a, b| a.failed_percent().total_cmp(&b.failed_percent()));
        experiments.get(experiments.len().checked_sub(1)? / 2).copied()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Results {
    /// The names of the judged server and of the reference.
    pub servers: [String; 2],
    /// All steps of the curve, in its order.
    pub steps: Vec<Step>,
}

impl Results {
    pub fn new(servers: [String; 2], curve: &Curve) -> Results {
        Results { servers, steps: curve.steps.iter().map(|&value| Step { value, rounds: Vec::new() }).collect() }
    }

    /// Returns `None` if the curve has no file in the directory.
    pub fn load(directory: &Path, curve: &Curve) -> Result<Option<Results>, BoxError> {
        let file = file(directory, curve);
        if !file.try_exists()? {
            return Ok(None);
        }
        let results = Results::parse(&std::fs::read_to_string(&file)?, curve);
        Ok(Some(results.map_err(|why| format!("{}: {why}", file.display()))?))
    }

    pub fn save(&self, directory: &Path, curve: &Curve) -> Result<(), BoxError> {
        // The run of another curve may read the file at any time.
        let (file, temporary) = (file(directory, curve), directory.join(format!("{}.tmp", curve.name)));
        let write = |new: Arc<dyn disk::File>| new.write_all_at(0, self.text().as_bytes());
        Ok(disk::write_and_rename(&RealDisk, &file, &temporary, 0o666, write)?)
    }

    /// Each round has two lines.
    fn text(&self) -> String {
        let mut text = format!("{HEADER}\n");
        for step in &self.steps {
            for (server, figures) in step.rounds.iter().flat_map(|round| self.servers.iter().zip(round)) {
                text += format!("{}\t{server}\t{figures}", step.value).trim_end();
                text += "\n";
            }
        }
        text
    }

    fn parse(text: &str, curve: &Curve) -> Result<Results, BoxError> {
        let lines = text.lines().skip(1).map(parse_line).collect::<Result<Vec<_>, _>>()?;
        let (rounds @ [[(_, judged, _), (_, reference, _)], ..], []) = lines.as_chunks::<2>() else {
            return Err("the lines don't form whole rounds".into());
        };
        let mut results = Results::new([judged.to_string(), reference.to_string()], curve);
        for [first, second] in rounds {
            if first.0 != second.0 || (&first.1, &second.1) != (judged, reference) {
                return Err(format!("the lines of step {} don't form a round", first.0).into());
            }
            let step = results.steps.iter_mut().find(|step| step.value == first.0);
            let step = step.ok_or_else(|| format!("the curve has no step {}", first.0))?;
            step.rounds.push([first.2.clone(), second.2.clone()]);
        }
        Ok(results)
    }
}

/// Returns the step, the server and its figures.
fn parse_line(line: &str) -> Result<(u64, &str, Figures), BoxError> {
    let [step, server, figures] = line.splitn(3, '\t').collect::<Vec<_>>()[..] else {
        return Err(format!("this line is too short: {line}").into());
    };
    Ok((step.parse()?, server, figures.parse()?))
}

fn file(directory: &Path, curve: &Curve) -> PathBuf {
    directory.join(format!("{}.tsv", curve.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_read_back_and_a_damaged_file_is_refused() {
        let curve = &super::super::curves::all()[0];
        let mut results = Results::new(["a".into(), "b".into()], curve);
        let good = Figures { requests: 100, longest_gap_ms: 7, ..Figures::default() };
        let bad = Figures {
            failed: 1,
            elections: 2,
            lost_leases: 3,
            ended_members: 4,
            commonest_error: "no leader".into(),
            ..good.clone()
        };
        results.steps[1].rounds = vec![[good.clone(), bad.clone()], [bad, good]];
        let text = results.text();
        assert_eq!(Results::parse(&text, curve).unwrap(), results);
        let without_last_line = text.trim_end().rsplit_once('\n').unwrap().0;
        assert!(Results::parse(without_last_line, curve).is_err());
        assert!(Results::parse(&text.replacen("\tb\t", "\tc\t", 1), curve).is_err());
    }
}
