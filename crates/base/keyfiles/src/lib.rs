//! Keys and values in files, for `etcdctl export` and `import` and for the console (docs/import-export.md). The crate
//! knows no cluster.
//!
//! What a writer writes is read back byte for byte. Values are never interpreted: `no`, `010` and `1e3` are text.
//! Memory does not grow with the number of keys, except for TOML, properties and UTF-16, which are read whole.

mod conflicts;
mod folder;
mod format;
mod guard;
mod lists;
mod marks;
mod read;
mod sorted;
mod spool;
mod write;

pub use folder::{FolderWriter, inherit_access};
pub use format::Format;
pub use guard::{Concern, Guard, lacks_separator};
pub use lists::Lists;
pub use read::{Gaps, Source, check_flat};
pub use sorted::{Sorted, Sorter};
pub use spool::{Spool, SpoolReader};
pub use write::FileWriter;

use std::io;
use std::path::{Path, PathBuf};

use gotext::{io_error_text, quote_bytes};

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub key: Vec<u8>,
    /// Where the file names the key. 0 in a folder.
    pub line: u64,
    pub value: Vec<u8>,
}

/// The texts don't name the file or folder that the caller has given.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("line {line}: {reason}")]
    Line { line: u64, reason: String },
    /// An error about the file or folder as a whole.
    #[error("{0}")]
    Whole(String),
    /// An error about a path within the folder.
    #[error("{}: {reason}", quote_bytes(.path.as_os_str().as_encoded_bytes()))]
    Path { path: PathBuf, reason: String },
    #[error("{}", io_error_text(.0))]
    Io(#[from] io::Error),
    #[error("cannot use a temporary file in {}: {}; set TMPDIR", spool::directory().display(), io_error_text(.0))]
    Scratch(io::Error),
}

pub type Result<T> = std::result::Result<T, Error>;

/// Takes the entries of a file, in the file's order.
pub type Sink<'a> = &'a mut dyn FnMut(Entry) -> Result<()>;

impl Error {
    /// An error in a line, or in a folder if the line is 0.
    pub fn at(line: u64, reason: impl Into<String>) -> Error {
        if line == 0 { Error::Whole(reason.into()) } else { Error::Line { line, reason: reason.into() } }
    }

    pub fn duplicate(key: &[u8], line: u64, first_line: u64) -> Error {
        let reason = match first_line {
            0 => "two files have it, one of them with % in its path".to_owned(),
            _ => format!("line {first_line} has it too"),
        };
        Error::at(line, format!("duplicate key {}; {reason}", quote_bytes(key)))
    }

    fn of_path(path: &Path, reason: impl Into<String>) -> Error {
        Error::Path { path: path.to_owned(), reason: reason.into() }
    }
}

#[cfg(test)]
mod tests;
