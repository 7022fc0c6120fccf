//! The server process of one machine, and its log.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use operator::{Observation, Signal};
use serde_json::Value;
use testkit::cluster::{AsMember, Member};

use crate::BoxError;

/// After this time a service manager kills a server that doesn't stop.
const STOP_MAX: Duration = Duration::from_secs(20);
/// How Rust, Go and etcd's logger begin the report of a panic.
const PANIC_MARKS: [&str; 3] = ["panicked at", "panic: ", r#""level":"panic""#];
const WARNING_MARKS: [&str; 3] = [r#""level":"warn""#, r#""level":"error""#, r#""level":"fatal""#];
/// Quorate logs this before the reason for an exit.
const EXIT_NOTICE: &str = "the next line says why";

/// It is killed when dropped.
pub struct Server {
    member: Member,
    /// The position in the log at which this process began.
    log_begin: u64,
    /// The position at which the member was last ready. Earlier warnings are out of date.
    log_current: u64,
}

impl AsMember for Server {
    fn member(&self) -> &Member {
        &self.member
    }

    fn member_mut(&mut self) -> &mut Member {
        &mut self.member
    }
}

impl From<Member> for Server {
    fn from(member: Member) -> Server {
        Server { member, log_begin: 0, log_current: 0 }
    }
}

impl Server {
    pub fn start(&mut self) -> Result<(), BoxError> {
        let mut log = File::options().create(true).append(true).open(&self.member.log_file)?;
        writeln!(log, "==== {} {}", self.member.binary.display(), self.member.arguments().join(" "))?;
        self.log_begin = log.metadata()?.len();
        self.log_current = self.log_begin;
        Ok(self.member.start()?)
    }

    /// After [`Signal::Stop`] and [`Signal::Kill`], the server is no longer started.
    pub fn signal(&mut self, signal: Signal) -> Result<(), BoxError> {
        match signal {
            Signal::Stop => {
                self.member.signal(testkit::server::Signal::TERM)?;
                self.member.wait_at_most(STOP_MAX)?;
                self.member.kill()?;
            }
            Signal::Kill => self.member.kill()?,
            Signal::Freeze => self.member.pause()?,
            Signal::Thaw => self.member.resume()?,
        }
        Ok(())
    }

    /// How the process has ended, if it has.
    pub fn end(&mut self) -> Result<Option<Observation>, BoxError> {
        let Some(status) = self.member.ended()? else { return Ok(None) };
        let log = self.log_from(self.log_begin)?;
        let panic = log.lines().find(|line| PANIC_MARKS.iter().any(|mark| line.contains(mark)));
        Ok(Some(match (panic, status.signal()) {
            (Some(line), _) => Observation::Crashed(line.chars().take(400).collect()),
            (None, Some(_)) => Observation::Crashed(status.to_string()),
            (None, None) => Observation::Ended,
        }))
    }

    pub fn note_ready(&mut self) -> Result<(), BoxError> {
        self.log_current = fs::metadata(&self.member.log_file)?.len();
        Ok(())
    }

    /// The last warnings and errors since the member was ready, one of each kind.
    pub fn warnings(&self) -> Result<Vec<String>, BoxError> {
        let log = self.log_from(self.log_current)?;
        let is_warning = |line: &&str| WARNING_MARKS.iter().any(|mark| line.contains(mark));
        let mut messages = BTreeSet::new();
        let is_new = |line: &&str| {
            messages.insert(line.split(r#""msg":""#).nth(1).and_then(|it| it.split('"').next()).map(str::to_owned))
        };
        let mut last: Vec<String> =
            log.lines().rev().filter(is_warning).filter(is_new).take(12).map(str::to_owned).collect();
        last.reverse();
        Ok(last)
    }

    /// Whether the member can't open its database, and hopes for a donor.
    pub fn awaits_repair(&self) -> Result<bool, BoxError> {
        Ok(self.log_from(self.log_begin)?.lines().last().is_some_and(|line| line.contains("waiting to repair")))
    }

    pub fn has_logged(&self, text: &str) -> Result<bool, BoxError> {
        Ok(self.log_from(self.log_begin)?.contains(text))
    }

    /// The texts of the last errors of a process that has ended, or else its last line.
    pub fn last_words(&self) -> Result<String, BoxError> {
        let log = self.log_from(self.log_begin)?;
        let text = |line: &str| {
            let fields: Value = serde_json::from_str(line).ok()?;
            let is_error = ["error", "fatal", "panic"].contains(&fields["level"].as_str()?);
            let texts = ["msg", "error", "reason"].map(|name| fields[name].as_str());
            is_error.then(|| texts.into_iter().flatten().collect::<Vec<_>>().join(": "))
        };
        let errors: Vec<String> = log.lines().filter_map(text).filter(|text| !text.contains(EXIT_NOTICE)).collect();
        let last_line = || log.lines().last().unwrap_or_default().to_owned();
        let remedy_in = |line: &str| Some(serde_json::from_str::<Value>(line).ok()?["remedy"].as_str()?.to_owned());
        let remedy = log.lines().rfind(|line| line.contains(EXIT_NOTICE)).and_then(remedy_in);
        let last: Vec<String> = errors[errors.len().saturating_sub(2)..].iter().cloned().chain(remedy).collect();
        Ok(if errors.is_empty() { last_line() } else { last.join(" / ") })
    }

    fn log_from(&self, position: u64) -> Result<String, BoxError> {
        Ok(String::from_utf8_lossy(&fs::read(&self.member.log_file)?[usize::try_from(position)?..]).into_owned())
    }
}
