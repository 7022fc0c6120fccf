//! Repeats a measurement at growing sizes, and draws the results.

use crate::BoxError;
use crate::client::{Dataset, Operation};
use crate::cluster::{Target, Transport};
use crate::load::{Load, Pace, Until};
use crate::measurement::{Filled, Measurement, Watch};
use crate::plot::{Axis, Line, Panel, Picture};
use crate::table::{Figures, medians};
use std::path::Path;
use std::time::Duration;

struct Sweep {
    name: &'static str,
    x_name: &'static str,
    /// The sizes of the short form, and those that the full form adds.
    short: &'static [u64],
    full: &'static [u64],
    /// Builds the measurement of a size.
    measurement: fn(u64, Duration) -> Measurement,
    plots: &'static [Plot],
}

/// A figure that is drawn.
struct Plot {
    /// Its name in the table.
    figure: &'static str,
    title: &'static str,
    unit: &'static str,
}

const SWEEPS: [Sweep; 7] = [
    Sweep {
        name: "keys",
        x_name: "keys",
        short: &[1000, 10_000, 100_000],
        full: &[1_000_000, 10_000_000],
        measurement: |keys, time| filled(keys, 256, time),
        plots: &[
            Plot { figure: "range CPU us/op", title: "CPU time per read", unit: "µs" },
            Plot { figure: "put CPU us/op", title: "CPU time per put", unit: "µs" },
            Plot { figure: "resident MiB, started", title: "Memory after the start", unit: "MiB" },
            Plot { figure: "start ms", title: "Time to start", unit: "ms" },
        ],
    },
    Sweep {
        name: "value-size",
        x_name: "value size, bytes",
        short: &[16, 256, 4096, 65_536],
        full: &[1 << 20],
        measurement: |bytes, time| requests(Operation::Put, 100, bytes, 100, time),
        plots: &[
            Plot { figure: "server CPU us/op", title: "CPU time per put", unit: "µs" },
            Plot { figure: "p99 us", title: "Latency of puts (p99)", unit: "µs" },
            Plot { figure: "bytes written/op", title: "Bytes written to disk per put", unit: "bytes" },
        ],
    },
    Sweep {
        name: "clients",
        x_name: "clients",
        short: &[1, 10, 100, 1000],
        full: &[5000],
        measurement: |clients, time| requests(Operation::Put, 10_000, 256, clients, time),
        plots: &[
            Plot { figure: "server CPU us/op", title: "CPU time per put", unit: "µs" },
            Plot { figure: "requests/s", title: "Puts per second", unit: "puts/s" },
            Plot { figure: "p99 us", title: "Latency of puts (p99)", unit: "µs" },
        ],
    },
    Sweep {
        name: "watchers",
        x_name: "watchers",
        short: &[1, 10, 100, 1000, 10_000],
        full: &[100_000],
        measurement: |watchers, time| {
            let watchers = watchers as usize;
            Measurement::Watch(Watch { watchers, streams: watchers.min(10), time })
        },
        plots: &[
            Plot { figure: "server CPU us/event", title: "CPU time per event and watcher", unit: "µs" },
            Plot { figure: "p99 us", title: "Latency of events (p99)", unit: "µs" },
        ],
    },
    Sweep {
        name: "leases",
        x_name: "leases",
        short: &[1000, 10_000],
        full: &[100_000, 1_000_000],
        measurement: |leases, time| {
            let until = Until::Requests(leases);
            let load = Load { until, ..load(Operation::Grant, 1, 1, 100, time) };
            Measurement::Requests { load, members: 1 }
        },
        plots: &[
            Plot { figure: "server CPU us/op", title: "CPU time per grant of a lease", unit: "µs" },
            Plot { figure: "resident MiB", title: "Memory", unit: "MiB" },
        ],
    },
    Sweep {
        name: "database",
        x_name: "size of all values, MiB",
        short: &[16, 64, 256],
        full: &[1024, 4096, 16_384],
        measurement: |mib, time| filled(mib * 256, 4096, time),
        plots: &[
            Plot { figure: "range CPU us/op", title: "CPU time per read", unit: "µs" },
            Plot { figure: "put CPU us/op", title: "CPU time per put", unit: "µs" },
            Plot { figure: "resident MiB, started", title: "Memory after the start", unit: "MiB" },
            Plot { figure: "start ms", title: "Time to start", unit: "ms" },
        ],
    },
    Sweep {
        name: "members",
        x_name: "members",
        short: &[1, 3, 5],
        full: &[],
        measurement: |members, time| Measurement::Requests {
            load: load(Operation::Put, 10_000, 256, 100, time),
            members: members as u16,
        },
        plots: &[
            Plot { figure: "server CPU us/op", title: "CPU time of all members per put", unit: "µs" },
            Plot { figure: "requests/s", title: "Puts per second", unit: "puts/s" },
            Plot { figure: "p99 us", title: "Latency of puts (p99)", unit: "µs" },
        ],
    },
];

fn filled(keys: u64, value_bytes: usize, time: Duration) -> Measurement {
    Measurement::Filled(Filled { dataset: Dataset { keys, value_bytes }, clients: 100, time })
}

fn load(operation: Operation, keys: u64, value_bytes: u64, clients: u64, time: Duration) -> Load {
    let (clients, dataset) = (clients as usize, Dataset { keys, value_bytes: value_bytes as usize });
    let connections = clients.div_ceil(10);
    Load { operation, dataset, clients, connections, pace: Pace::Closed, until: Until::Time(time) }
}

fn requests(operation: Operation, keys: u64, value_bytes: u64, clients: u64, time: Duration) -> Measurement {
    Measurement::Requests { load: load(operation, keys, value_bytes, clients, time), members: 1 }
}

/// The options of a run.
pub struct Options<'a> {
    /// The sweeps to run; `None` for all.
    pub names: Option<Vec<&'a str>>,
    /// The largest size that is not in the short form; 0 for the short form.
    pub largest: u64,
    pub rounds: usize,
    pub time: Duration,
    pub port: u16,
    /// The directory for data and plots.
    pub directory: &'a Path,
    /// The description of the machine in the plots.
    pub machine: &'a str,
}

/// Runs the sweeps. Writes the data of each to `NAME.tsv`, and its plots.
pub async fn run(options: &Options<'_>, targets: &[Target]) -> Result<(), BoxError> {
    if let Some(unknown) = options.names.iter().flatten().find(|name| SWEEPS.iter().all(|sweep| sweep.name != **name)) {
        return Err(format!("unknown sweep {unknown}").into());
    }
    std::fs::create_dir_all(options.directory)?;
    for sweep in &SWEEPS {
        if options.names.as_ref().is_some_and(|names| !names.contains(&sweep.name)) {
            continue;
        }
        let added = sweep.full.iter().filter(|size| **size <= options.largest);
        let sizes: Vec<u64> = sweep.short.iter().chain(added).copied().collect();
        let mut table: Vec<(u64, Vec<Figures>)> = Vec::new();
        for size in sizes {
            let figures = at_size(sweep, size, options, targets).await?;
            table.push((size, figures));
            // After each size: the largest ones take an hour, and may fail.
            write(sweep, options.directory, targets, &table)?;
            draw_plots(sweep, options.directory, options.machine)?;
        }
    }
    Ok(())
}

/// Measures all targets at one size. Returns the medians of each.
async fn at_size(
    sweep: &Sweep,
    size: u64,
    options: &Options<'_>,
    targets: &[Target],
) -> Result<Vec<Figures>, BoxError> {
    let mut rounds: Vec<Vec<Figures>> = targets.iter().map(|_| Vec::new()).collect();
    for _ in 0..options.rounds {
        for (target, rounds) in targets.iter().zip(&mut rounds) {
            let figures = (sweep.measurement)(size, options.time).run(target, Transport::Plain, options.port).await;
            let figures = figures.map_err(|failure| format!("{} at {size}, {}: {failure}", sweep.name, target.name))?;
            eprintln!("{} {size} {}: {figures:?}", sweep.name, target.name);
            rounds.push(figures);
        }
    }
    Ok(rounds.iter().map(|rounds| medians(rounds)).collect())
}

fn write(sweep: &Sweep, directory: &Path, targets: &[Target], table: &[(u64, Vec<Figures>)]) -> Result<(), BoxError> {
    let mut text = format!("{}\tserver\tfigure\tvalue\n", sweep.x_name);
    for (size, all) in table {
        for (target, figures) in targets.iter().zip(all) {
            for (name, value) in figures {
                text.push_str(&format!("{size}\t{}\t{name}\t{value:.2}\n", target.name));
            }
        }
    }
    std::fs::write(directory.join(format!("{}.tsv", sweep.name)), text)?;
    Ok(())
}

/// Draws the plots of all data files in a directory.
pub fn redraw(directory: &Path, machine: &str) -> Result<(), BoxError> {
    let has_data = |sweep: &&Sweep| directory.join(format!("{}.tsv", sweep.name)).exists();
    SWEEPS.iter().filter(has_data).try_for_each(|sweep| draw_plots(sweep, directory, machine))
}

fn draw_plots(sweep: &Sweep, directory: &Path, machine: &str) -> Result<(), BoxError> {
    let data = std::fs::read_to_string(directory.join(format!("{}.tsv", sweep.name)))?;
    for plot in sweep.plots {
        let mut lines: Vec<Line> = Vec::new();
        for line in data.lines().skip(1) {
            let [size, server, figure, value] = line.split('\t').collect::<Vec<_>>()[..] else {
                return Err(format!("{}.tsv: {line}", sweep.name).into());
            };
            if figure != plot.figure {
                continue;
            }
            let point = (size.parse()?, value.parse()?);
            match lines.iter_mut().find(|one| one.name == server) {
                Some(one) => one.points.push(point),
                None => lines.push(Line { name: server.to_owned(), points: vec![point] }),
            }
        }
        let file: String =
            plot.figure.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' }).collect();
        if let Some(svg) = draw(sweep.x_name, plot, lines, machine)? {
            std::fs::write(directory.join(format!("{}-{file}.svg", sweep.name)), svg)?;
        }
    }
    Ok(())
}

/// Draws a plot with logarithmic axes. Returns `None` if there are no positive values.
fn draw(x_name: &str, plot: &Plot, mut lines: Vec<Line>, machine: &str) -> Result<Option<String>, BoxError> {
    let is_drawable = |value: f64| value > 0.0 && value.is_finite();
    lines.iter_mut().for_each(|line| line.points.retain(|(x, y)| is_drawable(*x) && is_drawable(*y)));
    let (mut sizes, mut values): (Vec<f64>, Vec<f64>) = lines.iter().flat_map(|line| line.points.clone()).unzip();
    sizes.sort_by(f64::total_cmp);
    sizes.dedup();
    values.sort_by(f64::total_cmp);
    let (Some(min), Some(max)) = (values.first(), values.last()) else { return Ok(None) };
    let panel = Panel::new("", Axis::logarithmic_at(x_name, sizes), Axis::logarithmic(plot.unit, *min, *max), lines);
    Picture { title: plot.title, machine, panels: vec![panel], columns: 1, panel_size: (640, 390) }.draw().map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plot_names_programs_units_and_machine() {
        let one = |name: &str, points: &[(f64, f64)]| Line { name: name.to_owned(), points: points.to_vec() };
        let lines = vec![one("a", &[(1.0, 0.5), (1000.0, 20.0)]), one("b", &[(10.0, f64::NAN), (10.0, 3.0)])];
        let plot = Plot { figure: "", title: "time", unit: "ms" };
        let svg = draw("keys", &plot, lines, "2 cores").expect("drawn").expect("there are points");
        for text in ["time", "keys", "ms", "2 cores", "a", "b", "1,000"] {
            assert!(svg.contains(&format!("\n{text}\n")), "{text} is missing: {svg}");
        }
        assert!(!svg.contains("NaN"));
        assert_eq!(draw("keys", &plot, Vec::new(), "2 cores").expect("no error"), None);
    }
}
