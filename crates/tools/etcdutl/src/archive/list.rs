//! `archive list`

use archive::{Position, Span};
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use ctl_common::archive::{KEY_COMMAND, KEY_FILE, position_json};
use ctl_common::print::draw_table;
use gotext::human_bytes;
use serde_json::{Value, json};

pub const COMMAND: Command = Command {
    name: "list",
    args_usage: "<url>",
    short: "Shows the times and revisions that can be restored",
    long: "Shows the times and revisions that can be restored.\n\nEach row is a full snapshot with the changes after it. \
           This is quick because it reads little; `verify` reads everything.",
    example: "  @NAME@ archive list s3://backups/etcd",
    flags: &[KEY_FILE.flag, KEY_COMMAND.flag],
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let is_json = ctl_common::archive::prints_json(invocation)?;
    let archive = ctl_common::archive::open(&invocation.text(0), &invocation.flags)?;
    let spans = archive.spans().map_err(Exit::error)?;
    let (oldest, newest) = (archive.oldest(), spans.last().map_or(archive.oldest(), |span| span.end));
    let cluster = format!("{:x}", archive.cluster_id());
    if is_json {
        let document = json!({
            "cluster_id": cluster,
            "encrypted": archive.is_encrypted(),
            "oldest": position_json(oldest),
            "newest": position_json(newest),
            "snapshots": Value::from_iter(spans.iter().map(span_json)),
        });
        return print(&format!("{document}\n"));
    }
    let header = ["from", "to", "revisions", "database", "snapshot", "changes"];
    let mut text = draw_table(&header, &spans.iter().map(row).collect::<Vec<_>>());
    let encrypted = if archive.is_encrypted() { "encrypted" } else { "not encrypted" };
    let stored = human_bytes(spans.iter().map(|span| span.snapshot.stored_bytes + span.piece_bytes).sum());
    text += &format!("Cluster {cluster}, {stored}, {encrypted}. The newest state is {}.\n", described(newest));
    for span in spans.iter().filter(|span| span.ends_in_gap) {
        text += &format!("There is a gap after {}.\n", described(span.end));
    }
    print(&text)
}

pub(super) fn described(position: Position) -> String {
    format!("revision {} of {}", position.revision, position.time())
}

fn row(span: &Span) -> Vec<String> {
    let first = span.snapshot.position;
    vec![
        first.time().to_string(),
        span.end.time().to_string(),
        format!("{} to {}", first.revision, span.end.revision),
        human_bytes(span.snapshot.database_bytes),
        human_bytes(span.snapshot.stored_bytes),
        human_bytes(span.piece_bytes),
    ]
}

fn span_json(span: &Span) -> Value {
    json!({
        "from": position_json(span.snapshot.position),
        "to": position_json(span.end),
        "database_bytes": span.snapshot.database_bytes,
        "snapshot_bytes": span.snapshot.stored_bytes,
        "pieces": span.pieces,
        "piece_bytes": span.piece_bytes,
        "ends_in_gap": span.ends_in_gap,
    })
}
