//! Checks whether an export can replace a file without a loss.

use std::io::Read;

use super::json::JsonTokens;
use super::text::Text;
use super::tree::{Token, Tokens};
use super::yaml;
use crate::{Error, Format, Result};

/// Fails unless the stream has only what a [`crate::FileWriter`] of this format writes: keys and values, without
/// comments or nesting. An empty stream passes.
pub fn check_flat(stream: Box<dyn Read>, format: Format) -> Result<()> {
    let text = Text::new(stream);
    if format == Format::Yaml { check(&mut yaml::tokens(text)) } else { check(&mut JsonTokens::new(text)) }
}

fn check(tokens: &mut dyn Tokens) -> Result<()> {
    let mut depth = 0;
    while let Some((line, token)) = tokens.next()? {
        match (depth, &token) {
            (0, Token::Map) => {}
            (0, Token::Text(text)) if text.is_empty() => {}
            (0, _) => return Err(Error::at(line, "it is not a map of keys and values")),
            (_, Token::Map | Token::List) => return Err(Error::at(line, "the nesting would be lost")),
            _ => {}
        }
        depth += token.depth_change();
    }
    if tokens.had_comments() { Err(Error::Whole("its comments would be lost".into())) } else { Ok(()) }
}
