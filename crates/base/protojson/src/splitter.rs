//! Splits a stream of JSON objects.

use crate::from_json::JsonError;

/// Splits a text that arrives in chunks into its JSON objects. It only tracks brackets and strings and does not
/// validate the objects.
#[derive(Debug, Default)]
pub struct Splitter {
    buffer: Vec<u8>,
    /// The start of the current object in the buffer.
    start: usize,
    /// The position up to which the buffer was scanned.
    position: usize,
    depth: usize,
    in_string: bool,
    escaped: bool,
}

impl Splitter {
    /// Appends a chunk of the text.
    pub fn feed(&mut self, chunk: &[u8]) {
        if self.start > 0 {
            self.buffer.drain(..self.start);
            self.position -= self.start;
            self.start = 0;
        }
        // Doubling would leave up to half of a large buffer unused.
        if self.buffer.capacity() - self.buffer.len() < chunk.len() {
            self.buffer.reserve_exact(chunk.len().max(self.buffer.len() / 4));
        }
        self.buffer.extend_from_slice(chunk);
    }

    /// The number of bytes that are not part of a returned object.
    pub fn pending_bytes(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// Frees the objects that were returned. Returns the memory that is left.
    pub fn shrink(&mut self) -> usize {
        if self.start > 0 {
            self.feed(&[]);
            self.buffer.shrink_to_fit();
        }
        self.buffer.capacity()
    }

    /// The next object, or `None` if it is incomplete. Fails if the next value is not an object.
    pub fn next_object(&mut self) -> Result<Option<&[u8]>, JsonError> {
        if self.depth == 0 {
            let whitespace = self.buffer[self.start..].iter().take_while(|byte| b" \t\r\n".contains(byte)).count();
            self.start += whitespace;
            self.position = self.start;
            match self.buffer.get(self.position) {
                None => return Ok(None),
                Some(b'{') => {}
                Some(_) => return Err(JsonError::syntax(&self.buffer[self.position..])),
            }
        }
        while let Some(byte) = self.buffer.get(self.position) {
            self.position += 1;
            if self.in_string {
                match byte {
                    _ if self.escaped => self.escaped = false,
                    b'\\' => self.escaped = true,
                    b'"' => self.in_string = false,
                    _ => {}
                }
                continue;
            }
            match byte {
                b'"' => self.in_string = true,
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => self.depth -= 1,
                _ => {}
            }
            if self.depth == 0 {
                let object = self.start..self.position;
                self.start = self.position;
                return Ok(Some(&self.buffer[object]));
            }
        }
        Ok(None)
    }

    /// Fails if the text has ended within an object.
    pub fn finish(&self) -> Result<(), JsonError> {
        if self.pending_bytes() == 0 { Ok(()) } else { Err(JsonError::unexpected_eof()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objects(text: &str, size: usize) -> Result<Vec<String>, JsonError> {
        let (mut splitter, mut found) = (Splitter::default(), Vec::new());
        for chunk in text.as_bytes().chunks(size) {
            splitter.feed(chunk);
            while let Some(object) = splitter.next_object()? {
                found.push(String::from_utf8_lossy(object).into_owned());
            }
        }
        splitter.finish().map(|()| found)
    }

    #[test]
    fn splits_text_in_chunks_of_any_size() {
        let text = " {\"a\":\"}\\\"{\"}\n{}{\"b\":[{},{\"c\":[]}]}\t{\"\\\\\":1} \r\n";
        let whole = ["{\"a\":\"}\\\"{\"}", "{}", "{\"b\":[{},{\"c\":[]}]}", "{\"\\\\\":1}"];
        for size in 1..text.len() {
            assert_eq!(objects(text, size).expect("well-formed"), whole, "in pieces of {size}");
        }
        assert_eq!(objects(" \n", 1), Ok(vec![]));
    }

    #[test]
    fn rejects_other_values() {
        for text in ["[]", "5", "null", "\"a\"", "{}x", "}", "{}]"] {
            assert!(objects(text, 100).is_err(), "{text}");
        }
        for text in ["{", "{\"a", "{\"a\":{}", "{}{"] {
            assert_eq!(objects(text, 1), Err(JsonError::unexpected_eof()), "{text}");
        }
    }

    #[test]
    fn accepts_deeply_nested_values() {
        let text = "{\"a\":".to_owned() + &"[".repeat(1_000_000);
        assert_eq!(objects(&text, 4096), Err(JsonError::unexpected_eof()));
    }
}
