//! Line plots as SVG. A picture has one or more panels, each with its own axes.

use crate::BoxError;
use plotters::coord::Shift;
use plotters::coord::ranged1d::{KeyPointHint, NoDefaultFormatting, ValueFormatter};
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};
use std::ops::Range;

/// The height of the title of a picture, and of the title and legend of a panel. They are above the axes, so that they
/// cover no data.
const HEADER_HEIGHT: u32 = 30;
const LEGEND_HEIGHT: u32 = 24;
/// The space beside the axes. The last label of the x-axis is centred on its end.
const LEFT: u32 = 76;
const RIGHT: u32 = 32;
const BOTTOM: u32 = 40;
const COLOURS: [RGBColor; 4] =
    [RGBColor(0x0b, 0x6e, 0x4f), RGBColor(0xc1, 0x29, 0x2e), RGBColor(0xb8, 0x7a, 0x00), RGBColor(0x3d, 0x5a, 0x80)];
const GREY: RGBColor = RGBColor(0x66, 0x66, 0x66);
const GRID: RGBColor = RGBColor(0xdd, 0xdd, 0xdd);
const FONT: (&str, i32) = ("sans-serif", 13);
/// The usual width of a character of [`FONT`].
const CHARACTER_WIDTH: i32 = 7;
/// The space between the data and the ends of an axis with a tick at each value, as a factor.
const PADDING: f64 = 1.15;
/// With more ticks than this, a logarithmic axis has only powers of ten.
const TICKS_MAX: usize = 9;
/// A band takes at least this share of the x-axis, so that even the shortest is visible.
const BAND_SHARE_MIN: f64 = 1.0 / 350.0;

pub struct Picture<'a> {
    pub title: &'a str,
    /// The machine on which the values were measured.
    pub machine: &'a str,
    /// They fill the rows from left to right.
    pub panels: Vec<Panel>,
    pub columns: usize,
    /// In pixels.
    pub panel_size: (u32, u32),
}

pub struct Panel {
    pub title: String,
    pub x: Axis,
    pub y: Axis,
    pub lines: Vec<Line>,
    /// Whether each point of a line has a marker.
    pub has_markers: bool,
    /// A value of y at which a dashed line is drawn.
    pub limit: Option<f64>,
    pub bands: Vec<Band>,
}

pub struct Line {
    /// A line without a name is not in the legend.
    pub name: String,
    pub points: Vec<(f64, f64)>,
}

/// A shaded range of x. One with a name is coloured, and the others are grey.
#[derive(Clone)]
pub struct Band {
    pub name: Option<&'static str>,
    pub range: Range<f64>,
}

#[derive(Clone)]
pub struct Axis {
    pub name: String,
    pub range: Range<f64>,
    /// Turns a value into a number that grows evenly along the axis.
    pub scale: fn(f64) -> f64,
    /// The values that have a line of the grid, with their labels.
    pub ticks: Vec<(f64, String)>,
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

impl Picture<'_> {
    pub fn draw(&self) -> Result<String, BoxError> {
        let rows = self.panels.len().div_ceil(self.columns);
        let width = self.panel_size.0 * self.columns as u32;
        let mut svg = String::new();
        {
            let size = (width, HEADER_HEIGHT + self.panel_size.1 * rows as u32);
            let area = SVGBackend::with_string(&mut svg, size).into_drawing_area();
            area.fill(&WHITE)?;
            let (header, body) = area.split_vertically(HEADER_HEIGHT);
            header.draw(&Text::new(self.title, (16, 8), ("sans-serif", 17)))?;
            let grey = FONT.into_font().color(&GREY).pos(Pos::new(HPos::Right, VPos::Top));
            header.draw(&Text::new(self.machine, ((width - RIGHT) as i32, 12), grey))?;
            for (area, panel) in body.split_evenly((rows, self.columns)).iter().zip(&self.panels) {
                panel.draw_legend(area)?;
                panel.draw(area)?;
            }
            area.present()?;
        }
        Ok(svg)
    }
}

impl Panel {
    /// A panel with markers, and without a limit or bands.
    pub fn new(title: &str, x: Axis, y: Axis, lines: Vec<Line>) -> Panel {
        Panel { title: title.to_owned(), x, y, lines, has_markers: true, limit: None, bands: Vec::new() }
    }

    /// The title is at the left, and the names of the lines are at the right.
    fn draw_legend(&self, area: &Area<'_>) -> Result<(), BoxError> {
        area.draw(&Text::new(self.title.as_str(), (LEFT as i32, 5), FONT))?;
        let mut x = (area.dim_in_pixel().0 - RIGHT) as i32;
        for (index, line) in self.lines.iter().enumerate().rev().filter(|(_, line)| !line.name.is_empty()) {
            x -= 36 + CHARACTER_WIDTH * line.name.chars().count() as i32;
            area.draw(&PathElement::new([(x + 10, 10), (x + 30, 10)], line_style(index)))?;
            if self.has_markers {
                draw_marker(area, (x + 20, 10), index)?;
            }
            area.draw(&Text::new(line.name.as_str(), (x + 36, 5), FONT))?;
        }
        Ok(())
    }

    fn draw(&self, area: &Area<'_>) -> Result<(), BoxError> {
        let mut chart = ChartBuilder::on(area)
            .margin_top(LEGEND_HEIGHT)
            .margin_right(RIGHT)
            .x_label_area_size(BOTTOM)
            .y_label_area_size(LEFT)
            .build_cartesian_2d(self.x.clone(), self.y.clone())?;
        chart
            .configure_mesh()
            .x_desc(&self.x.name)
            .y_desc(&self.y.name)
            .label_style(FONT)
            .axis_desc_style(FONT)
            .bold_line_style(GRID)
            .draw()?;
        let (x, y) = (&self.x.range, &self.y.range);
        for Band { name, range } in &self.bands {
            let (left, right) = (range.start, range.end.max(range.start + (x.end - x.start) * BAND_SHARE_MIN));
            let colour = if name.is_some() { COLOURS[2].mix(0.35) } else { GREY.mix(0.25) };
            chart.draw_series([Rectangle::new([(left, y.start), (right, y.end)], colour.filled())])?;
            chart.draw_series(name.map(|name| EmptyElement::at((left, y.end)) + Text::new(name, (5, 3), FONT)))?;
        }
        if let Some(limit) = self.limit {
            chart.draw_series(DashedLineSeries::new([(x.start, limit), (x.end, limit)], 4, 3, BLACK.into()))?;
        }
        let base = area.get_base_pixel();
        for (index, line) in self.lines.iter().enumerate() {
            chart.draw_series(LineSeries::new(line.points.iter().copied(), line_style(index)))?;
            for point in line.points.iter().filter(|_| self.has_markers) {
                let (x, y) = chart.backend_coord(point);
                draw_marker(area, (x - base.0, y - base.1), index)?;
            }
        }
        Ok(())
    }
}

/// Every second line is thinner and has other markers. So two lines are visible where they are equal, and readers who
/// cannot distinguish the colours can tell them apart.
fn line_style(index: usize) -> ShapeStyle {
    COLOURS[index % COLOURS.len()].stroke_width(if index.is_multiple_of(2) { 3 } else { 1 })
}

fn draw_marker(area: &Area<'_>, at: (i32, i32), index: usize) -> Result<(), BoxError> {
    let style = line_style(index).filled();
    if index.is_multiple_of(2) {
        Ok(area.draw(&Circle::new(at, 5, style))?)
    } else {
        Ok(area.draw(&TriangleMarker::new(at, 5, style))?)
    }
}

impl Axis {
    /// An axis from 0 to `end`, with at most this many steps between its ticks.
    pub fn linear(name: &str, end: f64, steps_max: u32) -> Axis {
        let least = end / f64::from(steps_max);
        let step = round_numbers(least, least, &[1.0, 2.0, 5.0]).into_iter().find(|step| *step >= least);
        let step = step.unwrap_or(least);
        let ticks = (0..=steps_max).map(|count| f64::from(count) * step).filter(|tick| *tick <= end);
        Axis { name: name.to_owned(), range: 0.0..end, scale: |value| value, ticks: labelled(ticks) }
    }

    /// A logarithmic axis between round numbers that enclose `min` and `max`.
    pub fn logarithmic(name: &str, min: f64, max: f64) -> Axis {
        let ticks = ticks(min, max);
        let range = ticks[0]..ticks[ticks.len() - 1];
        Axis { name: name.to_owned(), range, scale: f64::log10, ticks: labelled(ticks) }
    }

    /// A logarithmic axis with a tick at each value. There is at least one, and they ascend.
    pub fn logarithmic_at(name: &str, values: Vec<f64>) -> Axis {
        let range = values[0] / PADDING..values[values.len() - 1] * PADDING;
        Axis { name: name.to_owned(), range, scale: f64::log10, ticks: labelled(values) }
    }
}

impl Ranged for Axis {
    type FormatOption = NoDefaultFormatting;
    type ValueType = f64;

    /// A value beyond the axis is drawn at its end.
    fn map(&self, value: &f64, (first, last): (i32, i32)) -> i32 {
        let Range { start, end } = self.range;
        let [start, end, value] = [start, end, value.clamp(start, end)].map(self.scale);
        first + (f64::from(last - first) * (value - start) / (end - start)).round() as i32
    }

    fn key_points<Hint: KeyPointHint>(&self, hint: Hint) -> Vec<f64> {
        let is_for_fine_grid = hint.weight().allow_light_points();
        self.ticks.iter().map(|(value, _)| *value).filter(|_| !is_for_fine_grid).collect()
    }

    fn range(&self) -> Range<f64> {
        self.range.clone()
    }
}

impl ValueFormatter<f64> for Axis {
    fn format_ext(&self, value: &f64) -> String {
        self.ticks.iter().find(|(tick, _)| tick == value).map(|(_, label)| label.clone()).unwrap_or_default()
    }
}

fn labelled(ticks: impl IntoIterator<Item = f64>) -> Vec<(f64, String)> {
    ticks.into_iter().map(|tick| (tick, number(tick))).collect()
}

/// The ticks of a logarithmic axis, from at most `min` to at least `max`.
fn ticks(min: f64, max: f64) -> Vec<f64> {
    let fine = round_numbers(min, max, &[1.0, 2.0, 5.0]);
    if fine.len() <= TICKS_MAX { fine } else { round_numbers(min, max, &[1.0]) }
}

/// Powers of ten times these factors, from at most `min` to at least `max`.
fn round_numbers(min: f64, max: f64, factors: &[f64]) -> Vec<f64> {
    let decades = min.log10().floor() as i32..=max.log10().ceil() as i32;
    let all: Vec<f64> =
        decades.flat_map(|power| factors.iter().map(move |factor| factor * 10f64.powi(power))).collect();
    let first = all.iter().rposition(|tick| *tick <= min).unwrap_or(0);
    let last = all.iter().position(|tick| *tick >= max && *tick > all[first]).unwrap_or(all.len() - 1);
    all[first..=last].to_vec()
}

/// A number with separators between thousands, or with up to three decimals.
fn number(value: f64) -> String {
    if value < 10.0 {
        return format!("{value:.3}").trim_end_matches('0').trim_end_matches('.').to_owned();
    }
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index) % 3 == 0 {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_enclose_the_values() {
        assert_eq!(ticks(3.0, 40.0), [2.0, 5.0, 10.0, 20.0, 50.0]);
        assert_eq!(ticks(3.0, 40_000.0), [1.0, 10.0, 100.0, 1000.0, 10_000.0, 100_000.0]);
        let labels = |axis: Axis| Vec::from_iter(axis.ticks.into_iter().map(|(_, label)| label));
        assert_eq!(labels(Axis::linear("", 0.7, 4)), ["0", "0.2", "0.4", "0.6"]);
        assert_eq!([number(0.05), number(5.0), number(65_536.0), number(1e7)], ["0.05", "5", "65,536", "10,000,000"]);
    }
}
