//! Removes `//` and `/* */` comments from JSON, which editors allow in it. Lines keep their numbers.

/// Where the last piece of the text has ended.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Comments {
    #[default]
    Outside,
    InString,
    AfterBackslash,
    AfterSlash,
    InLine,
    InBlock,
    AfterStar,
}

impl Comments {
    /// Appends a piece without its comments.
    pub fn strip(&mut self, piece: &[u8], out: &mut Vec<u8>) {
        use Comments::*;
        for &byte in piece {
            let before = *self;
            *self = match (before, byte) {
                (Outside, b'"') | (AfterBackslash, _) => InString,
                (Outside, b'/') => AfterSlash,
                (InString, b'\\') => AfterBackslash,
                (AfterSlash, b'/') => InLine,
                (InBlock | AfterStar, b'*') => AfterStar,
                (InString, b'"') | (InLine, b'\n') | (AfterStar, b'/') => Outside,
                (AfterSlash, b'*') | (AfterStar, _) => InBlock,
                (AfterSlash, _) => Outside,
                (same, _) => same,
            };
            match (before, *self) {
                (AfterSlash, Outside) => out.extend([b'/', byte]),
                (Outside | InString | AfterBackslash, Outside | InString | AfterBackslash) => out.push(byte),
                _ => out.push(if byte == b'\n' { byte } else { b' ' }),
            }
        }
    }

    /// Whether the text must not end here.
    pub fn is_open(self) -> bool {
        matches!(self, Comments::AfterSlash | Comments::InBlock | Comments::AfterStar)
    }
}
