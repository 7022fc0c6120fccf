//! `-w table`: headers are centred, with an odd space on the right. Cells are aligned to the right.

use gotext::human_bytes;
use proto::etcdserverpb::{Member, StatusResponse};

use super::{Health, Output, cell, files, list_text, took_text};

type Rows = (Vec<&'static str>, Vec<Vec<String>>);

const MEMBERS: [&str; 6] = ["id", "status", "name", "peer addrs", "client addrs", "is learner"];
const HEALTH: [&str; 4] = ["endpoint", "health", "took", "error"];
const HASH_KV: [&str; 3] = ["endpoint", "hash", "hash revision"];
const STATUS: [&str; 16] = [
    "endpoint",
    "id",
    "version",
    "storage version",
    "db size",
    "in use",
    "percentage not in use",
    "quota",
    "is leader",
    "is learner",
    "raft term",
    "raft index",
    "raft applied index",
    "errors",
    "downgrade target version",
    "downgrade enabled",
];

/// `None` for most outputs, which do not support this format.
pub fn render(response: &Output<'_>) -> Option<String> {
    rows(response).map(|(header, rows)| draw(&header, &rows))
}

/// The header and the rows of a table. The simple format uses the rows, too.
pub fn rows(response: &Output<'_>) -> Option<Rows> {
    Some(match response {
        Output::Members(response) => (MEMBERS.into(), response.members.iter().map(member_row).collect()),
        Output::Health(healths) => (HEALTH.into(), healths.iter().map(health_row).collect()),
        Output::Status(list) => {
            (STATUS.into(), list.iter().map(|(endpoint, status)| status_row(endpoint, status)).collect())
        }
        Output::HashKv(list) => {
            let row = |(endpoint, response): &(String, proto::etcdserverpb::HashKvResponse)| {
                vec![endpoint.clone(), response.hash.to_string(), response.hash_revision.to_string()]
            };
            (HASH_KV.into(), list.iter().map(row).collect())
        }
        Output::SnapshotStatus(figures) => (files::SNAPSHOT_HEADER.into(), vec![files::snapshot_row(figures)]),
        Output::FileHash(hash) => (files::HASH_HEADER.into(), vec![files::hash_row(hash)]),
        _ => return None,
    })
}

fn member_row(member: &Member) -> Vec<String> {
    let status = if member.name.is_empty() { "unstarted" } else { "started" };
    vec![
        format!("{:x}", member.id),
        status.to_owned(),
        member.name.clone(),
        member.peer_urls.join(","),
        member.client_urls.join(","),
        member.is_learner.to_string(),
    ]
}

fn health_row(health: &Health) -> Vec<String> {
    let error = health.error.clone().unwrap_or_default();
    vec![health.endpoint.clone(), health.error.is_none().to_string(), took_text(health.took), error]
}

fn status_row(endpoint: &str, status: &StatusResponse) -> Vec<String> {
    let member = status.header.as_ref().map_or(0, |header| header.member_id);
    let (size, in_use) = (size(status.db_size), size(status.db_size_in_use));
    let free = if status.db_size > 0 { 100 - status.db_size_in_use * 100 / status.db_size } else { 0 };
    let downgrade = status.downgrade_info.clone().unwrap_or_default();
    vec![
        endpoint.to_owned(),
        format!("{member:x}"),
        status.version.clone(),
        status.storage_version.clone(),
        size,
        in_use,
        format!("{free}%"),
        self::size(status.db_size_quota),
        (status.leader == member).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        list_text(&status.errors),
        downgrade.target_version,
        downgrade.enabled.to_string(),
    ]
}

/// The protocol has signed sizes, but they are never negative.
fn size(bytes: i64) -> String {
    human_bytes(u64::try_from(bytes).unwrap_or(0))
}

/// Draws a table. Each row must have as many cells as the header.
pub fn draw(header: &[&str], rows: &[Vec<String>]) -> String {
    let header: Vec<String> = header.iter().map(|cell| cell.replace('_', " ").to_uppercase()).collect();
    let rows: Vec<Vec<&str>> = rows.iter().map(|row| row.iter().map(|cell| cell.trim()).collect()).collect();
    let width = |column: usize| {
        let cells = rows.iter().map(|row| cell::width(row[column]));
        cells.chain([header[column].chars().count()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..header.len()).map(width).collect();
    let bar = |left, middle, right| {
        let parts: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
        format!("{left}{}{right}\n", parts.join(middle))
    };
    let line = |cells: Vec<String>| format!("│{}│\n", cells.join("│"));
    let head = header.iter().zip(&widths).map(|(cell, width)| format!(" {cell:^width$} ")).collect();
    let mut out = bar("┌", "┬", "┐") + &line(head);
    if !rows.is_empty() {
        out += &bar("├", "┼", "┤");
    }
    for row in &rows {
        let padded = |(text, width): (&&str, &usize)| format!(" {}{text} ", cell::padding(text, *width));
        out += &line(row.iter().zip(&widths).map(padded).collect());
    }
    out + &bar("└", "┴", "┘")
}
