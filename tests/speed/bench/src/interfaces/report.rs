//! Prints the results, the worst first.

use crate::cluster::Target;
use crate::table::median;
use std::fmt;

pub struct Measured {
    pub name: String,
    /// The CPU time of one repetition, for the measured program and for the reference.
    pub micros: [f64; 2],
}

impl Measured {
    fn ratio(&self) -> f64 {
        self.micros[0] / self.micros[1]
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [measured, reference] = self.micros;
        write!(out, "{:<48}{measured:>12.0}{reference:>12.0}{:>8.2}", self.name, self.ratio())
    }
}

pub fn table(servers: &[Target; 2], mut results: Vec<Measured>) -> String {
    results.sort_by(|one, other| other.ratio().total_cmp(&one.ratio()));
    let Some(worst) = results.first() else { return String::new() };
    let heading = format!("{:<48}{:>12}{:>12}{:>8}\n", "CPU us", servers[0].name, servers[1].name, "ratio");
    let lines = String::from_iter(results.iter().map(|result| format!("{result}\n")));
    let median = median(results.iter().map(Measured::ratio).collect());
    let count = results.len();
    format!("{heading}{lines}\nworst: {:.2} ({})\nmedian of {count} rows: {median:.2}\n", worst.ratio(), worst.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_row_comes_first() {
        let servers = ["ours", "etcd"].map(|name| Target { name: name.to_owned(), binary: name.into() });
        let rows = [("a", [1.0, 4.0]), ("b", [6.0, 2.0]), ("c", [50.0, 100.0])];
        let text = table(&servers, rows.map(|(name, micros)| Measured { name: name.to_owned(), micros }).into());
        assert_eq!(
            Vec::from_iter(text.split_whitespace()).join(" "),
            "CPU us ours etcd ratio b 6 2 3.00 c 50 100 0.50 a 1 4 0.25 worst: 3.00 (b) median of 3 rows: 0.50"
        );
    }
}
