//! The output of `usage`.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cli::exit::Exit;
use cli::{print, write_stdout};
use gotext::human_bytes;
use prost::Message;
use proto::etcdserverpb::ResponseHeader;
use proto::quoratepb::{PrefixUsage, UsageResponse};
use serde_json::{Value, json};

use super::{Format, Printer, cell, table};

const HEADER: [&str; 6] = ["PREFIX", "KEYS", "SIZE", "WRITES/S", "WATCHERS", "QUOTA"];
const HISTORY_AT: usize = 3;
const NUMBERS: [&str; 5] = ["KEYS", "SIZE", "HISTORY", "WRITES/S", "WATCHERS"];

impl Printer {
    pub fn print_usage(&self, response: &UsageResponse, shows_history: bool) -> Result<(), Exit> {
        let draw = match self.format {
            Format::Json => return print(&format!("{}\n", to_json(response))),
            Format::Protobuf => return write_stdout(&response.encode_to_vec()),
            Format::Fields => return Err(Exit::bad_feature("fields not supported as output format")),
            Format::Simple => with_header,
            Format::Table => table::draw,
        };
        let rows: Vec<&PrefixUsage> = response.total.iter().chain(in_tree_order(&response.prefixes)).collect();
        let has_quotas = rows.iter().any(|row| row.quota_keys != 0 || row.quota_bytes != 0);
        let columns = HEADER.len() - usize::from(!has_quotas);
        let mut header = HEADER[..columns].to_vec();
        header.splice(HISTORY_AT..HISTORY_AT, shows_history.then_some("HISTORY"));
        let cells = |row: &PrefixUsage| {
            let mut cells = cells(row, response.window_ms, self.hex)[..columns].to_vec();
            cells.splice(HISTORY_AT..HISTORY_AT, shows_history.then(|| size(row.history_bytes)));
            cells
        };
        print(&draw(&header, &rows.into_iter().map(cells).collect::<Vec<_>>()))?;
        if response.more {
            cli::errln!("Smaller prefixes are left out. Name a longer prefix, or raise --limit.");
        }
        Ok(())
    }
}

/// Puts each row after the longest prefix of it. The response has the largest first, and siblings keep that order.
fn in_tree_order(rows: &[PrefixUsage]) -> Vec<&PrefixUsage> {
    let by_name: BTreeMap<&[u8], usize> = rows.iter().enumerate().map(|(rank, row)| (&row.prefix[..], rank)).collect();
    let (mut path, mut paths) = (Vec::<usize>::new(), Vec::new());
    for (name, rank) in by_name {
        path.retain(|outer| name.starts_with(&rows[*outer].prefix));
        path.push(rank);
        paths.push((path.clone(), rank));
    }
    paths.sort();
    paths.into_iter().map(|(_, rank)| &rows[rank]).collect()
}

fn cells(row: &PrefixUsage, window_ms: i64, hex: bool) -> [String; 6] {
    let rate = match writes_per_second(row, window_ms) {
        None => "-".to_owned(),
        Some(rate) if rate > 0.0 && rate < 10.0 => format!("{rate:.1}"),
        Some(rate) => format!("{rate:.0}"),
    };
    let (keys, watchers) = (row.keys.to_string(), row.watchers.to_string());
    [prefix_text(&row.prefix, hex), keys, size(row.bytes), rate, watchers, quota_text(row)]
}

/// How full the quota of a prefix is; empty if it has none.
pub(super) fn quota_text(row: &PrefixUsage) -> String {
    let quotas = [
        quota(row.quota_keys).map(|limit| format!("{} of {limit} keys", percent(row.keys, limit))),
        quota(row.quota_bytes).map(|limit| format!("{} of {}", percent(row.bytes, limit), size(limit))),
    ];
    quotas.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// In quotes if it has blanks or characters that a terminal would not show as they are.
pub(super) fn prefix_text(prefix: &[u8], hex: bool) -> String {
    match prefix {
        [] => "(all keys)".to_owned(),
        _ if hex => cell::hex(prefix),
        _ => match cell::text(prefix) {
            text if text.contains(' ') && !text.starts_with('"') => format!("\"{text}\""),
            text => text,
        },
    }
}

fn size(bytes: i64) -> String {
    human_bytes(u64::try_from(bytes).unwrap_or(0))
}

/// Rounded down, so that only a full quota shows 100%.
fn percent(used: i64, limit: i64) -> String {
    format!("{}%", used.saturating_mul(100).checked_div(limit).unwrap_or(100))
}

/// On the wire, 0 means no quota, and -1 a quota of zero.
fn quota(limit: i64) -> Option<i64> {
    (limit != 0).then_some(limit.max(0))
}

/// `None` right after a start or a compaction of the member, when it has no window yet.
fn writes_per_second(row: &PrefixUsage, window_ms: i64) -> Option<f64> {
    (window_ms > 0).then(|| row.writes as f64 * 1000.0 / window_ms as f64)
}

/// Plain columns below a header: texts are aligned to the left, numbers to the right.
pub(super) fn with_header(header: &[&str], rows: &[Vec<String>]) -> String {
    let mut lines = rows.to_vec();
    lines.insert(0, header.iter().map(ToString::to_string).collect());
    super::columns::aligned(&lines, |column| NUMBERS.contains(&header[column]))
}

/// Unlike in etcd's own responses, zeros are not omitted, and a prefix is text as well as base64.
fn to_json(response: &UsageResponse) -> Value {
    let row = |row: &PrefixUsage| {
        json!({
            "prefix": String::from_utf8_lossy(&row.prefix),
            "prefix_base64": STANDARD.encode(&row.prefix),
            "keys": row.keys,
            "bytes": row.bytes,
            "history_bytes": row.history_bytes,
            "writes": row.writes,
            "writes_per_second": writes_per_second(row, response.window_ms),
            "watchers": row.watchers,
            "quota_keys": quota(row.quota_keys),
            "quota_bytes": quota(row.quota_bytes),
        })
    };
    json!({
        "header": header_json(response.header),
        "total": response.total.as_ref().map(row),
        "prefixes": response.prefixes.iter().map(row).collect::<Vec<_>>(),
        "more": response.more,
        "window_ms": response.window_ms,
    })
}

pub(super) fn header_json(header: Option<ResponseHeader>) -> Value {
    let ResponseHeader { cluster_id, member_id, revision, raft_term } = header.unwrap_or_default();
    json!({"cluster_id": cluster_id, "member_id": member_id, "revision": revision, "raft_term": raft_term})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_follow_their_parents_and_stay_text() {
        let row =
            |prefix: &'static [u8], bytes| PrefixUsage { prefix: prefix.into(), keys: 2, bytes, ..Default::default() };
        let full = PrefixUsage { writes: 25, watchers: 3, quota_keys: 3, quota_bytes: -1, ..row(b"b/", 9000) };
        let rows = [full, row(b"a/", 800), row(b"a/\x1b[2J/", 700), row(b"b/y/", 60), row(b"b/x y/", 5)];
        let cells: Vec<_> = in_tree_order(&rows).into_iter().map(|row| cells(row, 10_000, false).to_vec()).collect();
        let expected = r#"
PREFIX        KEYS    SIZE  WRITES/S  WATCHERS  QUOTA
b/               2  9.0 kB       2.5         3  66% of 3 keys, 100% of 0 B
b/y/             2    60 B         0         0
"b/x y/"         2     5 B         0         0
a/               2   800 B         0         0
"a/\x1b[2J/"     2   700 B         0         0
"#;
        assert_eq!(with_header(&HEADER, &cells), expected[1..]);
    }
}
