//! What the `archive` commands of both programs share: opening an archive, and choosing a state in it.

pub mod progress;
pub mod scratch;

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use archive::{Archive, Error, Position, Target, Time, TypedTime};
use archivestore::KeySource;
use cli::exit::Exit;
use cli::{Invocation, TypedFlag, Values};
use jiff::tz::TimeZone;
use serde_json::{Value, json};

use crate::print::{Format, WRITE_OUT};

pub const KEY_FILE: TypedFlag<String> = TypedFlag::new("key-file", "", "file with the key of an encrypted archive");
pub const KEY_COMMAND: TypedFlag<String> =
    TypedFlag::new("key-command", "", "shell command that prints the key of an encrypted archive");
pub const AT_REVISION: TypedFlag<i64> = TypedFlag::new("at-revision", "0", "revision to read the keys at");
pub const AT_TIME: TypedFlag<String> =
    TypedFlag::new("at-time", "", "time to read the keys at, such as 2026-03-01T14:30:00Z or \"10m ago\"");
pub const AT: TargetFlags = TargetFlags { revision: AT_REVISION, time: AT_TIME };

/// The clocks of two machines may differ by this much.
const FUTURE_MAX: Duration = Duration::from_secs(5);

/// Opens the archive at `url` with the key of [`KEY_FILE`] or [`KEY_COMMAND`].
pub fn open(url: &str, flags: &Values) -> Result<Archive, Exit> {
    let source = match (flags.get(KEY_FILE), flags.get(KEY_COMMAND)) {
        ("", "") => None,
        (file, "") => Some(KeySource::File(PathBuf::from(file))),
        ("", command) => Some(KeySource::Command(command.to_owned())),
        _ => return Err(Exit::bad_args("--key-file and --key-command cannot be combined")),
    };
    let key = source.as_ref().map(KeySource::load).transpose().map_err(Exit::error)?;
    let store = archivestore::open(url.trim()).map_err(Exit::bad_args)?;
    let archive = Archive::open(archivestore::for_reading(store), key).map_err(|error| {
        let advice = if matches!(error, Error::KeyMissing { .. }) { "; use --key-file or --key-command" } else { "" };
        Exit::error(format!("{}: {error}{advice}", archivestore::display_url(url)))
    })?;
    let end = archive.newest().map_err(Exit::error)?.time();
    if end.since(now()) > archive::CLOCK_LEAD_MAX {
        cli::errln!(
            "Warning: the archive ends in the future, at {end}; a clock is wrong, so prefer revisions to times."
        );
    }
    Ok(archive)
}

/// Two flags that choose a state of the archive, by revision or by time.
pub struct TargetFlags {
    pub revision: TypedFlag<i64>,
    pub time: TypedFlag<String>,
}

impl TargetFlags {
    /// The chosen state; `None` if neither flag is given.
    pub fn read(&self, flags: &Values) -> Result<Option<Target>, Exit> {
        let (revision, time) = (self.revision.flag.name, self.time.flag.name);
        match (flags.is_given(self.revision), flags.is_given(self.time)) {
            (false, false) => Ok(None),
            (true, true) => Err(Exit::bad_args(format!("--{revision} and --{time} cannot be combined"))),
            (true, false) if flags.get(self.revision) < 1 => {
                Err(Exit::bad_args(format!("--{revision} must be at least 1")))
            }
            (true, false) => Ok(Some(Target::Revision(flags.get(self.revision)))),
            (false, true) => Ok(Some(Target::Time(self.typed_time(flags)?.time))),
        }
    }

    pub fn typed_time(&self, flags: &Values) -> Result<TypedTime, Exit> {
        let refused = |reason| Exit::bad_args(format!("--{}: {reason}", self.time.flag.name));
        let typed = TypedTime::parse(flags.get(self.time), now(), &zone).map_err(refused)?;
        if typed.time.since(now()) > FUTURE_MAX {
            return Err(refused(format!(
                "{} is in the future, since it is {} now; if you meant another time zone, add its offset, such as +09:00",
                typed.time,
                now()
            )));
        }
        Ok(typed)
    }
}

/// The zone of this name, or the machine's. Only a machine that names no zone at all counts as UTC.
fn zone(name: Option<&str>) -> Result<TimeZone, String> {
    let variable = std::env::var_os("TZ");
    let found = match name {
        Some(name) => TimeZone::get(name),
        None if variable.is_none() && Path::new("/etc/localtime").symlink_metadata().is_err() => Ok(TimeZone::UTC),
        None => TimeZone::try_system(),
    };
    let name = name.map(Into::into).or(variable).unwrap_or_else(|| "/etc/localtime".into());
    found.map_err(|_| format!("the time zone {name:?} cannot be loaded; write an offset, such as +09:00"))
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
    wants_json(Format::parse(invocation.flags.get(WRITE_OUT))?)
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
