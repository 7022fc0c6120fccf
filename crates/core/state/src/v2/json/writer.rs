//! A JSON writer with the same output as the encoder of Go 1.21 and earlier. Later ones write `\b` and `\f` in short form.

use std::fmt::Write as _;

/// Builds JSON text.
#[derive(Default)]
pub(in crate::v2) struct JsonWriter {
    out: String,
}

impl JsonWriter {
    pub(in crate::v2) fn into_bytes(self) -> Vec<u8> {
        self.out.into_bytes()
    }

    pub(in crate::v2) fn len(&self) -> usize {
        self.out.len()
    }

    /// Takes the text so far, except its last character, on which the next comma depends.
    pub(in crate::v2) fn take_piece(&mut self) -> Vec<u8> {
        let last = String::from_iter(self.out.pop());
        std::mem::replace(&mut self.out, last).into_bytes()
    }

    /// Appends text that is already valid JSON.
    pub(in crate::v2) fn raw(&mut self, text: &str) {
        self.out.push_str(text);
    }

    /// Appends the name of an object member, with a comma if needed.
    pub(in crate::v2) fn name(&mut self, name: &str) {
        let comma = !self.out.is_empty() && !self.out.ends_with('{');
        self.raw(if comma { ",\"" } else { "\"" });
        self.raw(name);
        self.raw("\":");
    }

    pub(in crate::v2) fn number(&mut self, n: impl std::fmt::Display) {
        write!(self.out, "{n}").expect("a string takes any text");
    }

    /// Appends a string. Like Go, also escapes `<`, `>`, `&`, U+2028 and U+2029.
    pub(in crate::v2) fn string(&mut self, text: &str) {
        gotext::push_json_string(&mut self.out, text, gotext::is_unsafe_in_html);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_those_of_go() {
        let mut w = JsonWriter::default();
        w.string("<&>\"\\/ é \n\r\t\u{8}\u{c}\u{7f}\u{2028}\u{2029}");
        w.number(-5i64);
        let want = "\"\\u003c\\u0026\\u003e\\\"\\\\/ é \\n\\r\\t\\u0008\\u000c\u{7f}\\u2028\\u2029\"-5";
        assert_eq!(String::from_utf8(w.into_bytes()).unwrap(), want);
    }
}
