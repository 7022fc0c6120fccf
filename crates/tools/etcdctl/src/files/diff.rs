//! Shows the differences of an import, in key order.

use std::ops::Range;

use cli::exit::Exit;
use ctl_common::archive::progress::ProgressLine;
use ctl_common::print::cell;
use gotext::{human_bytes, quote_bytes};
use imara_diff::{Algorithm, Hunk, InternedInput, Token};

use super::plan::Change;

const BUFFER_BYTES: usize = 32 << 10;
/// A longer value is not shown in the line of its key.
const SHORT_BYTES_MAX: usize = 100;
const CONTEXT_LINES: u32 = 2;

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
            "keys" => Ok(Detail::Keys),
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
    let mut input = InternedInput::default();
    input.update_before(split_lines(old));
    input.update_after(split_lines(new));
    // If very much differs, this algorithm saves time by showing more lines than necessary.
    let mut diff = imara_diff::Diff::compute(Algorithm::Myers, &input);
    diff.postprocess_lines(&input);
    let hunks: Vec<Hunk> = diff.hunks().collect();

    let ends_differ = old.ends_with('\n') != new.ends_with('\n');
    let show = |sign: char, lines: &[Token], range: Range<u32>| -> String {
        let lines = lines.iter().take(range.end as usize).skip(range.start as usize);
        lines.map(|&line| signed_line(sign, input.interner[line], ends_differ)).collect()
    };
    let mut out = String::from(":\n");
    for group in hunks.chunk_by(|hunk, next| next.after.start - hunk.after.end <= 2 * CONTEXT_LINES) {
        let mut next_line = group[0].after.start.saturating_sub(CONTEXT_LINES);
        out += &format!("    @@ line {}\n", next_line + 1);
        for hunk in group {
            out += &show(' ', &input.after, next_line..hunk.after.start);
            out += &show('-', &input.before, hunk.before.clone());
            out += &show('+', &input.after, hunk.after.clone());
            next_line = hunk.after.end;
        }
        out += &show(' ', &input.after, next_line..next_line + CONTEXT_LINES);
    }
    out
}

/// Each line keeps its end, which is LF, CR LF or CR.
fn split_lines(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let length = match rest.find(['\r', '\n']) {
            Some(end) if rest[end..].starts_with("\r\n") => end + 2,
            Some(end) => end + 1,
            None => rest.len(),
        };
        let line;
        (line, rest) = rest.split_at(length);
        (!line.is_empty()).then_some(line)
    })
}

fn signed_line(sign: char, line: &str, ends_differ: bool) -> String {
    let content = line.strip_suffix('\n');
    let note = if content.is_none() && sign != ' ' && ends_differ { "  (no line end)" } else { "" };
    format!("    {sign} {}{note}\n", cell::escaped(content.unwrap_or(line).as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_share_a_section_if_their_contexts_touch() {
        let text = |letters: &str| letters.chars().flat_map(|letter| [letter, '\n']).collect::<String>();
        let shown = changed_lines(&text("abcdefghijklm"), &text("bcdeFghijkLlm")).replace("\n    ", "|");
        assert_eq!(shown, ":|@@ line 1|- a|  b|  c|  d|  e|- f|+ F|  g|  h|@@ line 9|  j|  k|+ L|  l|  m\n");
    }

    #[test]
    fn lines_end_in_the_ways_of_all_systems() {
        assert_eq!(split_lines("a\r\nb\rc\n\nd").collect::<Vec<_>>(), ["a\r\n", "b\r", "c\n", "\n", "d"]);
    }
}
