//! TOML as a tree of keys. Numbers and dates stay the text that was typed.

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::{Entry, Error, Gaps, Lists, Result, Sink};

pub fn read(text: &str, sink: Sink<'_>) -> Result<Gaps> {
    let mut file =
        File { text, line_ends: text.match_indices('\n').map(|(at, _)| at).collect(), lists: Lists::default() };
    let root = DeTable::parse(text).map_err(|error| {
        let line = error.span().map_or(0, |span| file.line(span.start));
        Error::at(line, format!("invalid TOML: {}", error.message()))
    })?;
    file.table("", root.get_ref(), sink)?;
    Ok(Gaps { lists: file.lists, ..Gaps::default() })
}

struct File<'a> {
    text: &'a str,
    line_ends: Vec<usize>,
    lists: Lists,
}

impl File<'_> {
    fn line(&self, offset: usize) -> u64 {
        1 + self.line_ends.partition_point(|end| *end < offset) as u64
    }

    fn table(&mut self, path: &str, table: &DeTable<'_>, sink: Sink<'_>) -> Result<()> {
        table.iter().try_for_each(|(name, value)| self.value(format!("{path}{}", name.get_ref()), value, sink))
    }

    /// The parser limits the depth.
    fn value(&mut self, key: String, value: &Spanned<DeValue<'_>>, sink: Sink<'_>) -> Result<()> {
        let text: &str = match value.get_ref() {
            DeValue::Table(table) => return self.table(&format!("{key}/"), table, sink),
            DeValue::Array(items) => {
                self.lists.add(format!("{key}/").as_bytes(), items.len() as u64);
                return items
                    .iter()
                    .enumerate()
                    .try_for_each(|(at, item)| self.value(format!("{key}/{at}"), item, sink));
            }
            DeValue::String(text) => text,
            // The parser lets `0x` pass.
            DeValue::Integer(number) if !is_integer(number.as_str(), number.radix()) => {
                return Err(Error::at(self.line(value.span().start), "invalid TOML: invalid integer"));
            }
            _ => &self.text[value.span()],
        };
        sink(Entry { key: key.into_bytes(), line: self.line(value.span().start), value: text.into() })
    }
}

fn is_integer(text: &str, radix: u32) -> bool {
    let digits = text.trim_start_matches(['+', '-']);
    !digits.is_empty() && digits.chars().all(|digit| digit.is_digit(radix))
}
