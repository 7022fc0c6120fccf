//! A picture of one run, as SVG: latency, file size, memory and CPU over time, with incidents and compactions marked.

use super::results::{Interval, Results};
use super::verdict::{self, P99_MS_MAX};
use crate::BoxError;
use crate::plot::{Axis, Band, Line, Panel, Picture};

const GIB: f64 = (1 << 30) as f64;

/// The name of a line, and its value in an interval.
type Figure = (&'static str, fn(&Interval) -> f64);

/// The title of each panel, and its lines. The first has a logarithmic axis, and shows the limit.
const PANELS: [(&str, &[Figure]); 4] = [
    ("p99 latency, ms", &[("writes", |i| i.write_p99_ms), ("watch events", |i| i.watch_p99_ms)]),
    ("database file, GiB", &[("", |i| i.peaks.file_bytes as f64 / GIB)]),
    ("private memory of a member, GiB", &[("", |i| i.peaks.private_bytes as f64 / GIB)]),
    ("CPU, cores", &[("members", |i| i.cpu.members / i.secs()), ("load generator", |i| i.cpu.generator / i.secs())]),
];

pub fn draw(results: &Results) -> Result<String, BoxError> {
    let band = |name, start_secs: f64, end_secs: f64| Band { name, range: start_secs / 60.0..end_secs / 60.0 };
    let compactions = results.compactions.iter().map(|c| band(None, c.start_secs, c.end_secs));
    let incidents = results.incidents.iter().map(|i| band(Some(i.incident.name()), i.start_secs, i.end_secs));
    let bands = Vec::from_iter(compactions.chain(incidents));
    let mut panels = Vec::new();
    for (index, (title, figures)) in PANELS.into_iter().enumerate() {
        let lines = Vec::from_iter(figures.iter().map(|figure| line(figure, results)));
        let highest = lines.iter().flat_map(|line| &line.points).map(|(_, value)| *value).fold(0.0, f64::max);
        let (y, limit) = match index {
            0 => (Axis::logarithmic("", 1.0, highest.max(1000.0)), Some(P99_MS_MAX)),
            _ => (Axis::linear("", (highest * 1.15).max(0.01), 5), None),
        };
        let x_name = if index + 1 == PANELS.len() { "minutes; grey bands are compactions" } else { "" };
        let x = Axis::linear(x_name, results.plan.length.as_secs_f64() / 60.0, 12);
        panels.push(Panel { title: title.to_owned(), x, y, lines, has_markers: false, limit, bands: bands.clone() });
    }
    let verdict = if verdict::is_carried(results) { "carried" } else { "not carried" };
    let title = format!("{}, {verdict}", results.title());
    Picture { title: &title, machine: &results.machine, panels, columns: 1, panel_size: (760, 170) }.draw()
}

/// A figure holds for its whole interval, so the line has steps.
fn line((name, value): &Figure, results: &Results) -> Line {
    let step = |i: &Interval| [i.start_secs, i.end_secs].map(|secs| (secs / 60.0, value(i)));
    Line { name: (*name).to_owned(), points: results.intervals.iter().flat_map(step).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plot_names_the_run_its_panels_and_its_incidents() {
        let mut results = verdict::tests::good_hour();
        let svg = draw(&results).unwrap();
        let titles = PANELS.iter().map(|(title, _)| *title);
        for text in titles.chain(["ours: 100 % of load A for 60 min, carried", "2 cores", "kill"]) {
            assert!(svg.contains(&format!("\n{text}\n")), "{text} is missing: {svg}");
        }
        results.intervals.clear();
        assert!(!draw(&results).unwrap().contains("NaN"));
    }
}
