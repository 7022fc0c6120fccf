//! How a finding is put together, and the words for its figures.

use proto::quoratepb::Finding;

/// Longer texts of users and of other programs are cut.
const SHOWN_CHARS_MAX: usize = 300;

pub(crate) fn warning(kind: &str, title: impl Into<String>) -> Finding {
    Finding { kind: kind.to_owned(), title: title.into(), ..Finding::default() }
}

pub(crate) fn critical(kind: &str, title: impl Into<String>) -> Finding {
    Finding { critical: true, ..warning(kind, title) }
}

pub(crate) trait Parts: Sized {
    fn of(self, member_id: u64) -> Finding;
    /// A finding about several members concerns the cluster.
    fn of_all(self, member_ids: impl IntoIterator<Item = u64>) -> Finding;
    fn because(self, evidence: impl Into<String>) -> Finding;
    fn so(self, consequence: impl Into<String>) -> Finding;
    fn remedy(self, remedy: impl Into<String>) -> Finding;
    /// Adds a command. It must work as it stands, in the situation of the finding. People paste all commands at once, so
    /// none may depend on what an earlier one shows, and none may be an alternative to another.
    fn run(self, command: impl Into<String>) -> Finding;
}

impl Parts for Finding {
    fn of(self, member_id: u64) -> Finding {
        Finding { member_id, ..self }
    }

    fn of_all(self, member_ids: impl IntoIterator<Item = u64>) -> Finding {
        self.of(member_ids.into_iter().reduce(|one, other| if one == other { one } else { 0 }).unwrap_or(0))
    }

    fn because(self, evidence: impl Into<String>) -> Finding {
        Finding { evidence: evidence.into(), ..self }
    }

    fn so(self, consequence: impl Into<String>) -> Finding {
        Finding { consequence: consequence.into(), ..self }
    }

    fn remedy(self, remedy: impl Into<String>) -> Finding {
        Finding { remedy: remedy.into(), ..self }
    }

    fn run(mut self, command: impl Into<String>) -> Finding {
        self.commands.push(command.into());
        self
    }
}

/// Makes foreign text fit on one line and safe to print on a terminal.
pub(crate) fn shown(text: &[u8]) -> String {
    let quoted = gotext::quote_bytes(text);
    let inner = quoted[1..quoted.len() - 1].replace("\\\"", "\"");
    match inner.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &inner[..end]),
        None => inner,
    }
}

/// A text as one word of a shell.
pub fn shell_word(text: &[u8]) -> String {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-+=:,./@%".contains(byte);
    if !text.is_empty() && text.iter().all(is_plain) {
        return String::from_utf8_lossy(text).into_owned();
    }
    if text.iter().all(|byte| matches!(byte, b' '..=b'~')) {
        return format!("'{}'", String::from_utf8_lossy(text).replace('\'', r"'\''"));
    }
    let escaped = |byte: &u8| if is_plain(byte) { char::from(*byte).to_string() } else { format!("\\x{byte:02x}") };
    format!("$'{}'", text.iter().map(escaped).collect::<String>())
}

pub(crate) fn size(bytes: i64) -> String {
    gotext::human_bytes(u64::try_from(bytes).unwrap_or(0))
}

pub(crate) fn span(millis: i64) -> String {
    let millis = millis.unsigned_abs();
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes"), (1000, "s")];
    let (length, unit) = units.into_iter().find(|(length, _)| millis >= 2 * length).unwrap_or((1, "ms"));
    // The remaining lifetime of a certificate must not be rounded up.
    let rounding = if length <= 1000 { length / 2 } else { 0 };
    format!("{} {unit}", (millis + rounding) / length)
}

pub(crate) fn count(count: impl Into<i128>, noun: &str) -> String {
    let count = count.into();
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
