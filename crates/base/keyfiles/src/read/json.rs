//! The tokens of one or more JSON documents. Numbers stay the text that was typed. Comments are allowed, and so is the
//! comma that a template leaves after the last item.

use json_event_parser::{JsonEvent, LowLevelJsonParser};

use super::comments::Comments;
use super::from_base64;
use super::text::Text;
use super::tree::{Token, Tokens};
use crate::write::BASE64_MARK;
use crate::{Error, Result};

pub struct JsonTokens {
    text: Text,
    comments: Comments,
    had_comments: bool,
    parser: LowLevelJsonParser,
    /// Never reaches beyond one line, which is therefore the line of the token.
    buffer: Vec<u8>,
    consumed: usize,
    is_at_end: bool,
    depth: isize,
    peeked: Option<(u64, Event)>,
}

enum Event {
    Name(String),
    Other(Token),
}

impl Tokens for JsonTokens {
    fn next(&mut self) -> Result<Option<(u64, Token)>> {
        let Some((line, event)) = self.event()? else { return Ok(None) };
        let token = match event {
            Event::Name(name) => match name.strip_prefix(BASE64_MARK).and_then(|rest| rest.strip_prefix(':')) {
                Some(encoded) => Token::Text(from_base64(encoded.as_bytes(), line)?),
                None => Token::Text(name.into_bytes()),
            },
            Event::Other(Token::Map) => self.map_or_binary(line)?,
            Event::Other(token) => token,
        };
        Ok(Some((line, token)))
    }

    fn had_comments(&self) -> bool {
        self.had_comments
    }
}

impl JsonTokens {
    pub fn new(text: Text) -> JsonTokens {
        let (comments, parser) = (Comments::default(), LowLevelJsonParser::new());
        JsonTokens {
            text,
            comments,
            had_comments: false,
            parser,
            buffer: Vec::new(),
            consumed: 0,
            is_at_end: false,
            depth: 0,
            peeked: None,
        }
    }

    /// A file of JSON has at least one document. An empty one is what a failed command leaves.
    pub fn not_empty(text: Text) -> Result<JsonTokens> {
        let mut tokens = JsonTokens::new(text);
        tokens.peeked = Some(tokens.event()?.ok_or_else(|| Error::Whole("the file is empty".into()))?);
        Ok(tokens)
    }

    fn map_or_binary(&mut self, line: u64) -> Result<Token> {
        match self.event()? {
            Some((_, Event::Name(name))) if name == BASE64_MARK => match (self.event()?, self.event()?) {
                (Some((_, Event::Other(Token::Text(text)))), Some((_, Event::Other(Token::End)))) => {
                    from_base64(&text, line).map(Token::Text)
                }
                _ => Err(Error::at(line, format!("an object with \"{BASE64_MARK}\" must have only that, as a string"))),
            },
            other => {
                self.peeked = other;
                Ok(Token::Map)
            }
        }
    }

    fn event(&mut self) -> Result<Option<(u64, Event)>> {
        if let Some(peeked) = self.peeked.take() {
            return Ok(Some(peeked));
        }
        if self.depth == 0 && !self.begin_document()? {
            return Ok(None);
        }
        loop {
            let parsed = self.parser.parse_next(&self.buffer[self.consumed..], self.is_at_end);
            self.consumed += parsed.consumed_bytes;
            let line = self.text.line();
            // After this error, the parser goes on with the end of the object or list.
            if matches!(&parsed.event, Some(Err(error)) if error.message().starts_with("Trailing comma")) {
                continue;
            }
            let token = match parsed.event.transpose().map_err(|error| Error::at(line, reason(error.message())))? {
                None if self.is_at_end => return Err(Error::at(line, "unexpected end of file")),
                None => {
                    self.fill()?;
                    continue;
                }
                Some(JsonEvent::ObjectKey(name)) => return Ok(Some((line, Event::Name(name.into_owned())))),
                Some(JsonEvent::String(text) | JsonEvent::Number(text)) => Token::Text(text.into_owned().into_bytes()),
                Some(JsonEvent::Boolean(value)) => Token::Text(value.to_string().into_bytes()),
                Some(JsonEvent::Null) => Token::Null,
                Some(JsonEvent::StartObject) => Token::Map,
                Some(JsonEvent::StartArray) => Token::List,
                Some(JsonEvent::EndObject | JsonEvent::EndArray) => Token::End,
            };
            self.depth += token.depth_change();
            return Ok(Some((line, Event::Other(token))));
        }
    }

    /// False if only blanks are left.
    fn begin_document(&mut self) -> Result<bool> {
        self.parser = LowLevelJsonParser::new();
        while self.buffer[self.consumed..].trim_ascii_start().is_empty() {
            if self.is_at_end {
                return Ok(false);
            }
            self.consumed = self.buffer.len();
            self.fill()?;
        }
        Ok(true)
    }

    /// The parser reads an incomplete token again from its start, so the buffer doubles.
    fn fill(&mut self) -> Result<()> {
        self.buffer.drain(..std::mem::take(&mut self.consumed));
        let wanted = 2 * self.buffer.len();
        while let Some(piece) = self.text.next_piece()? {
            self.comments.strip(piece.as_bytes(), &mut self.buffer);
            self.had_comments |= !self.buffer.ends_with(piece.as_bytes());
            if piece.ends_with('\n') || self.buffer.len() > wanted {
                return Ok(());
            }
        }
        if self.comments.is_open() {
            return Err(Error::at(self.text.line(), "invalid JSON: the file ends in a comment"));
        }
        self.is_at_end = true;
        Ok(())
    }
}

/// The parser's messages may quote control characters.
fn reason(message: &str) -> String {
    let escape = |char: char| if char.is_control() { char.escape_default().to_string() } else { char.to_string() };
    format!("invalid JSON: {}", message.chars().map(escape).collect::<String>())
}
