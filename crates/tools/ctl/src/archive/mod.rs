//! `etcdutl archive`, and what `etcdctl archive` shares with it: opening an archive, and choosing a state in it.

mod history;
mod keygen;
mod list;
pub mod progress;
pub mod restore;
pub mod scratch;
mod verify;

use std::path::PathBuf;
use std::time::SystemTime;

use archive::{Archive, Error, Position, Target, Time};
use archivestore::KeySource;
use cli::exit::Exit;
use cli::{Command, Flag, Invocation, Values};
use serde_json::{Value, json};

use crate::print::Format;

pub const KEY_FILE: Flag = Flag::text("key-file", "", "file with the key of an encrypted archive");
pub const KEY_COMMAND: Flag =
    Flag::text("key-command", "", "shell command that prints the key of an encrypted archive");
pub const AT_REVISION: Flag = Flag::int("at-revision", "0", "revision to read the keys at");
pub const AT_TIME: Flag =
    Flag::text("at-time", "", "time to read the keys at, such as 2026-03-01T14:30:00Z or \"10m ago\"");

pub const COMMAND: Command = Command {
    name: "archive",
    short: "Lists, checks, reads and restores a continuous archive",
    long: "Lists, checks, reads and restores a continuous archive.\n\nThe URL is the one that the members have in \
           --archive-to: a folder, s3://, gs:// or az://. No member has to run,\nand the archive is never changed.",
    subcommands: &[list::COMMAND, verify::COMMAND, restore::COMMAND, history::GET, history::CHANGES, keygen::COMMAND],
    ..Command::DEFAULT
};

/// Opens the archive at `url` with the key of [`KEY_FILE`] or [`KEY_COMMAND`].
pub fn open(url: &str, flags: &Values) -> Result<Archive, Exit> {
    let source = match (flags.text(KEY_FILE.name), flags.text(KEY_COMMAND.name)) {
        ("", "") => None,
        (file, "") => Some(KeySource::File(PathBuf::from(file))),
        ("", command) => Some(KeySource::Command(command.to_owned())),
        _ => return Err(Exit::bad_args("--key-file and --key-command cannot be combined")),
    };
    let key = source.as_ref().map(KeySource::load).transpose().map_err(Exit::error)?;
    let store = archivestore::open(url.trim()).map_err(Exit::bad_args)?;
    let archive = Archive::open(archivestore::retrying(store), key).map_err(|error| {
        let advice = if matches!(error, Error::KeyMissing { .. }) { "; use --key-file or --key-command" } else { "" };
        Exit::error(format!("{}: {error}{advice}", archivestore::display_url(url)))
    })?;
    let end = archive.newest().map_err(Exit::error)?.time();
    if end.since(now()) > archive::CLOCK_LEAD_MAX {
        eprintln!("Warning: the archive ends in the future, at {end}; a clock is wrong, so prefer revisions to times.");
    }
    Ok(archive)
}

/// The state that the flags `{prefix}-revision` and `{prefix}-time` choose; `None` if neither is given.
pub fn target(flags: &Values, prefix: &str) -> Result<Option<Target>, Exit> {
    let (revision, time) = (format!("{prefix}-revision"), format!("{prefix}-time"));
    match (flags.changed(&revision), flags.changed(&time)) {
        (false, false) => Ok(None),
        (true, true) => Err(Exit::bad_args(format!("--{revision} and --{time} cannot be combined"))),
        (true, false) if flags.int(&revision) < 1 => Err(Exit::bad_args(format!("--{revision} must be at least 1"))),
        (true, false) => Ok(Some(Target::Revision(flags.int(&revision)))),
        (false, true) => Time::parse(flags.text(&time), now())
            .map(|time| Some(Target::Time(time)))
            .map_err(|reason| Exit::bad_args(format!("--{time}: {reason}"))),
    }
}

pub fn now() -> Time {
    SystemTime::now().into()
}

/// Whether the format is JSON. The other formats that these commands accept are for people.
pub fn wants_json(format: Format) -> Result<bool, Exit> {
    match format {
        Format::Json => Ok(true),
        Format::Simple | Format::Table => Ok(false),
        Format::Fields | Format::Protobuf => {
            Err(Exit::bad_feature(format!("{} not supported as output format", format.name())))
        }
    }
}

/// [`wants_json`] for `--write-out` of `etcdutl`.
pub fn prints_json(invocation: &Invocation) -> Result<bool, Exit> {
    wants_json(Format::parse(invocation.flags.text("write-out"))?)
}

pub fn position_json(position: Position) -> Value {
    json!({"revision": position.revision, "time": position.time().to_string()})
}

/// A key or value on one line: as it is if that is unambiguous, otherwise quoted and escaped.
pub fn shown(bytes: &[u8]) -> String {
    let quoted = gotext::quote_bytes(bytes);
    let inner = &quoted[1..quoted.len() - 1];
    if inner.as_bytes() == bytes && !inner.is_empty() && !inner.contains(' ') { inner.to_owned() } else { quoted }
}

/// `1 key`, `2 keys`.
pub fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = count.try_into().unwrap_or(0);
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
