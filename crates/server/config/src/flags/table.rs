//! The table of flags: the only definition of their names, types, defaults, file keys and help texts. Parser, `ETCD_*`
//! variables, file keys and `--help` are derived from it. The module `rows` has its rows.

pub use super::rows::FLAGS;
use super::rows::{ARCHIVE_KEY_COMMAND, DISCOVERY_PASSWORD, DISCOVERY_USER};

/// The definition of a flag.
#[derive(Debug)]
pub struct Row {
    /// Without the leading dashes.
    pub name: &'static str,
    pub kind: SettingType,
    /// In command-line syntax.
    pub default: &'static str,
    /// The first etcd release with this name.
    pub since: &'static str,
    pub key: Key,
    pub status: Status,
    pub section: Section,
    /// Without a final newline. Longer texts have line breaks.
    pub help: &'static str,
}

/// The type of a flag: the values that it accepts and its error texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingType {
    Bool,
    /// Go's `uint` and `uint64`, whose errors are the same on the command line.
    Uint,
    Uint64,
    Uint32,
    Int,
    Int64,
    Duration,
    Text,
    /// URLs, sorted and without duplicates. An empty string keeps the default.
    Urls,
    /// URLs or a single `*`; a string in a file.
    Origins,
    /// Strings, sorted and without duplicates; a single string in a file.
    UniqueWords,
    /// Strings in order; a list in a file.
    Words,
    /// One of these strings.
    Choice(&'static [&'static str]),
    /// `Gate=bool,...`.
    Gates,
    /// An old name that is accepted without effect, as in etcd.
    Ignored,
}

/// The key in a configuration file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    /// The flag's own name.
    Same,
    /// A path of nested keys, joined by dots.
    Path(&'static str),
    /// Can't be set in a file.
    None,
}

/// How this build supports a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Supported,
    /// Accepts every value, but none has an observable effect, for this reason.
    Accepted(&'static str),
    /// Not in the list of flags: `--version`, `--config-file` and old names.
    Hidden,
}

/// The sections of `--help`, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Section {
    Member,
    Clustering,
    Autopilot,
    Archive,
    Services,
    Proxy,
    Security,
    Auth,
    Monitoring,
    Logging,
    Tracing,
    Features,
    Compatibility,
    Unsafe,
    None,
}

impl Section {
    pub const ALL: [Section; 14] = [
        Section::Member,
        Section::Clustering,
        Section::Autopilot,
        Section::Archive,
        Section::Services,
        Section::Proxy,
        Section::Security,
        Section::Auth,
        Section::Monitoring,
        Section::Logging,
        Section::Tracing,
        Section::Features,
        Section::Compatibility,
        Section::Unsafe,
    ];

    pub fn title(self) -> &'static str {
        match self {
            Section::Member => "Member",
            Section::Clustering => "Clustering",
            Section::Autopilot => "Joining and autopilot",
            Section::Archive => "Continuous archive",
            Section::Services => "Service registry",
            Section::Proxy => "v2 Proxy",
            Section::Security => "Security",
            Section::Auth => "Auth",
            Section::Monitoring => "Profiling and Monitoring",
            Section::Logging => "Logging",
            Section::Tracing => "Distributed tracing",
            Section::Features => "Features",
            Section::Compatibility => "Compatibility",
            Section::Unsafe => "Unsafe feature",
            Section::None => "",
        }
    }
}

impl Row {
    /// An old name that is accepted without effect.
    pub(super) const fn ignored(name: &'static str) -> Row {
        let (kind, status, section) = (SettingType::Ignored, Status::Hidden, Section::None);
        Row { name, kind, default: "", since: "0", key: Key::None, status, section, help: "" }
    }

    /// The environment variable of this flag.
    pub fn variable(&self) -> String {
        format!("ETCD_{}", self.name.replace('-', "_").to_ascii_uppercase())
    }

    /// The path of keys in a configuration file.
    pub fn file_path(&self) -> Option<Vec<&'static str>> {
        match self.key {
            Key::Same => Some(vec![self.name]),
            Key::Path(path) => Some(path.split('.').collect()),
            Key::None => None,
        }
    }

    /// Reports whether the value must not appear in the log.
    pub fn is_secret(&self) -> bool {
        [DISCOVERY_USER, DISCOVERY_PASSWORD, ARCHIVE_KEY_COMMAND].iter().any(|secret| secret.name() == self.name)
    }

    /// Reports whether the flag takes no separate argument.
    pub fn is_bool(&self) -> bool {
        matches!(self.kind, SettingType::Bool | SettingType::Ignored)
    }
}

/// Finds a flag that a user has named, and its index in the table.
pub fn find(name: &str) -> Option<(usize, &'static Row)> {
    FLAGS.iter().enumerate().find(|(_, flag)| flag.name == name)
}
