//! Line plots with logarithmic axes, as SVG.

use crate::BoxError;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// The texts of a plot.
pub struct Labels<'a> {
    pub title: &'a str,
    pub x: &'a str,
    pub y: &'a str,
    /// The machine on which the values were measured.
    pub machine: &'a str,
}

/// The measurements of one program.
pub struct Series {
    pub name: String,
    pub points: Vec<(f64, f64)>,
}

const SIZE: (u32, u32) = (640, 420);
/// The height of the title and the legend, which are above the axes so that they cover no data.
const HEADER_HEIGHT: u32 = 56;
const MARGIN: i32 = 16;
pub(crate) const COLOURS: [RGBColor; 4] =
    [RGBColor(0x0b, 0x6e, 0x4f), RGBColor(0xc1, 0x29, 0x2e), RGBColor(0xb8, 0x7a, 0x00), RGBColor(0x3d, 0x5a, 0x80)];
pub(crate) const GREY: RGBColor = RGBColor(0x66, 0x66, 0x66);
pub(crate) const GRID: RGBColor = RGBColor(0xdd, 0xdd, 0xdd);
pub(crate) const FONT: (&str, i32) = ("sans-serif", 13);
/// The space between the data and the left and right ends of the x-axis, as a factor.
const X_PADDING: f64 = 1.15;
/// With more ticks than this, the y-axis has only powers of ten.
const TICKS_MAX: usize = 9;

/// Draws a plot. Returns `None` if there are no positive values.
pub fn draw(labels: &Labels<'_>, series: &[Series]) -> Result<Option<String>, BoxError> {
    let (mut x_values, mut y_values): (Vec<f64>, Vec<f64>) =
        series.iter().flat_map(|one| one.points.iter().copied()).filter(is_drawable).unzip();
    x_values.sort_by(f64::total_cmp);
    x_values.dedup();
    y_values.sort_by(f64::total_cmp);
    let (&[x_min, ..], &[.., x_max], &[y_min, ..], &[.., y_max]) =
        (&x_values[..], &x_values[..], &y_values[..], &y_values[..])
    else {
        return Ok(None);
    };
    let y_ticks = ticks(y_min, y_max);
    let (x_range, y_range) = (x_min / X_PADDING..x_max * X_PADDING, y_ticks[0]..y_ticks[y_ticks.len() - 1]);
    let mut svg = String::new();
    {
        let area = SVGBackend::with_string(&mut svg, SIZE).into_drawing_area();
        area.fill(&WHITE)?;
        let (header, body) = area.split_vertically(HEADER_HEIGHT);
        let right = (SIZE.0 as i32 - MARGIN, 34);
        let machine = FONT.into_font().color(&GREY).pos(Pos::new(HPos::Right, VPos::Top));
        header.draw(&Text::new(labels.title, (MARGIN, 8), ("sans-serif", 17)))?;
        header.draw(&Text::new(labels.machine, right, machine))?;
        let (x_count, y_count) = (x_values.len(), y_ticks.len());
        let mut chart = ChartBuilder::on(&body)
            // The last label of the axis is centred on its end.
            .margin_right(2 * MARGIN)
            .margin_top(8)
            .x_label_area_size(44)
            .y_label_area_size(76)
            .build_cartesian_2d(
                x_range.log_scale().with_key_points(x_values),
                y_range.log_scale().with_key_points(y_ticks),
            )?;
        chart
            .configure_mesh()
            .x_labels(x_count)
            .y_labels(y_count)
            .x_label_formatter(&|value| number(*value))
            .y_label_formatter(&|value| number(*value))
            .x_desc(labels.x)
            .y_desc(labels.y)
            .label_style(FONT)
            .axis_desc_style(FONT)
            .bold_line_style(GRID)
            .light_line_style(TRANSPARENT)
            .draw()?;
        let mut legend_x = MARGIN + 5;
        for (index, one) in series.iter().enumerate() {
            let colour = COLOURS[index % COLOURS.len()];
            let points = || one.points.iter().copied().filter(is_drawable);
            chart.draw_series(LineSeries::new(points(), colour.stroke_width(2)))?;
            // The markers differ too, for readers who cannot distinguish the colours.
            if index % 2 == 0 {
                chart.draw_series(points().map(|point| Circle::new(point, 4, colour.filled())))?;
                header.draw(&Circle::new((legend_x, 41), 4, colour.filled()))?;
            } else {
                chart.draw_series(points().map(|point| TriangleMarker::new(point, 6, colour.filled())))?;
                header.draw(&TriangleMarker::new((legend_x, 42), 6, colour.filled()))?;
            }
            header.draw(&Text::new(one.name.as_str(), (legend_x + 10, 34), FONT))?;
            legend_x += 34 + 8 * one.name.chars().count() as i32;
        }
        area.present()?;
    }
    Ok(Some(svg))
}

/// Whether a point has a position on logarithmic axes.
fn is_drawable(point: &(f64, f64)) -> bool {
    point.0 > 0.0 && point.1 > 0.0 && point.0.is_finite() && point.1.is_finite()
}

/// Round numbers from at most `min` to at least `max`.
fn ticks(min: f64, max: f64) -> Vec<f64> {
    let with_steps = |steps: &[f64]| -> Vec<f64> {
        let decades = min.log10().floor() as i32..=max.log10().ceil() as i32;
        let all: Vec<f64> = decades.flat_map(|power| steps.iter().map(move |step| step * 10f64.powi(power))).collect();
        let first = all.iter().rposition(|tick| *tick <= min).unwrap_or(0);
        let last = all.iter().position(|tick| *tick >= max && *tick > all[first]).unwrap_or(all.len() - 1);
        all[first..=last].to_vec()
    };
    let fine = with_steps(&[1.0, 2.0, 5.0]);
    if fine.len() <= TICKS_MAX { fine } else { with_steps(&[1.0]) }
}

/// A number with separators between thousands, or with up to three decimals.
pub(crate) fn number(value: f64) -> String {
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
    fn a_plot_names_programs_units_and_machine() {
        let one = |name: &str, points: &[(f64, f64)]| Series { name: name.to_owned(), points: points.to_vec() };
        let series = [one("a", &[(1.0, 0.5), (1000.0, 20.0)]), one("b", &[(10.0, f64::NAN), (10.0, 3.0)])];
        let labels = Labels { title: "time", x: "keys", y: "ms", machine: "2 cores" };
        let svg = draw(&labels, &series).expect("drawn").expect("there are points");
        for text in ["time", "keys", "ms", "2 cores", "a", "b", "1,000"] {
            assert!(svg.contains(&format!("\n{text}\n")), "{text} is missing: {svg}");
        }
        assert!(!svg.contains("NaN"));
        assert_eq!(draw(&labels, &[]).expect("no error"), None);
    }

    #[test]
    fn ticks_are_round_and_enclose_the_values() {
        assert_eq!(ticks(3.0, 40.0), [2.0, 5.0, 10.0, 20.0, 50.0]);
        assert_eq!(ticks(3.0, 40_000.0), [1.0, 10.0, 100.0, 1000.0, 10_000.0, 100_000.0]);
        assert_eq!([number(0.05), number(5.0), number(65_536.0), number(1e7)], ["0.05", "5", "65,536", "10,000,000"]);
    }
}
