//! Shows the differences of an import, in key order.

use std::io::IsTerminal;
use std::time::Duration;

use cli::exit::Exit;
use ctl_common::archive::progress::ProgressLine;
use ctl_common::print::cell;
use gotext::{human_bytes, quote_bytes};
use similar::{ChangeTag, TextDiff};

use super::plan::Change;

const BUFFER_BYTES: usize = 32 << 10;
/// A longer value is not shown in the line of its key.
const SHORT_BYTES_MAX: usize = 100;
const CONTEXT_LINES: usize = 2;
/// After this time, the lines that are shown are still right, but may be more than necessary.
const DIFF_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    Values,
    Keys,
    None,
}

impl Detail {
    pub fn parse(name: &str) -> Result<Detail, Exit> {
        match name {
            "values" => Ok(Detail::Values),
            // Values may be secrets, and other output usually ends in a log.
            "" if std::io::stdout().is_terminal() => Ok(Detail::Values),
            "" | "keys" => Ok(Detail::Keys),
            "none" => Ok(Detail::None),
            _ => Err(Exit::bad_args("--diff must be values, keys or none")),
        }
    }
}

pub struct Diff {
    detail: Detail,
    unwritten: String,
    keys: u64,
    progress: ProgressLine,
}

impl Diff {
    pub fn new(detail: Detail) -> Diff {
        Diff { detail, unwritten: String::new(), keys: 0, progress: ProgressLine::default() }
    }

    pub fn show(&mut self, change: &Change) -> Result<(), Exit> {
        self.keys += 1;
        if self.keys.is_multiple_of(100) {
            self.progress.show_text(&format!("comparing: {} keys", self.keys), false);
        }
        if self.detail != Detail::None {
            self.unwritten += &lines(change, self.detail);
        }
        if self.unwritten.len() >= BUFFER_BYTES { self.flush() } else { Ok(()) }
    }

    pub fn flush(&mut self) -> Result<(), Exit> {
        self.progress.erase();
        cli::print(&std::mem::take(&mut self.unwritten))
    }
}

fn lines(change: &Change, detail: Detail) -> String {
    let (sign, key) = match change {
        Change::None(_) => return String::new(),
        Change::Add { key, .. } => ('+', key),
        Change::Replace { old, .. } => ('~', &old.key),
        Change::Delete(old) => ('-', &old.key),
    };
    let values = match change {
        Change::Add { value, .. } if detail == Detail::Values => format!(": {}\n", summary(value)),
        Change::Replace { old, value } if detail == Detail::Values => replacement(&old.value, value),
        _ => "\n".to_owned(),
    };
    format!("{sign} {}{values}", cell::whole(key))
}

fn summary(value: &[u8]) -> String {
    match text(value) {
        Some(_) if value.len() <= SHORT_BYTES_MAX => quote_bytes(value),
        Some(_) => format!("({} of text)", human_bytes(value.len() as u64)),
        None => format!("({}, binary)", human_bytes(value.len() as u64)),
    }
}

fn text(value: &[u8]) -> Option<&str> {
    str::from_utf8(value).ok().filter(|text| !text.contains('\0'))
}

fn replacement(old: &[u8], new: &[u8]) -> String {
    let is_short = |text: &str| text.len() <= SHORT_BYTES_MAX && !text.trim_end().contains('\n');
    match (text(old), text(new)) {
        (Some(old), Some(new)) if !is_short(old) || !is_short(new) => changed_lines(old, new),
        _ => format!(": {} -> {}\n", summary(old), summary(new)),
    }
}

fn changed_lines(old: &str, new: &str) -> String {
    let diff = TextDiff::configure().timeout(DIFF_TIME_MAX).diff_lines(old, new);
    let mut out = String::from(":\n");
    for group in diff.grouped_ops(CONTEXT_LINES) {
        out += &format!("    @@ line {}\n", group[0].new_range().start + 1);
        for line in group.iter().flat_map(|op| diff.iter_changes(op)) {
            let sign = match line.tag() {
                ChangeTag::Equal => ' ',
                ChangeTag::Delete => '-',
                ChangeTag::Insert => '+',
            };
            let content = line.value().strip_suffix('\n');
            let is_cut =
                content.is_none() && line.tag() != ChangeTag::Equal && old.ends_with('\n') != new.ends_with('\n');
            let note = if is_cut { "  (no line end)" } else { "" };
            out += &format!("    {sign} {}{note}\n", cell::escaped(content.unwrap_or(line.value()).as_bytes()));
        }
    }
    out
}
