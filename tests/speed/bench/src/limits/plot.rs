//! A picture with a small plot for each curve of a group, as SVG. It shows the failed requests of each step's median round.

use super::curves::Curve;
use super::results::Results;
use crate::BoxError;
use crate::plot::{Axis, Line, Panel, Picture};

/// A server breaks if more than this share of the requests fails.
const LIMIT_PERCENT: f64 = 1.0;

/// Draws at least one curve. All have the same servers.
pub fn draw(curves: &[(Curve, Results)]) -> Result<String, BoxError> {
    let panels = curves.iter().map(|(curve, results)| panel(curve, results)).collect();
    let columns = if curves.len().is_multiple_of(3) { 3 } else { curves.len().min(2) };
    Picture { title: "Failed requests", machine: "", panels, columns, panel_size: (420, 190) }.draw()
}

/// The steps are evenly spaced, with the worst at the right.
fn panel(curve: &Curve, results: &Results) -> Panel {
    let x = Axis {
        name: curve.unit.to_owned(),
        range: 0.0..(curve.steps.len() - 1) as f64,
        scale: |index| index,
        ticks: curve.steps.iter().enumerate().map(|(index, step)| (index as f64, step.to_string())).collect(),
    };
    let ticks = [0.0, 1.0, 10.0, 100.0].map(|percent| (percent, format!("{percent} %"))).to_vec();
    let y = Axis { name: String::new(), range: 0.0..100.0, scale: height, ticks };
    let line = |(server, name): (usize, &String)| {
        let steps = results.steps.iter().enumerate();
        let points = steps.filter_map(|(index, step)| Some((index as f64, step.median(server)?.failed_percent())));
        Line { name: name.clone(), points: points.collect() }
    };
    let lines = results.servers.iter().enumerate().map(line).collect();
    Panel { limit: Some(LIMIT_PERCENT), ..Panel::new(&curve.name, x, y, lines) }
}

/// The scale is linear up to 1 %, where a server breaks, and logarithmic above.
fn height(percent: f64) -> f64 {
    if percent <= 1.0 { percent } else { 1.0 + percent.log10() }
}

#[cfg(test)]
mod tests {
    use super::super::curves;
    use super::super::results::Figures;
    use super::*;

    #[test]
    fn a_plot_names_its_curve_its_servers_and_each_step() {
        for curve in curves::all() {
            let mut results = Results::new(["first".into(), "second".into()], &curve);
            let figures = Figures { requests: 2, failed: 1, ..Figures::default() };
            results.steps[1].rounds.push([figures.clone(), figures]);
            let svg = draw(&[(curve.clone(), results)]).unwrap();
            let names = [&curve.name, curve.unit, "first", "second"].map(String::from);
            for text in names.into_iter().chain(curve.steps.iter().map(u64::to_string)) {
                assert!(svg.contains(&format!("\n{text}\n")), "{text} is missing: {svg}");
            }
        }
    }
}
