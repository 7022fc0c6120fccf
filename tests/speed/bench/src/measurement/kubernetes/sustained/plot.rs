//! A picture of one run, as SVG: latency, file size, memory and CPU over time, with incidents and compactions marked.

use super::results::{Interval, Results};
use super::verdict::{self, P99_MS_MAX};
use crate::BoxError;
use crate::plot::{COLOURS, FONT, GREY, GRID, number};
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

const WIDTH: u32 = 760;
/// Holds the title, and the names of the incidents.
const HEADER_HEIGHT: u32 = 56;
const PANEL_HEIGHT: u32 = 150;
const FOOTER_HEIGHT: u32 = 24;
/// Above each panel, for its title and legend.
const LEGEND_HEIGHT: u32 = 24;
const LEFT: u32 = 64;
const RIGHT: u32 = 24;
const INCIDENT_COLOUR: RGBColor = COLOURS[2];
const GIB: f64 = (1 << 30) as f64;

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
/// The name of a line, and its value in an interval.
type Line = (&'static str, fn(&Interval) -> f64);

struct Panel {
    title: &'static str,
    lines: &'static [Line],
    /// Such a panel has a logarithmic axis, and shows the limit.
    is_latency: bool,
}

const PANELS: [Panel; 4] = [
    Panel {
        title: "p99 latency, ms",
        lines: &[("writes", |i| i.write_p99_ms), ("watch events", |i| i.watch_p99_ms)],
        is_latency: true,
    },
    Panel { title: "database file, GiB", lines: &[("", |i| i.peaks.file_bytes as f64 / GIB)], is_latency: false },
    Panel {
        title: "private memory of a member, GiB",
        lines: &[("", |i| i.peaks.private_bytes as f64 / GIB)],
        is_latency: false,
    },
    Panel {
        title: "CPU, cores",
        lines: &[("members", |i| i.cpu.members / i.secs()), ("load generator", |i| i.cpu.generator / i.secs())],
        is_latency: false,
    },
];

pub fn draw(results: &Results) -> Result<String, BoxError> {
    let mut svg = String::new();
    {
        let panels_height = PANEL_HEIGHT * PANELS.len() as u32;
        let size = (WIDTH, HEADER_HEIGHT + panels_height + FOOTER_HEIGHT);
        let area = SVGBackend::with_string(&mut svg, size).into_drawing_area();
        area.fill(&WHITE)?;
        let (header, rest) = area.split_vertically(HEADER_HEIGHT);
        let (panels, footer) = rest.split_vertically(panels_height);
        draw_header(&header, results)?;
        for (area, panel) in panels.split_evenly((PANELS.len(), 1)).iter().zip(&PANELS) {
            draw_legend(area, panel)?;
            draw_panel(area, panel, results)?;
        }
        let centred = FONT.into_font().color(&BLACK).pos(Pos::new(HPos::Center, VPos::Top));
        footer.draw(&Text::new(
            "minutes; grey bands are compactions",
            ((WIDTH + LEFT - RIGHT) as i32 / 2, 4),
            centred,
        ))?;
        area.present()?;
    }
    Ok(svg)
}

fn draw_header(area: &Area<'_>, results: &Results) -> Result<(), BoxError> {
    let verdict = if verdict::is_carried(results) { "carried" } else { "not carried" };
    area.draw(&Text::new(format!("{}, {verdict}", results.title()), (LEFT as i32, 8), ("sans-serif", 17)))?;
    let machine = FONT.into_font().color(&GREY).pos(Pos::new(HPos::Right, VPos::Top));
    area.draw(&Text::new(results.machine.as_str(), ((WIDTH - RIGHT) as i32, 12), machine))?;
    for record in &results.incidents {
        let share = (record.start_secs / results.plan.length.as_secs_f64()).min(1.0);
        let x = LEFT as i32 + (share * f64::from(WIDTH - LEFT - RIGHT)) as i32;
        area.draw(&Rectangle::new([(x, 37), (x + 2, 52)], INCIDENT_COLOUR.filled()))?;
        area.draw(&Text::new(record.incident.name(), (x + 6, 39), FONT))?;
    }
    Ok(())
}

fn draw_legend(area: &Area<'_>, panel: &Panel) -> Result<(), BoxError> {
    area.draw(&Text::new(panel.title, (LEFT as i32, 7), FONT))?;
    for (index, (name, _)) in panel.lines.iter().enumerate().filter(|(_, (name, _))| !name.is_empty()) {
        let x = (WIDTH - RIGHT) as i32 - 230 + 105 * index as i32;
        area.draw(&PathElement::new([(x, 12), (x + 20, 12)], line_style(index)))?;
        area.draw(&Text::new(*name, (x + 26, 7), FONT))?;
    }
    Ok(())
}

fn draw_panel(area: &Area<'_>, panel: &Panel, results: &Results) -> Result<(), BoxError> {
    let height = |value: f64| if panel.is_latency { value.max(1.0).log10() } else { value };
    let label = |height: &f64| number(if panel.is_latency { 10f64.powf(*height) } else { *height });
    let values = panel.lines.iter().flat_map(|(_, value)| results.intervals.iter().map(value));
    let highest = values.map(height).fold(0.0, f64::max);
    let top = if panel.is_latency { highest.ceil().max(3.0) } else { (highest * 1.15).max(0.01) };
    let end = results.plan.length.as_secs_f64() / 60.0;
    let mut chart = ChartBuilder::on(area)
        .margin_top(LEGEND_HEIGHT)
        .margin_right(RIGHT)
        .x_label_area_size(22)
        .y_label_area_size(LEFT)
        .build_cartesian_2d(0.0..end, 0.0..top)?;
    chart
        .configure_mesh()
        .x_labels(13)
        .y_labels(if panel.is_latency { top as usize + 1 } else { 5 })
        .x_label_formatter(&|minutes| number(*minutes))
        .y_label_formatter(&label)
        .label_style(FONT)
        .disable_x_mesh()
        .bold_line_style(GRID)
        .max_light_lines(1)
        .light_line_style(TRANSPARENT)
        .draw()?;
    // Even the shortest band is visible.
    let band = |start_secs: f64, end_secs: f64, style: ShapeStyle| {
        let left = start_secs / 60.0;
        Rectangle::new([(left.min(end), 0.0), ((end_secs / 60.0).max(left + end / 350.0).min(end), top)], style)
    };
    chart.draw_series(results.compactions.iter().map(|c| band(c.start_secs, c.end_secs, GREY.mix(0.25).filled())))?;
    let incident_style = INCIDENT_COLOUR.mix(0.35).filled();
    chart.draw_series(results.incidents.iter().map(|i| band(i.start_secs, i.end_secs, incident_style)))?;
    if panel.is_latency {
        let limit = [(0.0, height(P99_MS_MAX)), (end, height(P99_MS_MAX))];
        chart.draw_series(DashedLineSeries::new(limit, 4, 3, BLACK.into()))?;
    }
    for (index, (_, value)) in panel.lines.iter().enumerate() {
        // A figure holds for its whole interval, so the lines are steps.
        let step = |i: &Interval| [i.start_secs, i.end_secs].map(|secs| (secs / 60.0, height(value(i))));
        chart.draw_series(LineSeries::new(results.intervals.iter().flat_map(step), line_style(index)))?;
    }
    Ok(())
}

/// The second line is thinner, so that both are visible where they are equal, and without colours.
fn line_style(index: usize) -> ShapeStyle {
    COLOURS[index].stroke_width(if index == 0 { 3 } else { 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plot_names_the_run_its_panels_and_its_incidents() {
        let mut results = verdict::tests::good_hour();
        let svg = draw(&results).unwrap();
        let titles = PANELS.iter().map(|panel| panel.title);
        for text in titles.chain(["ours: 100 % of load A for 60 min, carried", "2 cores", "kill"]) {
            assert!(svg.contains(&format!("\n{text}\n")), "{text} is missing: {svg}");
        }
        results.intervals.clear();
        assert!(!draw(&results).unwrap().contains("NaN"));
    }
}
