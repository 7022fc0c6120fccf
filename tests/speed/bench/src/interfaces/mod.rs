//! The CPU time of every call and command of Quorate, divided by etcd's, on a small input and on one a hundred times as large.
//!
//! `rows.txt` is the table of all that is measured, and its header explains the notation. [`rows`] reads it. A [`session`] runs the
//! steps of a row at one program, and this module lets the two programs take turns.

mod calls;
mod clock;
mod commands;
mod expectation;
mod http;
mod report;
mod rows;
mod servers;
mod session;
mod template;

use self::report::Measured;
use self::rows::{Interface, Row, Scene, Table};
use self::session::Session;
use crate::BoxError;
use crate::cluster::Target;
use crate::pattern::matches;
use crate::table::median;
use std::path::Path;
use std::time::Duration;

/// What to measure, and for how long.
pub struct Options<'a> {
    /// The measured program and the reference. Each has its `etcdctl` and `etcdutl` in the same directory.
    pub servers: &'a [Target; 2],
    /// Takes the place of the reference in the rows of the v2 API.
    pub v2_reference: Option<&'a Path>,
    /// Takes the place of `rows.txt`.
    pub table: Option<&'a Path>,
    /// Patterns for the names of rows, separated by commas.
    pub rows: &'a str,
    pub omits_large_inputs: bool,
    pub rounds: usize,
    /// How long a program repeats the steps of a row in each round.
    pub turn: Duration,
    pub port: u16,
}

/// The rows that are measured on one pair of clusters.
struct Selection<'a> {
    scene: &'a Scene,
    size: Option<u64>,
    rows: Vec<(String, Interface, &'a Row)>,
}

/// Prints the table of results. Returns whether the work of all rows has succeeded.
pub async fn run(options: &Options<'_>) -> Result<bool, BoxError> {
    crate::system::check_own_network()?;
    let text = options.table.map(std::fs::read_to_string).transpose()?;
    let table = Table::parse(text.as_deref().unwrap_or(rows::BUILT_IN))?;
    let selections = select(&table, options.rows, options.omits_large_inputs)?;
    if options.v2_reference.is_none() && selections.iter().any(|selection| selection.scene.is_v2) {
        return Err("the rows of the v2 API need --v2-reference".into());
    }
    let (mut results, mut failures) = (Vec::new(), Vec::new());
    for selection in selections {
        let mut sessions = match start_sessions(options, &table, &selection).await {
            Ok(sessions) => sessions,
            Err(error) => {
                failures.push(format!("the scene {}: {error}", selection.scene.name));
                continue;
            }
        };
        for (name, interface, row) in selection.rows {
            match measure(options, &mut sessions, interface, row).await {
                Ok(micros) => {
                    let measured = Measured { name, micros };
                    eprintln!("{measured}");
                    results.push(measured);
                }
                Err(error) => failures.push(format!("{name}: {error}")),
            }
        }
    }
    print!("{}", report::table(options.servers, results));
    failures.iter().for_each(|failure| println!("FAILED {failure}"));
    Ok(failures.is_empty())
}

fn select<'a>(table: &'a Table, patterns: &str, omits_large_inputs: bool) -> Result<Vec<Selection<'a>>, BoxError> {
    let mut selections = Vec::new();
    for scene in &table.scenes {
        let size_count = if omits_large_inputs { 1 } else { scene.sizes.len() };
        for &size in &scene.sizes[..size_count] {
            let suffix = size.map_or(String::new(), |size| format!("@{size}"));
            let mut rows = Vec::new();
            for row in &scene.rows {
                let named =
                    |interface: &Interface| (format!("{}/{}{suffix}", interface.name(), row.name), *interface, row);
                rows.extend(row.interfaces.iter().map(named));
            }
            rows.retain(|(name, ..)| patterns.split(',').any(|pattern| is_selected(pattern, name)));
            selections.push(Selection { scene, size, rows });
        }
    }
    selections.retain(|selection| !selection.rows.is_empty());
    let names = || selections.iter().flat_map(|selection| &selection.rows).map(|(name, ..)| name);
    if let Some(unused) = patterns.split(',').find(|pattern| !names().any(|name| is_selected(pattern, name))) {
        return Err(format!("no row matches {unused}").into());
    }
    Ok(selections)
}

/// A pattern without a size selects both sizes.
fn is_selected(pattern: &str, name: &str) -> bool {
    matches(pattern, name) || name.split_once('@').is_some_and(|(without_size, _)| matches(pattern, without_size))
}

async fn start_sessions(
    options: &Options<'_>,
    table: &Table,
    selection: &Selection<'_>,
) -> Result<[Session; 2], BoxError> {
    let Selection { scene, size, .. } = *selection;
    let [measured, mut reference] = options.servers.clone();
    if let Some(binary) = options.v2_reference.filter(|_| scene.is_v2) {
        binary.clone_into(&mut reference.binary);
    }
    let users = if scene.has_users { &table.users[..] } else { &[] };
    let start = async |target: &Target, port| {
        let mut session = Session::start(target, scene, size, port).await?;
        session.run_all(users).await?;
        session.run_all(&scene.first).await?;
        Ok::<_, BoxError>(session)
    };
    let second_port = options.port.checked_add(servers::PORTS).ok_or("--port is too large")?;
    Ok([start(&measured, options.port).await?, start(&reference, second_port).await?])
}

/// The CPU time of one repetition for each program, in microseconds.
async fn measure(
    options: &Options<'_>,
    sessions: &mut [Session; 2],
    interface: Interface,
    row: &Row,
) -> Result<[f64; 2], BoxError> {
    let (rounds, turn) = if row.is_once { (1, Duration::ZERO) } else { (options.rounds, options.turn) };
    for session in sessions.iter_mut() {
        session.begin_row(interface).await?;
        session.run_all(&row.first).await?;
    }
    let mut micros = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        // Each round begins with the other program.
        for index in [round % 2, 1 - round % 2] {
            micros[index].push(sessions[index].take_turn(row, turn).await?.as_secs_f64() * 1e6);
        }
    }
    for session in sessions {
        session.run_all(&row.last).await?;
    }
    Ok(micros.map(median))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(patterns: &str, omits_large_inputs: bool) -> Result<Vec<String>, BoxError> {
        let table = Table::parse("[a] n=1,100\ngrpc,json get: Range {}\n[b]\ngrpc put: Put {}\n")?;
        let rows = select(&table, patterns, omits_large_inputs)?.into_iter().flat_map(|selection| selection.rows);
        Ok(rows.map(|(name, ..)| name).collect())
    }

    #[test]
    fn patterns_select_rows_by_interface_name_and_size() {
        assert_eq!(selected("json/get", false).unwrap(), ["json/get@1", "json/get@100"]);
        assert_eq!(selected("*@100,*/put", false).unwrap(), ["grpc/get@100", "json/get@100", "grpc/put"]);
        assert_eq!(selected("grpc/*", true).unwrap(), ["grpc/get@1", "grpc/put"]);
        assert_eq!(selected("*,json/put", false).unwrap_err().to_string(), "no row matches json/put");
    }
}
