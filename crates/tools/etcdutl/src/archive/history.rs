//! `archive get` and `archive changes`

use std::io::IsTerminal;
use std::ops::ControlFlow;

use archive::{Target, Time};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag, print, write_stdout};
use ctl_common::archive::progress::ProgressLine;
use ctl_common::archive::scratch::{self, SCRATCH_DIR};
use ctl_common::archive::{AT, AT_REVISION, AT_TIME, KEY_COMMAND, KEY_FILE, TargetFlags, shown};
use ctl_common::key_range::prefix_range;
use mvcc::{Event, EventKind, RangeQuery};
use proto::mvccpb::KeyValue;
use serde_json::{Value, json};

const KEYS_ONLY: TypedFlag<bool> = TypedFlag::new("keys-only", "false", "print no values");
/// Output is written in parts of this size.
const BUFFER_BYTES: usize = 64 << 10;

cli::flags! {
    GET_FLAGS:
    AT_TIME;
    AT_REVISION;
    PREFIX: bool = "prefix", "false", "get all keys with this prefix";
    KEYS_ONLY;
    PRINT_VALUE_ONLY: bool = "print-value-only", "false", "print no keys";
    KEY_FILE;
    KEY_COMMAND;
    SCRATCH_DIR;
}

pub const GET: Command = Command {
    name: "get",
    args_usage: "<url> <key>",
    short: "Shows a key or a prefix as it was at a time or a revision",
    example: "  @NAME@ archive get s3://backups/etcd /config/limit --at-time \"2026-03-01 14:30\"\n  @NAME@ archive get \
              s3://backups/etcd /config/ --prefix --at-revision 4711",
    flags: GET_FLAGS,
    args: PositionalArgs::Exactly(2),
    run: Some(get),
    ..Command::DEFAULT
};

cli::flags! {
    CHANGES_FLAGS:
    FROM_TIME: String = "from-time", "", "time to start after (default: the oldest in the archive)";
    FROM_REVISION: i64 = "from-revision", "0", "revision to start after";
    TO_TIME: String = "to-time", "", "time to end at (default: the newest in the archive)";
    TO_REVISION: i64 = "to-revision", "0", "revision to end with";
    KEYS_ONLY;
    KEY_FILE;
    KEY_COMMAND;
    SCRATCH_DIR;
}

const FROM: TargetFlags = TargetFlags { revision: FROM_REVISION, time: FROM_TIME };
const TO: TargetFlags = TargetFlags { revision: TO_REVISION, time: TO_TIME };

pub const CHANGES: Command = Command {
    name: "changes",
    args_usage: "<url> <prefix>",
    short: "Shows the changes under a prefix between two times or revisions",
    long: "Shows the changes under a prefix between two times or revisions.\n\n\
           The range excludes its start and includes its end. Each line shows one change: time, revision, PUT or DELETE,\n\
           key and value. With -w json, each line is a JSON object.",
    example: "  @NAME@ archive changes s3://backups/etcd /config/ --from-time \"1h ago\"",
    flags: CHANGES_FLAGS,
    args: PositionalArgs::Exactly(2),
    run: Some(changes),
    ..Command::DEFAULT
};

fn get(invocation: &Invocation) -> Result<(), Exit> {
    let (flags, is_json) = (&invocation.flags, ctl_common::archive::prints_json(invocation)?);
    let target = AT.read(flags)?.unwrap_or(Target::Newest);
    let (key, range_end) = match Bytes::from(invocation.args[1].clone()) {
        key if flags.get(PREFIX) => prefix_range(key),
        key if key.is_empty() => return Err(Exit::bad_args("the key is empty; --prefix selects all keys")),
        key => (key, Bytes::new()),
    };
    let archive = ctl_common::archive::open(&invocation.text(0), flags)?;
    let replay = scratch::replay(&archive, target, flags)?;
    let mut range =
        replay.view().kv().range(&RangeQuery { key, range_end, ..Default::default() }).map_err(Exit::error)?;
    let (mut out, mut separator) = (Vec::new(), "");
    if is_json {
        let (revision, time) = (replay.position().revision, replay.position().time());
        out.extend(format!(r#"{{"revision":{revision},"time":"{time}","count":{},"kvs":["#, range.count()).bytes());
    }
    while let Some(mut kv) = range.next_kv().map_err(Exit::error)? {
        if flags.get(KEYS_ONLY) {
            kv.value.clear();
        }
        if is_json {
            out.extend(format!("{}{}", std::mem::replace(&mut separator, ","), kv_json(&kv)).bytes());
        } else if flags.get(PRINT_VALUE_ONLY) {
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
    let (flags, is_json) = (&invocation.flags, ctl_common::archive::prints_json(invocation)?);
    let (from, to) = (FROM.read(flags)?, TO.read(flags)?.unwrap_or(Target::Newest));
    match (from, to) {
        (Some(Target::Time(from)), Target::Time(to)) if from > to => {
            Err(Exit::bad_args("--from-time is after --to-time"))
        }
        (Some(Target::Revision(from)), Target::Revision(to)) if from > to => {
            Err(Exit::bad_args("--from-revision is after --to-revision"))
        }
        _ => Ok(()),
    }?;
    let archive = ctl_common::archive::open(&invocation.text(0), flags)?;
    archive.check_target(to).map_err(Exit::error)?;
    let oldest = archive.oldest();
    let from = match from {
        Some(from) if !matches!(archive.check_target(from), Err(archive::Error::TooEarly { .. })) => from,
        Some(_) => {
            cli::errln!("Warning: the archive starts with {}.", super::list::described(oldest));
            Target::Revision(oldest.revision)
        }
        None => Target::Revision(oldest.revision),
    };
    let mut replay = scratch::replay(&archive, from, flags)?;
    let (prefix, has_values) = (&invocation.args[1], !flags.get(KEYS_ONLY));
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
