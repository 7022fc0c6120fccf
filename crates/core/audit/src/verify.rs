//! Checks the lines of a log, in their order, with constant memory.

use crate::SYSLOG_TAG;
use crate::chain::{self, Chain, Hash, Line};
use serde::Deserialize;

/// The most problems, and the most notes, that a report lists. Further ones are only counted.
const FINDINGS_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The index of the file, and the number of the line in it, from 1.
    pub position: Option<(usize, u64)>,
    /// Whether this is a problem, and not only a note.
    pub is_problem: bool,
    pub text: String,
}

#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The first 100 problems and the first 100 notes.
    pub findings: Vec<Finding>,
    pub problems: usize,
    pub notes: usize,
    pub intact_lines: u64,
    /// The number of the first intact line.
    pub first: Option<u64>,
    /// The last intact line.
    pub last: Option<Chain>,
}

/// The JSON fields of a line that concern the log itself.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Notice {
    event: String,
    destination: String,
    torn: String,
    lines: u64,
}

impl Notice {
    fn of(text: &[u8]) -> Notice {
        // Nearly all lines are calls, so recognize them without parsing. Text from users can't appear at this position.
        let is_call = text.split(|byte| *byte == b',').nth(2) == Some(b"\"event\":\"call\"");
        // A line that has a valid hash but is not JSON is treated as no notice.
        if is_call { Notice::default() } else { serde_json::from_slice(text).unwrap_or_default() }
    }
}

#[derive(Default)]
pub struct Verifier {
    report: Report,
    /// Lines may have a header of syslog.
    is_syslog: bool,
    /// Whether a header with the member's tag was seen. If so, lines without the tag come from other programs.
    has_tags: bool,
    /// A hash that must occur; `None` once it has.
    expected: Option<String>,
    /// A line that can't be parsed as part of the hash chain, with its hash. The next line may declare it as torn.
    unreadable: Option<((usize, u64), Hash)>,
    /// The number of lines that were reported as damaged since the last intact one.
    damaged: u64,
    /// The last intact line says that the member has stopped.
    has_stopped: bool,
}

impl Verifier {
    /// `expected` is the hash of a line that the log must contain.
    pub fn new(expected: Option<String>) -> Verifier {
        Verifier { expected, ..Verifier::default() }
    }

    /// Ignores text before the JSON object of each line, and the lines of other programs.
    pub fn with_syslog_headers(self) -> Verifier {
        Verifier { is_syslog: true, ..self }
    }

    /// Checks the next line, with its line break if it has one.
    pub fn line(&mut self, position: (usize, u64), text: &[u8]) {
        let Some(text) = (if self.is_syslog { self.own_message(text) } else { Some(text) }) else { return };
        let whole = text.strip_suffix(b"\r\n").or(text.strip_suffix(b"\n"));
        let Some(text) = whole.or_else(|| (!chain::is_torn(text)).then_some(text)) else {
            self.report_unreadable();
            return self.note(position, "the line is incomplete: it is being written, or the member was killed");
        };
        match Line::parse(text) {
            Some(line) if line.is_intact() => self.intact(position, &line, &Notice::of(text)),
            Some(_) => {
                self.report_unreadable();
                self.damaged += 1;
                self.problem(Some(position), "the line was altered: its hash is wrong".to_owned());
            }
            None => {
                self.report_unreadable();
                self.unreadable = Some((position, chain::hash_of(text)));
            }
        }
    }

    /// The member's message in a syslog line. If this skips a line of the member by mistake, the chain check reports
    /// that line as missing.
    fn own_message<'a>(&mut self, line: &'a [u8]) -> Option<&'a [u8]> {
        let message = chain::from_its_beginning(line);
        let header = String::from_utf8_lossy(&line[..line.len() - message.map_or(0, <[u8]>::len)]);
        // Only the header is searched for the tag, because the message of another program may quote it.
        let is_tagged = header.split(": ").next().is_some_and(|header| header.contains(SYSLOG_TAG));
        self.has_tags |= is_tagged && message.is_some();
        message.filter(|_| is_tagged || header.is_empty() || !self.has_tags)
    }

    pub fn finish(mut self) -> Report {
        self.report_unreadable();
        if let Some(hash) = self.expected.take() {
            self.problem(None, format!("no line has the hash {hash}: the log was cut or rewritten"));
        }
        if self.report.first.is_none() {
            self.problem(None, "there is no line of an audit log".to_owned());
        }
        self.report
    }

    fn intact(&mut self, position: (usize, u64), line: &Line<'_>, notice: &Notice) {
        if let Some((torn, _)) = self.unreadable.take_if(|(_, hash)| hash == notice.torn.as_bytes()) {
            self.note(torn, "the line is incomplete, and the member found it so at its next start");
        }
        self.report_unreadable();
        match self.report.last {
            Some(last) => self.check_link(position, last, line, notice),
            None if line.chain.seq > 1 + self.damaged => {
                self.note(
                    position,
                    &format!("the log begins with number {}; older lines are not here", line.chain.seq),
                );
            }
            None => {}
        }
        if notice.event == "start" && self.report.last.is_some() && !self.has_stopped {
            self.note(position, "the member was killed before this start; lines that were late then are missing");
        }
        self.has_stopped = notice.event == "stop";
        if notice.event == "lost" {
            self.problem(Some(position), format!("the member could not write {}", lines(notice.lines)));
        }
        self.expected.take_if(|hash| hash.as_bytes() == line.chain.hash);
        self.damaged = 0;
        self.report.intact_lines += 1;
        self.report.first.get_or_insert(line.chain.seq);
        self.report.last = Some(line.chain);
    }

    fn check_link(&mut self, position: (usize, u64), last: Chain, line: &Line<'_>, notice: &Notice) {
        let seq = line.chain.seq;
        let text = match seq.checked_sub(last.seq) {
            _ if seq == 1 && notice.event == "start" && notice.destination != "file" => {
                return self
                    .note(position, "a new chain begins, as with each start that logs to a stream or to syslog");
            }
            _ if seq == 1 => format!("a new chain begins after number {}: the member did not find its log", last.seq),
            Some(1) if line.prev == last.hash => return,
            Some(1) => "this line or the one before it was replaced: their hashes don't match".to_owned(),
            Some(0) | None => format!("number {seq} follows number {}: lines were repeated or reordered", last.seq),
            // All missing lines were already reported as damaged.
            Some(step) if step - 1 <= self.damaged => return,
            Some(step) => format!("{} missing between numbers {} and {seq}", lines(step - 1 - self.damaged), last.seq),
        };
        self.problem(Some(position), text);
    }

    fn report_unreadable(&mut self) {
        if let Some((position, _)) = self.unreadable.take() {
            self.damaged += 1;
            self.problem(Some(position), "the line was altered, or is not a line of an audit log".to_owned());
        }
    }

    fn problem(&mut self, position: Option<(usize, u64)>, text: String) {
        self.report.problems += 1;
        if self.report.problems <= FINDINGS_MAX {
            self.report.findings.push(Finding { position, is_problem: true, text });
        }
    }

    fn note(&mut self, position: (usize, u64), text: &str) {
        self.report.notes += 1;
        if self.report.notes <= FINDINGS_MAX {
            self.report.findings.push(Finding { position: Some(position), is_problem: false, text: text.to_owned() });
        }
    }
}

fn lines(count: u64) -> String {
    if count == 1 { "1 line".to_owned() } else { format!("{count} lines") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Notice;

    /// Appends what a process writes, as the server does.
    fn run(log: &mut Vec<u8>, destination: &'static str, calls: usize) {
        let resumed = Chain::resume(if destination == "file" { log } else { b"" });
        let mut chain = resumed.chain.unwrap_or_default();
        if resumed.needs_line_break {
            log.push(b'\n');
        }
        chain.append(&Notice::Start { name: "m", destination, torn: resumed.torn.as_deref() }.render(0), log);
        (0..calls).for_each(|n| chain.append(&format!("\"time\":\"\",\"event\":\"call\",\"n\":{n}"), log));
    }

    fn log(calls: usize) -> Vec<u8> {
        let mut log = Vec::new();
        run(&mut log, "file", calls);
        log
    }

    fn split(log: &[u8]) -> Vec<&[u8]> {
        log.split_inclusive(|byte| *byte == b'\n').collect()
    }

    fn check(mut verifier: Verifier, log: &[u8]) -> Report {
        split(log).into_iter().zip(1..).for_each(|(line, number)| verifier.line((0, number), line));
        verifier.finish()
    }

    fn problems(log: &[u8]) -> Vec<String> {
        let findings = check(Verifier::default(), log).findings.into_iter().filter(|finding| finding.is_problem);
        findings.map(|finding| format!("{}: {}", finding.position.map_or(0, |at| at.1), finding.text)).collect()
    }

    #[test]
    fn every_changed_byte_is_found_also_after_a_restart() {
        let good = log(2);
        assert_eq!(problems(&good), [""; 0]);
        for at in 0..good.len() {
            for byte in [good[at] ^ 1, good[at] ^ 0x20, b'\n', b'\r', b' '] {
                let mut changed = good.clone();
                changed[at] = byte;
                if changed == good {
                    continue;
                }
                assert!(!problems(&changed).is_empty(), "byte {at} as {byte}");
                run(&mut changed, "file", 1);
                assert!(!problems(&changed).is_empty(), "byte {at} as {byte}, and a restart");
            }
        }
    }

    #[test]
    fn a_log_that_ends_anywhere_continues() {
        let good = log(2);
        for end in 1..=good.len() {
            let mut cut = good[..end].to_vec();
            run(&mut cut, "file", 1);
            assert_eq!(problems(&cut), [""; 0], "cut at {end}");
        }
    }

    #[test]
    fn missing_repeated_and_replaced_lines_are_named() {
        let good = log(4);
        let of =
            |order: &[usize]| problems(&order.iter().flat_map(|at| split(&good)[*at]).copied().collect::<Vec<_>>());
        assert_eq!(of(&[0, 1, 4]), ["3: 2 lines missing between numbers 2 and 5"]);
        assert_eq!(of(&[0, 1, 1, 2]), ["3: number 2 follows number 2: lines were repeated or reordered"]);
        assert_eq!(of(&[0, 1, 0]), ["3: a new chain begins after number 2: the member did not find its log"]);
        assert_eq!(of(&[2, 3, 4]), [""; 0], "old files may be deleted");
        assert_eq!(of(&[]), ["0: there is no line of an audit log"]);
        let mut forged = split(&good)[0].to_vec();
        Chain::resume(&forged).chain.expect("a line").append("\"forged\":1", &mut forged);
        forged.extend(split(&good)[2]);
        assert_eq!(problems(&forged), ["3: this line or the one before it was replaced: their hashes don't match"]);
    }

    #[test]
    fn a_cut_end_is_found_by_a_hash_that_was_kept_elsewhere() {
        let good = log(3);
        let last = check(Verifier::default(), &good).last.expect("a line").hash();
        assert_eq!(check(Verifier::new(Some(last.clone())), &good).problems, 0);
        assert_eq!(check(Verifier::new(Some(last)), &split(&good)[..3].concat()).problems, 1);
    }

    #[test]
    fn streams_begin_anew_and_syslog_adds_headers_and_other_lines() {
        const OTHERS: &[u8] = b"Jan 2 h CRON[8]: session opened\nJan 2 h systemd[1]: Started etcd-audit\n";
        const QUOTING: &[u8] = b"Jan 2 h sudo: COMMAND=/bin/logger -t etcd-audit ";
        let mut log = Vec::new();
        (0..2).for_each(|_| run(&mut log, "syslog", 2));
        let stored: Vec<u8> = split(&log)
            .iter()
            .flat_map(|line| [OTHERS, b"Jan 2 h etcd-audit[7]: ", *line, QUOTING, *line].concat())
            .collect();
        let report = check(Verifier::default().with_syslog_headers(), &stored);
        assert_eq!((report.intact_lines, report.notes, report.problems), (6, 2, 0));
    }
}
