//! Earlier releases kept the quotes around the value of a variable. A member may therefore have its data in a directory
//! with quotes in its name; this module finds it.

use std::path::{Path, PathBuf};

use crate::Config;
use crate::flags::settings::Settings;
use crate::flags::{self, Flag};
use crate::load::{Notice, Severity, Source};

/// Values with their quotes, if there are any and the flag is not set.
#[derive(Default)]
pub struct Quoted {
    name: Option<String>,
    data_dir: Option<String>,
    wal_dir: Option<String>,
}

impl Quoted {
    /// `settings` must contain only what the command line has set.
    pub fn new(variables: &[(String, String)], settings: &Settings) -> Quoted {
        let literal = |flag: Flag<String>| {
            let variable = (!settings.is_given(flag)).then(|| flag.row().variable())?;
            let (_, value) = variables.iter().find(|(name, _)| *name == variable)?;
            (usertext::trim_env_value(value) != value).then(|| value.clone())
        };
        Quoted { name: literal(flags::NAME), data_dir: literal(flags::DATA_DIR), wal_dir: literal(flags::WAL_DIR) }
    }

    /// Keeps using a directory with quotes in its name if that one has a member's data and the one without quotes has
    /// none. `follows_name` says that the name of the data directory is derived from the member's.
    pub fn keep(&self, config: &mut Config, follows_name: bool, source: &mut dyn Source, notices: &mut Vec<Notice>) {
        let by_name = self.name.as_ref().filter(|_| follows_name).map(|name| format!("{name}.etcd"));
        if let Some(literal) = self.data_dir.clone().or(by_name) {
            keep_quoted(&mut config.data_dir, literal.into(), "data-dir", source, notices);
        }
        if let Some(literal) = &self.wal_dir {
            let mut dir = config.wal_path();
            if keep_quoted(&mut dir, literal.into(), "wal-dir", source, notices) {
                config.wal_dir = Some(dir);
            }
        }
    }
}

/// Returns true if the directory with quotes stays in use.
fn keep_quoted(
    dir: &mut PathBuf,
    literal: PathBuf,
    flag: &'static str,
    source: &mut dyn Source,
    notices: &mut Vec<Notice>,
) -> bool {
    if !source.has_data(&literal) || source.has_data(dir) {
        return false;
    }
    let text = "using the directory that has quotes or a carriage return in its name, because it has the member's data; rename it \
                while the member is stopped";
    let notice = Notice::new(Severity::Warn, text).with(flag, &literal.to_string_lossy());
    notices.push(notice.with("new-name", &dir.to_string_lossy()));
    *dir = literal;
    true
}

/// Reports whether the directory has been used for data or for log files.
pub fn has_data(dir: &Path) -> bool {
    let is_log = |entry: std::io::Result<std::fs::DirEntry>| {
        entry.is_ok_and(|entry| Path::new(&entry.file_name()).extension().is_some_and(|end| end == "wal"))
    };
    dir.join("member").is_dir() || std::fs::read_dir(dir).is_ok_and(|mut entries| entries.any(is_log))
}
