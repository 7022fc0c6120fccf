//! The tokens of YAML, with each alias replaced by the tokens of its anchor.

use std::cell::Cell;
use std::collections::HashMap;
use std::ops::Range;
use std::rc::Rc;

use granit_parser::{Event, Parser, ScalarStyle, ScanError, Span, Tag};

use super::from_base64;
use super::text::Text;
use super::tree::{Token, Tokens};
use crate::marks::Marks;
use crate::{Error, Result};

/// Aliases of aliases let a few lines stand for any amount of data.
const ALIAS_BYTES_MAX: usize = 64 << 20;
const TOKEN_OVERHEAD_BYTES: usize = 64;

pub fn tokens(mut text: Text) -> impl Tokens {
    // The parser's input can't fail, so it ends at an error, and the error waits here.
    let failure = Rc::new(Cell::new(None));
    let seen = failure.clone();
    let unended_line = Rc::new(Cell::new(None));
    let noted_line = unended_line.clone();
    let signs_in_text = Rc::new(Cell::new(0));
    let signs = signs_in_text.clone();
    let mut marks = Marks::default();
    let mut next_line = move || match text.next_line()? {
        Some(line) => {
            if !marks.note_yaml(&line) {
                signs.set(signs.get() + line.matches('#').count());
            }
            if !line.ends_with(['\n', '\r']) && !line.trim_matches(' ').is_empty() {
                noted_line.set(Some((text.line() as usize, line.chars().count())));
            }
            Ok(Some(line))
        }
        None => marks.check_yaml(text.line()).map(|()| None),
    };
    let lines = std::iter::from_fn(move || next_line().map_err(|error| seen.set(Some(error))).ok().flatten());
    let chars = lines.fuse().flat_map(into_chars);
    let events = Parser::new_from_iter(chars);
    YamlTokens { events, failure, unended_line, signs_in_text, signs_in_scalars: 0, anchors: Anchors::default() }
}

fn into_chars(line: String) -> impl Iterator<Item = char> {
    let mut at = 0;
    std::iter::from_fn(move || line[at..].chars().next().inspect(|char| at += char.len_utf8()))
}

struct YamlTokens<P> {
    events: P,
    failure: Rc<Cell<Option<Error>>>,
    /// The number and the length of the last line, if it has text and no line end.
    unended_line: Rc<Cell<Option<(usize, usize)>>>,
    /// The parser reports no comments. But a `#` that is not part of a scalar begins one.
    signs_in_text: Rc<Cell<usize>>,
    signs_in_scalars: usize,
    anchors: Anchors,
}

#[derive(Default)]
struct Anchors {
    /// All tokens that are part of an anchor.
    recorded: Vec<Token>,
    complete: HashMap<usize, Range<usize>>,
    /// The anchors whose end has not come, innermost last: ID, depth before it, start in `recorded`.
    open: Vec<(usize, isize, usize)>,
    depth: isize,
    /// What is left of the current alias, and its line.
    replayed: (Range<usize>, u64),
    bytes: usize,
}

impl<P: Iterator<Item = std::result::Result<(Event<'static>, Span), ScanError>>> Tokens for YamlTokens<P> {
    fn next(&mut self) -> Result<Option<(u64, Token)>> {
        loop {
            if let Some(index) = self.anchors.replayed.0.next() {
                let (line, token) = (self.anchors.replayed.1, self.anchors.recorded[index].clone());
                self.anchors.count(line, &token)?;
                return self.anchors.pass(line, token, 0).map(Some);
            }
            let event = self.events.next();
            if let Some(error) = self.failure.take() {
                return Err(error);
            }
            let Some(event) = event else { return Ok(None) };
            let (event, span) = event.map_err(|error| Error::at(error.marker().line() as u64, error.info()))?;
            let line = span.start.line() as u64;
            let (token, anchor) = match event {
                Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                    let mut text = text.into_owned();
                    self.signs_in_scalars += text.matches('#').count();
                    // The parser ends a block with a line end that the file doesn't have. libyaml adds none.
                    let is_block = matches!(style, ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. });
                    let is_last = self.unended_line.get() == Some((span.end.line(), span.end.col()));
                    if is_block && is_last && text.ends_with('\n') {
                        text.pop();
                    }
                    (scalar(text, style, tag.as_deref(), line)?, anchor)
                }
                Event::MappingStart { anchor_id: anchor, tag, .. } => {
                    (check_tag(tag.as_deref(), line).map(|()| Token::Map)?, anchor)
                }
                Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                    (check_tag(tag.as_deref(), line).map(|()| Token::List)?, anchor)
                }
                Event::MappingEnd { .. } | Event::SequenceEnd { .. } => (Token::End, 0),
                Event::Alias { anchor_id: id, .. } => {
                    let tokens =
                        self.anchors.complete.get(&id).ok_or_else(|| Error::at(line, "an alias contains itself"))?;
                    self.anchors.replayed = (tokens.clone(), line);
                    continue;
                }
                _ => continue,
            };
            return self.anchors.pass(line, token, anchor).map(Some);
        }
    }

    fn had_comments(&self) -> bool {
        self.signs_in_text.get() > self.signs_in_scalars
    }
}

impl Anchors {
    /// Records a token if it is part of an anchor. `anchor` is the one that it begins, or 0.
    fn pass(&mut self, line: u64, token: Token, anchor: usize) -> Result<(u64, Token)> {
        if anchor != 0 {
            self.open.push((anchor, self.depth, self.recorded.len()));
        }
        self.depth += token.depth_change();
        if !self.open.is_empty() {
            self.count(line, &token)?;
            self.recorded.push(token.clone());
        }
        if let Some((id, _, start)) = self.open.pop_if(|(_, depth, _)| *depth == self.depth) {
            self.complete.insert(id, start..self.recorded.len());
        }
        Ok((line, token))
    }

    fn count(&mut self, line: u64, token: &Token) -> Result<()> {
        self.bytes += TOKEN_OVERHEAD_BYTES + if let Token::Text(text) = token { text.len() } else { 0 };
        if self.bytes > ALIAS_BYTES_MAX {
            return Err(Error::at(line, format!("anchors and aliases make more than {} MiB", ALIAS_BYTES_MAX >> 20)));
        }
        Ok(())
    }
}

fn scalar(text: String, style: ScalarStyle, tag: Option<&Tag>, line: u64) -> Result<Token> {
    check_tag(tag, line)?;
    let is_plain = matches!(style, ScalarStyle::Plain { .. });
    Ok(match tag {
        Some(tag) if tag.suffix() == "binary" => Token::Text(from_base64(text.as_bytes(), line)?),
        // The parser gives "~" for a value that was left out.
        _ if matches!(style, ScalarStyle::Plain { implicit: true, .. }) => Token::Text(Vec::new()),
        None if is_plain && text == "<<" => Token::Merge,
        // Text that is copied from a web page has these in place of blanks, and YAML takes them for letters.
        _ if is_plain && (text.starts_with('\u{a0}') || text.contains(":\u{a0}")) => {
            return Err(Error::at(line, "a no-break space (U+00A0) stands where a blank should be"));
        }
        _ => Token::Text(text.into_bytes()),
    })
}

/// A tag such as `!include` or `!vault` says that the text is not the value.
fn check_tag(tag: Option<&Tag>, line: u64) -> Result<()> {
    match tag {
        Some(tag) if tag.suffix_in_namespace("tag:yaml.org,2002:").is_none() => {
            let tag = format!("{}{}", tag.handle(), tag.suffix());
            Err(Error::at(line, format!("unknown tag {tag}; put a value that begins with ! in quotes")))
        }
        _ => Ok(()),
    }
}
