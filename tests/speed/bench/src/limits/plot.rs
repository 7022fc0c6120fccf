//! A picture with a small plot for each curve of a group, as SVG. It shows the failed requests of each step's median round.

use super::curves::Curve;
use super::results::Results;
use crate::BoxError;
use crate::plot::{COLOURS, GRID};
use plotters::coord::Shift;
use plotters::prelude::*;

const PANEL_SIZE: (u32, u32) = (300, 176);
const LEGEND_HEIGHT: u32 = 28;
const TITLE_HEIGHT: u32 = 34;
const LABEL_WIDTH: u32 = 52;
const FONT: (&str, i32) = ("sans-serif", 12);
/// The labels of the y-axis, at the heights 0 to 3.
const SHARES: [&str; 4] = ["0", "1 %", "10 %", "100 %"];
/// Each server with the radius of its markers. The reference comes first and is larger, so that both are visible where they are equal.
const MARKERS: [(usize, u32); 2] = [(1, 5), (0, 3)];

/// Draws at least one curve. All have the same servers.
pub fn draw(curves: &[(Curve, Results)]) -> Result<String, BoxError> {
    let columns = if curves.len().is_multiple_of(3) { 3 } else { curves.len().min(2) };
    let rows = curves.len().div_ceil(columns);
    let mut svg = String::new();
    {
        let size = (PANEL_SIZE.0 * columns as u32, LEGEND_HEIGHT + PANEL_SIZE.1 * rows as u32);
        let area = SVGBackend::with_string(&mut svg, size).into_drawing_area();
        area.fill(&WHITE)?;
        let (legend, panels) = area.split_vertically(LEGEND_HEIGHT);
        legend.draw(&Text::new("failed requests:", (8, 9), FONT))?;
        for (server, radius) in MARKERS {
            let left = 122 + 85 * server as i32;
            legend.draw(&Circle::new((left, 14), radius, COLOURS[server].filled()))?;
            legend.draw(&Text::new(curves[0].1.servers[server].as_str(), (left + 9, 9), FONT))?;
        }
        for (panel, (curve, results)) in panels.split_evenly((rows, columns)).iter().zip(curves) {
            draw_panel(panel, curve, results)?;
        }
        area.present()?;
    }
    Ok(svg)
}

/// The steps are evenly spaced, with the worst at the right.
fn draw_panel(panel: &DrawingArea<SVGBackend<'_>, Shift>, curve: &Curve, results: &Results) -> Result<(), BoxError> {
    let (title, body) = panel.split_vertically(TITLE_HEIGHT);
    title.draw(&Text::new(curve.name.as_str(), (LABEL_WIDTH as i32, 18), ("sans-serif", 15)))?;
    let last_step = curve.steps.len() - 1;
    let mut chart = ChartBuilder::on(&body)
        .margin_top(8)
        .margin_right(20)
        .x_label_area_size(36)
        .y_label_area_size(LABEL_WIDTH)
        .build_cartesian_2d(0..last_step, 0.0..3.0)?;
    chart
        .configure_mesh()
        .x_labels(curve.steps.len())
        .y_labels(SHARES.len())
        .x_label_formatter(&|index| curve.steps[*index].to_string())
        .y_label_formatter(&|height| SHARES[*height as usize].to_owned())
        .x_desc(curve.unit)
        .label_style(FONT)
        .axis_desc_style(FONT)
        .bold_line_style(GRID)
        .max_light_lines(1)
        .light_line_style(TRANSPARENT)
        .draw()?;
    chart.draw_series(DashedLineSeries::new([(0, height(1.0)), (last_step, height(1.0))], 4, 3, BLACK.into()))?;
    for (server, radius) in MARKERS {
        let (colour, steps) = (COLOURS[server], results.steps.iter().enumerate());
        let points = steps.filter_map(|(index, step)| Some((index, height(step.median(server)?.failed_percent()))));
        chart.draw_series(LineSeries::new(points.clone(), colour.stroke_width(2)))?;
        chart.draw_series(points.map(|point| Circle::new(point, radius, colour.filled())))?;
    }
    Ok(())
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
