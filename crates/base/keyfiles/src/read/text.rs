//! The text of a file in pieces: checked to be UTF-8, without byte order marks, and with `\n` for every end of a line.

use std::io::{BufRead, BufReader, Read};

use crate::{Error, Result};

const BUFFER_BYTES: usize = 64 << 10;
/// Tools of DOS and Windows end a file with this character.
const END_OF_FILE: &str = "\x1a";

pub struct Text {
    stream: BufReader<Box<dyn Read>>,
    line: u64,
    is_at_line_start: bool,
    is_after_return: bool,
    /// The first bytes of a character whose others are not read yet.
    partial: Vec<u8>,
}

impl Text {
    pub fn new(stream: Box<dyn Read>) -> Text {
        let stream = BufReader::with_capacity(BUFFER_BYTES, stream);
        Text { stream, line: 0, is_at_line_start: true, is_after_return: false, partial: Vec::new() }
    }

    /// The line of the last piece.
    pub fn line(&self) -> u64 {
        self.line.max(1)
    }

    /// The next line, or a part of a long one. It may be empty.
    pub fn next_piece(&mut self) -> Result<Option<String>> {
        if std::mem::take(&mut self.is_after_return) && self.stream.fill_buf()?.first() == Some(&b'\n') {
            self.stream.consume(1);
        }
        let (mut bytes, buffer) = (std::mem::take(&mut self.partial), self.stream.fill_buf()?);
        if buffer.is_empty() && bytes.is_empty() {
            return Ok(None);
        }
        let end = buffer.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
        let (length, is_last) = (end.map_or(buffer.len(), |end| end + 1), buffer.is_empty());
        bytes.extend_from_slice(&buffer[..length]);
        self.stream.consume(length);
        if let Some(last @ b'\r') = bytes.last_mut() {
            (*last, self.is_after_return) = (b'\n', true);
        }
        let is_first = std::mem::replace(&mut self.is_at_line_start, end.is_some());
        self.line += u64::from(is_first);
        let mut piece = self.decode(bytes, is_last)?;
        // Concatenated files have byte order marks in the middle, too.
        if is_first {
            piece.drain(..piece.len() - usertext::strip_byte_order_mark(&piece).len());
        }
        Ok(Some(if is_first && piece == END_OF_FILE { String::new() } else { piece }))
    }

    pub fn next_line(&mut self) -> Result<Option<String>> {
        let Some(mut line) = self.next_piece()? else { return Ok(None) };
        while !line.ends_with('\n')
            && let Some(piece) = self.next_piece()?
        {
            line += &piece;
        }
        Ok(Some(line))
    }

    pub fn into_string(mut self) -> Result<String> {
        std::iter::from_fn(|| self.next_piece().transpose()).collect()
    }

    fn decode(&mut self, bytes: Vec<u8>, is_last: bool) -> Result<String> {
        // The parser of YAML would take it for the end of the file.
        if bytes.contains(&0) {
            return Err(Error::at(self.line, "a zero byte; this is not a text file"));
        }
        String::from_utf8(bytes).or_else(|error| {
            let (valid, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
            if is_last || error.utf8_error().error_len().is_some() {
                return Err(Error::at(
                    self.line,
                    format!("byte 0x{:02x} is not UTF-8; save the file as UTF-8", rest[0]),
                ));
            }
            self.partial = rest.to_vec();
            Ok(String::from_utf8_lossy(valid).into_owned())
        })
    }
}
