//! `archive get` and `archive changes`

use std::io::IsTerminal;
use std::ops::ControlFlow;

use archive::{Target, Time};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cli::exit::Exit;
use cli::{Command, Flag, Invocation, PositionalArgs, print, write_stdout};
use mvcc::{Event, EventKind, RangeQuery};
use proto::mvccpb::KeyValue;
use serde_json::{Value, json};

use super::progress::ProgressLine;
use super::scratch;
use super::{AT_REVISION, AT_TIME, KEY_COMMAND, KEY_FILE, shown};
use crate::etcdctl::key_range::prefix_range;

const KEYS_ONLY: Flag = Flag::bool("keys-only", "print no values");
/// Output is written in parts of this size.
const BUFFER_BYTES: usize = 64 << 10;

pub const GET: Command = Command {
    name: "get",
    args_usage: "<url> <key>",
    short: "Shows a key or a prefix as it was at a time or a revision",
    example: "  @NAME@ archive get s3://backups/etcd /config/limit --at-time \"2026-03-01 14:30\"\n  @NAME@ archive get \
              s3://backups/etcd /config/ --prefix --at-revision 4711",
    flags: &[
        AT_TIME,
        AT_REVISION,
        Flag::bool("prefix", "get all keys with this prefix"),
        KEYS_ONLY,
        Flag::bool("print-value-only", "print no keys"),
        KEY_FILE,
        KEY_COMMAND,
        scratch::FLAG,
    ],
    args: PositionalArgs::Exactly(2),
    run: Some(get),
    ..Command::DEFAULT
};

pub const CHANGES: Command = Command {
    name: "changes",
    args_usage: "<url> <prefix>",
    short: "Shows the changes under a prefix between two times or revisions",
    long: "Shows the changes under a prefix between two times or revisions.\n\nPrints a line for each change after the \
           first state, up to and including the second: time, revision, PUT or DELETE,\nkey and value. -w json prints an \
           object on each line.",
    example: "  @NAME@ archive changes s3://backups/etcd /config/ --from-time \"1h ago\"",
    flags: &[
        Flag::text("from-time", "", "time to start after (default: the oldest in the archive)"),
        Flag::int("from-revision", "0", "revision to start after"),
        Flag::text("to-time", "", "time to end at (default: the newest in the archive)"),
        Flag::int("to-revision", "0", "revision to end with"),
        KEYS_ONLY,
        KEY_FILE,
        KEY_COMMAND,
        scratch::FLAG,
    ],
    args: PositionalArgs::Exactly(2),
    run: Some(changes),
    ..Command::DEFAULT
};

fn get(invocation: &Invocation) -> Result<(), Exit> {
    let (flags, is_json) = (&invocation.flags, super::prints_json(invocation)?);
    let target = super::target(flags, "at")?.unwrap_or(Target::Newest);
    let (key, range_end) = match Bytes::from(invocation.args[1].clone()) {
        key if flags.bool("prefix") => prefix_range(key),
        key if key.is_empty() => return Err(Exit::bad_args("the key is empty; --prefix selects all keys")),
        key => (key, Bytes::new()),
    };
    let archive = super::open(&invocation.text(0), flags)?;
    let replay = scratch::replay(&archive, target, flags)?;
    let mut range =
        replay.view().kv().range(&RangeQuery { key, range_end, ..Default::default() }).map_err(Exit::error)?;
    let (mut out, mut separator) = (Vec::new(), "");
    if is_json {
        let (revision, time) = (replay.position().revision, replay.position().time());
        out.extend(format!(r#"{{"revision":{revision},"time":"{time}","count":{},"kvs":["#, range.count()).bytes());
    }
    while let Some(mut kv) = range.next_kv().map_err(Exit::error)? {
        if flags.bool("keys-only") {
            kv.value.clear();
        }
        if is_json {
            out.extend(format!("{}{}", std::mem::replace(&mut separator, ","), kv_json(&kv)).bytes());
        } else if flags.bool("print-value-only") {
            out.extend([&kv.value[..], b"\n"].concat());
        } else {
            out.extend([&kv.key[..], b"\n", &kv.value[..], b"\n"].concat());
        }
        if out.len() >= BUFFER_BYTES {
            write_stdout(&std::mem::take(&mut out))?;
        }
    }
    write_stdout(&out)?;
    if is_json { print("]}\n") } else { Ok(()) }
}

fn changes(invocation: &Invocation) -> Result<(), Exit> {
    let (flags, is_json) = (&invocation.flags, super::prints_json(invocation)?);
    let (from, to) = (super::target(flags, "from")?, super::target(flags, "to")?.unwrap_or(Target::Newest));
    match (from, to) {
        (Some(Target::Time(from)), Target::Time(to)) if from > to => {
            Err(Exit::bad_args("--from-time is after --to-time"))
        }
        (Some(Target::Revision(from)), Target::Revision(to)) if from > to => {
            Err(Exit::bad_args("--from-revision is after --to-revision"))
        }
        _ => Ok(()),
    }?;
    let archive = super::open(&invocation.text(0), flags)?;
    archive.check_target(to).map_err(Exit::error)?;
    let oldest = archive.oldest();
    let from = match from {
        Some(from) if !matches!(archive.check_target(from), Err(archive::Error::TooEarly { .. })) => from,
        Some(_) => {
            eprintln!("Warning: the archive starts with {}.", super::list::described(oldest));
            Target::Revision(oldest.revision)
        }
        None => Target::Revision(oldest.revision),
    };
    let mut replay = scratch::replay(&archive, from, flags)?;
    let (prefix, has_values) = (&invocation.args[1], !flags.bool("keys-only"));
    let (mut out, mut written) = (String::new(), Ok(()));
    let mut on_event = |event: &Event, time: Time| {
        if event.kv.key.starts_with(prefix) {
            out += &if is_json { event_json(event, time, has_values) } else { event_line(event, time, has_values) };
            out.push('\n');
        }
        if out.len() >= BUFFER_BYTES {
            written = print(&std::mem::take(&mut out));
        }
        if written.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    // A line that is rewritten on the same terminal would run into the output.
    let mut line = if std::io::stdout().is_terminal() { ProgressLine::plain() } else { ProgressLine::default() };
    let advanced = replay.advance(to, &mut |step| line.show(step), &mut on_event);
    written.and_then(|()| print(&out))?;
    advanced.map_err(Exit::error)
}

fn kind(event: &Event) -> &'static str {
    if event.kind == EventKind::Put { "PUT" } else { "DELETE" }
}

fn event_line(event: &Event, time: Time, has_values: bool) -> String {
    let line = format!("{time} {} {} {}", event.revision.main, kind(event), shown(&event.kv.key));
    if has_values && event.kind == EventKind::Put { format!("{line} {}", shown(&event.kv.value)) } else { line }
}

fn event_json(event: &Event, time: Time, has_values: bool) -> String {
    let value = if has_values { event.kv.value.clone() } else { Bytes::new() };
    let kv = kv_json(&KeyValue { value, ..event.kv.clone() });
    json!({"time": time.to_string(), "revision": event.revision.main, "type": kind(event), "kv": kv}).to_string()
}

/// With the names and encodings of `etcdctl get -w json`.
fn kv_json(kv: &KeyValue) -> Value {
    json!({
        "key": STANDARD.encode(&kv.key),
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
        "value": STANDARD.encode(&kv.value),
        "lease": kv.lease,
    })
}
