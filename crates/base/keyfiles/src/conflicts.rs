//! Detects the conflict marks that a merge leaves in a file. An export never has one at the start of a line, unless it
//! is a folder.

use std::cell::RefCell;
use std::io::{self, Read};
use std::rc::Rc;

const OPENING: &[u8] = b"<<<<<<< ";
const CLOSING: &[u8] = b">>>>>>> ";

/// Scans a file for conflict marks. The file may arrive in pieces of any size.
#[derive(Default)]
pub struct ConflictMarks {
    ended_lines: u64,
    line_start: Vec<u8>,
    opening_line: Option<u64>,
    closing_line: Option<u64>,
}

impl ConflictMarks {
    pub fn scan(&mut self, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line_start.extend(part.iter().take(OPENING.len() - self.line_start.len()));
            let line = Some(self.ended_lines + 1);
            match &self.line_start[..] {
                OPENING => self.opening_line = self.opening_line.or(line),
                CLOSING => self.closing_line = self.closing_line.or(line),
                _ => {}
            }
            if part.ends_with(b"\n") {
                self.ended_lines += 1;
                self.line_start.clear();
            }
        }
    }

    /// The line of a mark, also if the other one has been removed.
    pub fn any(&self) -> Option<u64> {
        self.opening_line.or(self.closing_line)
    }

    /// The line at which a conflict begins. A value may be any text, such as a quoted mail, so only both marks together
    /// count as a conflict.
    pub fn in_value(value: &[u8]) -> Option<u64> {
        let mut marks = ConflictMarks::default();
        marks.scan(value);
        marks.closing_line.and(marks.opening_line)
    }
}

/// Scans what a parser reads.
pub struct Scanned {
    pub stream: Box<dyn Read>,
    pub marks: Rc<RefCell<ConflictMarks>>,
}

impl Read for Scanned {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.stream.read(buffer)?;
        self.marks.borrow_mut().scan(&buffer[..length]);
        Ok(length)
    }
}
