//! Figures of several servers side by side, with ratios to the first.

use crate::cluster::Target;

/// The results of one measurement by name; NaN if a value is not available.
pub type Figures = Vec<(&'static str, f64)>;

/// The median of each figure.
pub fn medians(rounds: &[Figures]) -> Figures {
    let names = rounds.first().into_iter().flatten().map(|(name, _)| *name);
    let of =
        |name: &str| rounds.iter().flatten().filter(|(known, _)| *known == name).map(|(_, value)| *value).collect();
    names.map(|name| (name, median(of(name)))).collect()
}

/// Prints a table with one line per figure.
pub fn print(title: &str, targets: &[&Target], medians: &[Figures]) {
    println!("{title}");
    print!("{:<26}", "");
    targets.iter().for_each(|target| print!("{:>12}", target.name));
    let first = targets.first().map_or("", |target| &target.name);
    targets.iter().skip(1).for_each(|target| print!("{:>16}", format!("{first}/{}", target.name)));
    println!();
    for (line, (name, first)) in medians.first().into_iter().flatten().enumerate() {
        let others: Vec<f64> =
            medians[1..].iter().map(|figures| figures.get(line).map_or(f64::NAN, |(_, value)| *value)).collect();
        print!("{name:<26}{first:>12.1}");
        others.iter().for_each(|value| print!("{:>12}", shown(*value, 1)));
        others.iter().for_each(|value| print!("{:>16}", shown(first / value, 2)));
        println!();
    }
    println!();
}

fn shown(value: f64, decimals: usize) -> String {
    if value.is_finite() { format!("{value:.decimals$}") } else { "-".to_owned() }
}

/// The median; NaN if there are no values.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_the_middle_one() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert!(median(vec![]).is_nan());
        let rounds = [vec![("a", 1.0), ("b", 9.0)], vec![("a", 2.0), ("b", 7.0)], vec![("a", 3.0), ("b", 8.0)]];
        assert_eq!(medians(&rounds), vec![("a", 2.0), ("b", 8.0)]);
    }
}
