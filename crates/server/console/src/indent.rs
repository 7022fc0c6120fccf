//! Indents YAML by two blanks for each level. It changes only blanks at the start of lines and after the dashes of
//! lists, so comments, quotes and numbers stay as they were typed.
//!
//! It works line by line, and so can be wrong. Therefore the result is parsed and compared with the original.

use std::mem::{Discriminant, discriminant};

use granit_parser::{Event, Parser};

const STEP: usize = 2;
/// Each level adds blanks to all lines below it.
const COLUMN_MAX: usize = 100;

/// `None` if the result would mean something else.
pub fn indent(text: &str) -> Option<String> {
    let (mark, text) = text.split_at(text.len() - usertext::strip_byte_order_mark(text).len());
    let (mut levels, mut out) = (Levels::default(), String::new());
    let mut lines = text.split_inclusive('\n').peekable();
    while let Some(line) = lines.next() {
        if let Some((old, new)) = levels.write_line(line, &mut out)? {
            let block = std::iter::from_fn(|| lines.next_if(|line| line.trim().is_empty() || blanks(line) > old));
            write_block(&block.collect::<Vec<_>>(), new + STEP, &mut out);
        }
    }
    let events = |text| Parser::new_from_str(text).map(|event| event.ok().map(|(event, _)| meaning(event)));
    let is_same = events(text).zip(events(&out)).all(|(old, new)| old.is_some() && old == new);
    is_same.then(|| format!("{mark}{out}"))
}

/// The part of an event that a change of indentation can affect.
fn meaning(event: Event<'_>) -> (Discriminant<Event<'_>>, String) {
    (discriminant(&event), if let Event::Scalar { value, .. } = event { value.into_owned() } else { String::new() })
}

/// A column of the original, and what it becomes.
type Level = (usize, usize);

/// The open levels, the innermost last.
#[derive(Default)]
struct Levels(Vec<Level>);

impl Levels {
    /// The number of levels to the left of a column, and the column's new position.
    fn find(&self, column: usize) -> (usize, usize) {
        let outer = self.0.partition_point(|(old, _)| *old < column);
        (outer, self.0[..outer].last().map_or(0, |(_, new)| new + STEP))
    }

    fn enter(&mut self, column: usize) -> Option<Level> {
        let (outer, new) = self.find(column);
        self.0.truncate(outer);
        self.0.push((column, new));
        (new <= COLUMN_MAX).then_some((column, new))
    }

    /// If a block of text follows, returns the level that it belongs to. Fails if the line is too deep.
    fn write_line(&mut self, line: &str, out: &mut String) -> Option<Option<Level>> {
        let mut rest = line.trim_start_matches(' ');
        if rest.trim().is_empty() || rest.starts_with('#') {
            let column = if rest.starts_with('#') { self.find(blanks(line)).1 } else { 0 };
            out.extend([&" ".repeat(column), rest]);
            return Some(None);
        }
        let mut level = self.enter(blanks(line))?;
        *out += &" ".repeat(level.1);
        while let Some(item) = rest.strip_prefix("- ").filter(|item| !item.trim().is_empty()) {
            rest = item.trim_start_matches(' ');
            *out += "- ";
            if !rest.starts_with(['|', '>']) {
                level = self.enter(line.len() - rest.len())?;
            }
        }
        *out += rest;
        Some(begins_block(rest).then_some(level))
    }
}

fn begins_block(line: &str) -> bool {
    let last = line.split_whitespace().take_while(|word| !word.starts_with('#')).last().unwrap_or_default();
    matches!(last.trim_end_matches(['+', '-']), "|" | ">")
}

/// Shifts all lines by the same amount, because any further blanks are part of the text.
fn write_block(lines: &[&str], column: usize, out: &mut String) {
    let old = lines.iter().find(|line| !line.trim().is_empty()).map_or(0, |line| blanks(line));
    for line in lines {
        let rest = &line[blanks(line).min(old)..];
        out.extend([&" ".repeat(if rest == "\n" { 0 } else { column }), rest]);
    }
}

fn blanks(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

#[cfg(test)]
mod tests {
    use super::indent;

    #[test]
    fn only_the_indentation_changes() {
        for (text, expected) in [
            ("", ""),
            (
                "\u{feff}  a:\n        b: 010 # c\n  \n        # d\n  e: 'f'",
                "\u{feff}a:\n  b: 010 # c\n\n  # d\ne: 'f'",
            ),
            (
                "a:\n -   b: 1\n     c:\n      - -  d\n        - e\n -\n",
                "a:\n  - b: 1\n    c:\n      - - d\n        - e\n  -\n",
            ),
            ("a:\n- &x b\n- *x\n---\nc: [\n      d,\n      e]\n", "a:\n- &x b\n- *x\n---\nc: [\n  d,\n  e]\n"),
            (
                "a: |- # c\n    -  x\n\n         # y\nb:\n -   >\n  z\n",
                "a: |- # c\n  -  x\n\n       # y\nb:\n  - >\n    z\n",
            ),
        ] {
            assert_eq!(indent(text).as_deref(), Some(expected), "{text}");
            assert_eq!(indent(expected).as_deref(), Some(expected));
        }
    }

    #[test]
    fn no_value_changes() {
        for text in ["a: |1\n    x\n", "a: 'x\n  -   y'\n", "a: [", &"- ".repeat(1000)] {
            assert_eq!(indent(text), None, "{text}");
        }
    }
}
