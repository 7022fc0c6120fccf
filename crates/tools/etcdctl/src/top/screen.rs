//! The lines of `top`: the reports of all members as rates, added up by name.

use std::collections::BTreeMap;

use ctl_common::print::cell::{self, cut, text};
use gotext::{format_date_time, human_bytes};
use proto::quoratepb::{Holding, Load, SlowRequest, TopResponse};

use super::Report;

/// The width of the columns after a name.
const FIGURES_WIDTH: usize = 50;
const NAME_WIDTH_MIN: usize = 16;
const HELP: &str = "q quits; sort by b busy, c calls, e errors, r received, s sent";

/// The columns to sort by, in the order of [`Rates::values`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Column {
    Busy,
    Calls,
    Errors,
    Received,
    Sent,
}

impl Column {
    const ALL: [Column; 5] = [Column::Busy, Column::Calls, Column::Errors, Column::Received, Column::Sent];

    fn name(self) -> &'static str {
        ["busy", "calls", "errors", "received", "sent"][self as usize]
    }

    pub fn parse(name: &str) -> Option<Column> {
        Column::ALL.into_iter().find(|column| column.name().eq_ignore_ascii_case(name.trim()))
    }

    /// The column whose name begins with this letter.
    pub fn of_key(key: u8) -> Option<Column> {
        Column::ALL.into_iter().find(|column| column.name().as_bytes()[0] == key)
    }

    pub fn of(self, load: &Load) -> i64 {
        [load.duration_us, load.calls, load.errors, load.received_bytes, load.sent_bytes][self as usize]
    }
}

pub struct Layout {
    pub sort: Column,
    /// The most rows of a list.
    pub limit: usize,
    /// The columns and rows of the terminal; `None` for plain text of any size.
    pub size: Option<(usize, usize)>,
}

/// A row, per second.
#[derive(Default)]
struct Rates {
    values: [f64; 5],
    address: String,
}

impl Rates {
    fn add(&mut self, load: &Load, window_ms: i64) {
        for (value, column) in self.values.iter_mut().zip(Column::ALL) {
            *value += column.of(load) as f64 * 1000.0 / window_ms as f64;
        }
        self.address.clone_from(&load.address);
    }

    fn figures(&self) -> String {
        let [micros, calls, errors, received, sent] = self.values;
        let average = if calls > 0.0 && micros > 0.0 { duration(micros / calls) } else { "-".to_owned() };
        let (busy, calls, errors) = (micros / 1e6, rate(calls), rate(errors));
        format!("{busy:>7.2}{calls:>9}{errors:>9}{:>8}{:>8}{average:>9}", bytes(received), bytes(sent))
    }
}

/// A title and rows, each a name and what follows it.
struct List {
    title: (String, String),
    rows: Vec<(String, String)>,
}

pub fn lines(reports: &[Report], layout: &Layout) -> Vec<String> {
    let tops: Vec<&TopResponse> = reports.iter().flat_map(|report| &report.top).collect();
    let mut lines = summary(&tops, layout.sort);
    if layout.size.is_some() {
        let failure = |report: &Report| Some(format!("{}: {}", report.endpoint, report.top.as_ref().err()?));
        lines.extend(reports.iter().filter_map(failure).map(|line| line.replace(char::is_control, " ")));
        lines.push(HELP.to_owned());
    }
    let mut lists = vec![
        load_list("CALLER", &tops, |top| &top.callers, layout.sort),
        load_list("PREFIX", &tops, |top| &top.prefixes, layout.sort),
        load_list("CALL", &tops, |top| &top.methods, layout.sort),
    ];
    lists.extend(holding_list(&tops));
    lists.extend(slow_list(&tops));
    let (columns, rows) = layout.size.unwrap_or((usize::MAX, usize::MAX));
    let shown = rows_each(&lists, rows.saturating_sub(lines.len() + 2 * lists.len())).min(layout.limit);
    let names = lists.iter().flat_map(|list| list.rows.iter().take(shown)).map(|(name, _)| cell::width(name));
    let width = names.max().unwrap_or(0).min(columns.saturating_sub(FIGURES_WIDTH)).max(NAME_WIDTH_MIN);
    let line = |(name, rest): &(String, String)| {
        let name = cut(name, width);
        cut(format!("{name}{}{rest}", cell::padding(&name, width)).trim_end(), columns)
    };
    for list in &lists {
        lines.push(String::new());
        let title = line(&list.title);
        lines.push(if layout.size.is_some() { format!("\x1b[7m{title:<columns$}\x1b[m") } else { title });
        lines.extend(list.rows.iter().take(shown).map(line));
    }
    lines.truncate(rows);
    lines
}

/// The most rows that each list may have, so that all together have at most `space`.
fn rows_each(lists: &[List], space: usize) -> usize {
    let longest = lists.iter().map(|list| list.rows.len()).max().unwrap_or(0);
    let fits = |each: &usize| lists.iter().map(|list| list.rows.len().min(*each)).sum::<usize>() <= space;
    (1..=longest).take_while(fits).last().unwrap_or(1)
}

fn summary(tops: &[&TopResponse], sort: Column) -> Vec<String> {
    let window_ms = tops.iter().map(|top| top.window_ms).max().unwrap_or(0);
    if window_ms == 0 {
        return vec![if tops.is_empty() { "no member answers" } else { "collecting ..." }.to_owned(), String::new()];
    }
    let mut total = Rates::default();
    for top in tops.iter().filter(|top| top.window_ms > 0) {
        top.total.iter().for_each(|load| total.add(load, top.window_ms));
    }
    let [_, calls, errors, received, sent] = total.values;
    let members = match tops.iter().map(|top| top.members.max(1)).sum() {
        1_i64 => "1 member".to_owned(),
        count => format!("{count} members"),
    };
    vec![
        format!(
            "{members}, last {:.*} s, sorted by {}",
            usize::from(window_ms < 1000),
            window_ms as f64 / 1000.0,
            sort.name()
        ),
        format!(
            "{} calls/s, {} errors/s, {}/s received, {}/s sent",
            rate(calls),
            rate(errors),
            bytes(received),
            bytes(sent)
        ),
    ]
}

fn load_list(title: &str, tops: &[&TopResponse], of: fn(&TopResponse) -> &Vec<Load>, sort: Column) -> List {
    let mut sums: BTreeMap<&[u8], Rates> = BTreeMap::new();
    for top in tops.iter().filter(|top| top.window_ms > 0) {
        of(top).iter().for_each(|load| sums.entry(&load.name).or_default().add(load, top.window_ms));
    }
    let mut sums: Vec<_> = sums.into_iter().collect();
    sums.sort_by(|(_, one), (_, other)| other.values[sort as usize].total_cmp(&one.values[sort as usize]));
    let row = |(name, rates): &(&[u8], Rates)| {
        (text(name), format!("{}  {}", rates.figures(), text(rates.address.as_bytes())))
    };
    let address = if title == "CALLER" { "  LAST ADDRESS" } else { "" };
    let heads =
        format!("{:>7}{:>9}{:>9}{:>8}{:>8}{:>9}{address}", "BUSY", "CALLS/s", "ERRORS/s", "IN/s", "OUT/s", "AVERAGE");
    List { title: (title.to_owned(), heads), rows: sums.iter().map(row).collect() }
}

/// `None` if no member reports holdings.
fn holding_list(tops: &[&TopResponse]) -> Option<List> {
    let columns = |[memory, connections, calls, watchers, leases, waiting]: [String; 6]| {
        format!("{memory:>8}{connections:>8}{calls:>8}{watchers:>10}{leases:>8}{waiting:>8}")
    };
    let row = |held: &Holding| {
        let counts = [held.connections, held.calls, held.watchers, held.leases, held.waiting_requests];
        let [connections, calls, watchers, leases, waiting] = counts.map(|count| count.to_string());
        let figures = [bytes(held.memory_bytes as f64), connections, calls, watchers, leases, waiting];
        (text(held.caller.as_bytes()), columns(figures))
    };
    let holdings = Holding::merge(tops.iter().flat_map(|top| top.holdings.clone()));
    let heads = ["MEMORY", "CONNS", "CALLS", "WATCHERS", "LEASES", "WAITING"].map(str::to_owned);
    let title = ("HELD NOW BY".to_owned(), columns(heads));
    (!holdings.is_empty()).then(|| List { title, rows: holdings.iter().map(row).collect() })
}

fn slow_list(tops: &[&TopResponse]) -> Option<List> {
    let mut requests: Vec<&SlowRequest> = tops.iter().flat_map(|top| &top.slow_requests).collect();
    requests.sort_by_key(|request| std::cmp::Reverse(request.time_ms));
    let row = |slow: &&SlowRequest| {
        let time = format_date_time(slow.time_ms / 1000).replace('T', " ");
        let (took, sent) = (duration(slow.duration_us as f64), bytes(slow.sent_bytes as f64));
        let mut call = format!("{} {}", text(slow.method.as_bytes()), text(&slow.key)).trim_end().to_owned();
        if !slow.range_end.is_empty() {
            call += &format!(" .. {}", text(&slow.range_end));
        }
        if slow.code != "OK" {
            call += &format!(" ({})", text(slow.code.as_bytes()));
        }
        let address = text(slow.address.as_bytes());
        (
            text(slow.caller.as_bytes()),
            format!("  {:<14}{took:>9}{sent:>8}  {call}  from {address}", time.get(5..).unwrap_or_default()),
        )
    };
    let title = ("SLOW REQUEST BY".to_owned(), format!("  {:<14}{:>9}{:>8}  CALL", "AT (UTC)", "TOOK", "OUT"));
    (!requests.is_empty()).then(|| List { title, rows: requests.iter().map(row).collect() })
}

fn rate(per_second: f64) -> String {
    format!("{per_second:.*}", usize::from(per_second > 0.0 && per_second < 10.0))
}

fn bytes(count: f64) -> String {
    human_bytes(count as u64)
}

fn duration(micros: f64) -> String {
    match micros {
        ..999.5 => format!("{micros:.0} µs"),
        ..999_950.0 => format!("{:.1} ms", micros / 1e3),
        _ => format!("{:.1} s", micros / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(name: &str, calls: i64, duration_us: i64) -> Load {
        Load { name: name.to_owned().into(), calls, duration_us, sent_bytes: calls * 1000, ..Load::default() }
    }

    fn report(window_ms: i64, callers: Vec<Load>) -> Report {
        Report { endpoint: "m".to_owned(), top: Ok(TopResponse { window_ms, callers, ..TopResponse::default() }) }
    }

    #[test]
    fn the_rates_of_members_are_added_and_sorted() {
        let reports = [
            report(2000, vec![load("ann", 200, 200_000), load("bob\x1b[2J", 2, 3_000_000)]),
            report(10_000, vec![load("ann", 500, 500_000)]),
        ];
        let of = |sort| lines(&reports, &Layout { sort, limit: 10, size: None });
        assert_eq!(
            of(Column::Busy)[3..6],
            [
                "CALLER             BUSY  CALLS/s ERRORS/s    IN/s   OUT/s  AVERAGE  LAST ADDRESS",
                "\"bob\\x1b[2J\"       1.50      1.0        0     0 B  1.0 kB    1.5 s",
                "ann                0.15      150        0     0 B  150 kB   1.0 ms",
            ]
        );
        assert!(of(Column::Calls)[4].starts_with("ann "));
    }

    #[test]
    fn the_screen_fits_into_any_terminal() {
        let reports = [report(1000, (0..100).map(|n| load(&"x".repeat(n + 1), 1, 1)).collect())];
        for (columns, rows) in [(80, 24), (200, 60), (1, 1), (30, 12)] {
            let lines = lines(&reports, &Layout { sort: Column::Busy, limit: usize::MAX, size: Some((columns, rows)) });
            assert_eq!(lines.len(), rows);
            assert!(lines.iter().filter(|line| line.starts_with('x')).all(|line| line.chars().count() <= columns));
        }
    }
}
