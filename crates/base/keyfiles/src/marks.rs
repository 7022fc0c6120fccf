//! The marks at both ends of an export. Half of a YAML or JSON Lines file is still valid, and an import that prunes
//! would delete the keys of the missing half. So a mark in the first line announces a mark in the last line. A file
//! without the first mark needs no last one.

use crate::{Error, Result};

pub const YAML_FIRST: &str = "# Exported keys; incomplete without the line \"# End of export\".";
pub const YAML_LAST: &str = "# End of export";
/// In JSON Lines, fields of the first and last key, since programs expect a key in each line.
pub const FIRST_FIELD: &str = "first";
pub const LAST_FIELD: &str = "last";

/// Counts the marks without checking their positions, because people sort and join files, and add keys at the end.
#[derive(Default)]
pub struct Marks {
    pub first: u64,
    pub last: u64,
}

impl Marks {
    /// Returns whether the line is a mark. An indented mark may be part of a value.
    pub fn note_yaml(&mut self, line: &str) -> bool {
        let (is_first, is_last) = (line.trim_end() == YAML_FIRST, line.trim_end() == YAML_LAST);
        self.first += u64::from(is_first);
        self.last += u64::from(is_last);
        is_first || is_last
    }

    pub fn check_yaml(&self, line: u64) -> Result<()> {
        self.check(line, &format!("the line \"{YAML_LAST}\""), "its first line")
    }

    pub fn check_fields(&self, line: u64) -> Result<()> {
        self.check(line, &format!("a line with \"{LAST_FIELD}\":true"), &format!("\"{FIRST_FIELD}\":true"))
    }

    fn check(&self, line: u64, last: &str, first: &str) -> Result<()> {
        if self.first <= self.last {
            return Ok(());
        }
        Err(Error::at(line, format!("the export is cut off, since it lacks {last}; if that is meant, remove {first}")))
    }
}
