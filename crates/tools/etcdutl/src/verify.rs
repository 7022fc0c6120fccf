//! `verify`

use std::io::{IsTerminal, Write};
use std::path::PathBuf;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use ctl_common::archive::scratch::{self, SCRATCH_DIR};
use ctl_common::offline;
use ctl_common::print::{Format, WRITE_OUT};
use datadir::restore::{self, Finding, Progress, Severity, VerifyOptions};
use serde_json::{Value, json};

cli::flags! {
    FLAGS:
    DATA_DIR: String = "data-dir", "", "data directory of a member, or a database file", required();
    WAL_DIR: String = "wal-dir", "", "WAL directory (default: inside the data directory)";
    SCRATCH_DIR;
}

pub const COMMAND: Command = Command {
    name: "verify",
    short: "Checks the log, the snapshot files and the database of a data directory",
    long: "Checks the log, the snapshot files and the database of a data directory, and whether they are consistent.\n\n\
           The command changes nothing. If a member of Quorate runs, it checks a temporary copy of the database.\n\
           Each line of the output is marked as good, note or problem.\n\
           A note does not keep the member from starting. The exit code is 1 if there is a problem. -w json prints a list.",
    example: "  @NAME@ verify --data-dir default.etcd\n  @NAME@ verify --data-dir default.etcd --wal-dir /fast/wal -w \
              json",
    flags: FLAGS,
    args: PositionalArgs::AtMost(0),
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let format = Format::parse(invocation.flags.get(WRITE_OUT))?;
    if !matches!(format, Format::Simple | Format::Json) {
        return Err(Exit::bad_feature(format!("{} not supported as output format", invocation.flags.get(WRITE_OUT))));
    }
    let options = VerifyOptions {
        disk: offline::disk(),
        data_dir: invocation.flags.get(DATA_DIR).into(),
        wal_dir: Some(invocation.flags.get(WAL_DIR)).filter(|dir| !dir.is_empty()).map(PathBuf::from),
    };
    let is_terminal = std::io::stderr().is_terminal();
    let mut on_progress = |progress: Progress| {
        if is_terminal {
            show_progress(&progress);
        }
    };
    let mut findings = restore::verify(&options, &mut on_progress);
    if findings.as_ref().is_err_and(offline::is_locked) {
        let copy = scratch::workspace(&invocation.flags)?;
        // The database of a running etcd has no checksums, so only its stop ends the wait.
        findings = offline::retry_while_locked(offline::lock_timeout(invocation), || {
            match restore::verify(&options, &mut on_progress) {
                Err(error) if offline::is_locked(&error) => {
                    restore::verify_running(&options, (&copy.disk, &copy.file), &mut on_progress)
                }
                outcome => outcome,
            }
        });
    }
    if is_terminal {
        erase_progress();
    }
    let findings = findings.map_err(offline::tool_error)?;
    match format {
        Format::Json => print(&format!("{}\n", Value::from_iter(findings.iter().map(as_json))))?,
        _ => print(&findings.iter().map(line).collect::<String>())?,
    }
    match findings.iter().filter(|finding| finding.severity == Severity::Problem).count() {
        0 => Ok(()),
        problems => Err(Exit::error(format!("{problems} problems found"))),
    }
}

fn show_progress(progress: &Progress) {
    let share = match progress.total {
        0 => String::new(),
        total => format!(" {}%", progress.done * 100 / total),
    };
    // Progress is not essential, so errors are ignored.
    let _unseen = write!(std::io::stderr(), "\r\x1b[Kchecking {}{share}", progress.subject);
}

fn erase_progress() {
    let _unseen = write!(std::io::stderr(), "\r\x1b[K");
}

fn name(severity: Severity) -> &'static str {
    match severity {
        Severity::Good => "good",
        Severity::Note => "note",
        Severity::Problem => "problem",
    }
}

fn line(finding: &Finding) -> String {
    format!("{:<9} {:<7} {}\n", finding.subject, name(finding.severity), finding.text)
}

fn as_json(finding: &Finding) -> Value {
    json!({"subject": finding.subject, "weight": name(finding.severity), "text": finding.text})
}
