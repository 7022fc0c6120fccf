//! Tables of stored results.

use super::curves::{self, Curve};
use super::plot;
use super::results::Results;
use super::verdict::Verdict;
use crate::BoxError;
use std::path::Path;

/// Prints the names and steps of all curves.
pub fn list() {
    for curve in curves::all() {
        println!("{:<30}{}: {}", curve.name, curve.unit, joined(curve.steps));
    }
}

/// Prints the stored results of the curves that the patterns select, and writes the plots again. Returns whether each of these
/// curves has all its steps, and the first server has passed.
pub fn report(patterns: &[&str], directory: &Path) -> Result<bool, BoxError> {
    let mut has_passed = true;
    for curve in curves::select(patterns)? {
        if let Some(results) = Results::load(directory, &curve)? {
            has_passed &= print_curve(&curve, &results) && missing_steps(&results).is_empty();
        } else {
            println!("{}: not measured\n", curve.name);
            has_passed = false;
        }
    }
    write_files(directory)?;
    Ok(has_passed)
}

/// Prints each experiment and the verdict. Returns whether the first server has passed the steps that were measured.
pub fn print_curve(curve: &Curve, results: &Results) -> bool {
    println!("{} ({})", curve.name, curve.unit);
    println!("  step  server      failed %  gap ms  elections  lost leases  ended members  commonest error");
    for step in &results.steps {
        for (server, figures) in step.rounds.iter().flat_map(|round| results.servers.iter().zip(round)) {
            println!(
                "{:>6}  {server:<10}{:>10.1}{:>8}{:>11}{:>13}{:>15}  {}",
                step.value,
                figures.failed_percent(),
                figures.longest_gap_ms,
                figures.elections,
                figures.lost_leases,
                figures.ended_members,
                figures.commonest_error
            );
        }
    }
    let verdict = Verdict::of(&results.steps);
    let ([judged, reference], [judged_point, reference_point]) = (&results.servers, breaking_points(&verdict));
    println!("breaking points: {judged} {judged_point}, {reference} {reference_point}");
    println!("{}: {judged} {}\n", curve.name, describe(&verdict, results));
    verdict.has_passed()
}

/// Writes `table.md`, and `GROUP.svg` for each group of curves, from all results in the directory.
pub fn write_files(directory: &Path) -> Result<(), BoxError> {
    let mut measured = Vec::new();
    for curve in curves::all() {
        measured.extend(Results::load(directory, &curve)?.map(|results| (curve, results)));
    }
    for group in measured.chunk_by(|(a, _), (b, _)| a.group == b.group) {
        std::fs::write(directory.join(format!("{}.svg", group[0].0.group)), plot::draw(group)?)?;
    }
    let tables = measured.chunk_by(|(_, a), (_, b)| a.servers == b.servers).map(table_of_breaking_points);
    if !measured.is_empty() {
        std::fs::write(directory.join("table.md"), Vec::from_iter(tables).join("\n"))?;
    }
    Ok(())
}

/// There is at least one curve, and all have the same servers.
fn table_of_breaking_points(curves: &[(Curve, Results)]) -> String {
    let [judged, reference] = &curves[0].1.servers;
    let mut text = format!("| curve | unit | {judged} | {reference} | verdict |\n|---|---|--:|--:|---|\n");
    for (curve, results) in curves {
        let verdict = Verdict::of(&results.steps);
        let points = breaking_points(&verdict).join(" | ");
        text += &format!("| `{}` | {} | {points} | {} |\n", curve.name, curve.unit, describe(&verdict, results));
    }
    text
}

fn breaking_points(verdict: &Verdict) -> [String; 2] {
    verdict.breaking_points.map(|point| point.map_or_else(|| "none".to_owned(), |step| step.to_string()))
}

fn describe(verdict: &Verdict, results: &Results) -> String {
    let about = |what: &str, steps: &[u64]| (!steps.is_empty()).then(|| format!("{what} {}", joined(steps)));
    let parts = [
        verdict.has_passed().then(|| "passes".to_owned()),
        about("is WORSE at", &verdict.worse),
        verdict.breaks_earlier.then(|| "breaks EARLIER".to_owned()),
        about("is IN DOUBT at", &verdict.in_doubt),
        about("was not measured at", &missing_steps(results)),
    ];
    Vec::from_iter(parts.into_iter().flatten()).join("; ")
}

fn missing_steps(results: &Results) -> Vec<u64> {
    results.steps.iter().filter(|step| step.rounds.is_empty()).map(|step| step.value).collect()
}

fn joined(steps: &[u64]) -> String {
    Vec::from_iter(steps.iter().map(u64::to_string)).join(", ")
}
