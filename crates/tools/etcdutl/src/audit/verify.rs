//! `audit verify`

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use audit::rotation::{COMPRESSED, rotated};
use audit::{Finding, LINE_BYTES_MAX, Report, Verifier};
use cli::exit::Exit;
use cli::{Command, Invocation, io_error_reason, print};
use serde_json::{Value, json};

const STDIN: &str = "-";

cli::flags! {
    VERIFY_FLAGS:
    EXPECT: String = "expect", "", "hash of a line that the log must contain";
    SYSLOG: bool = "syslog", "false", "ignore syslog's prefix on each line, and the lines of other processes";
}

pub const COMMAND: Command = Command {
    name: "verify",
    args_usage: "<file>...",
    short: "Finds missing and altered lines in an audit log",
    long: "Finds missing and altered lines in the audit log of one member. The member may be running.\n\n\
           If you name one file, the command also checks its rotated files. It checks unrelated files in the order that you\n\
           give. The name - means standard input. The exit code is 1 if there is a problem.\n\n\
           Keep the last hash in another place, and pass it to --expect the next time. Only this proves that nobody has\n\
           truncated or rewritten the log.",
    example: "  @NAME@ audit verify /var/log/etcd/audit.log\n  journalctl -t etcd-audit -o cat | @NAME@ audit verify -",
    flags: VERIFY_FLAGS,
    run: Some(verify),
    ..Command::DEFAULT
};

fn verify(invocation: &Invocation) -> Result<(), Exit> {
    let is_json = super::wants_json(invocation, "verify")?;
    let expected = invocation.flags.get(EXPECT).trim().to_ascii_lowercase();
    if !expected.is_empty() && (expected.len() != 64 || !expected.bytes().all(|digit| digit.is_ascii_hexdigit())) {
        return Err(Exit::bad_args("--expect must be a hash of 64 hexadecimal digits"));
    }
    let mut verifier = Verifier::new(Some(expected).filter(|hash| !hash.is_empty()));
    if invocation.flags.get(SYSLOG) {
        verifier = verifier.with_syslog_headers();
    }
    let files = check_files((0..invocation.args.len()).map(|index| invocation.file(index)).collect(), &mut verifier)?;
    let report = verifier.finish();
    print(&if is_json { format!("{}\n", as_json(&report, &files)) } else { as_text(&report, &files) })?;
    match report.problems {
        0 => Ok(()),
        problems => Err(Exit::error(format!("{} found", count(problems as u64, "problem")))),
    }
}

/// Returns the names of all files that were read.
fn check_files(mut paths: Vec<PathBuf>, verifier: &mut Verifier) -> Result<Vec<PathBuf>, Exit> {
    let unreadable =
        |path: &Path, error| Exit::error(format!("cannot read {}: {}", path.display(), io_error_reason(&error)));
    put_in_order(&mut paths);
    let last = paths.pop().ok_or_else(|| Exit::bad_args("audit verify needs the file of an audit log"))?;
    // Opened first, so that a rotation during the check leaves no gap.
    let newest = open(&last).map_err(|error| unreadable(&last, error))?;
    if paths.is_empty() && last != Path::new(STDIN) {
        paths = rotated_from(&last).map_err(|error| unreadable(&last, error))?;
    }
    for (index, path) in paths.iter().enumerate() {
        open(path).and_then(|file| check_file(index, file, verifier)).map_err(|error| unreadable(path, error))?;
    }
    check_file(paths.len(), newest, verifier).map_err(|error| unreadable(&last, error))?;
    paths.push(last);
    Ok(paths)
}

fn open(path: &Path) -> io::Result<Box<dyn Read>> {
    Ok(match path.to_string_lossy().as_ref() {
        STDIN => Box::new(io::stdin()),
        name if name.ends_with(COMPRESSED) => Box::new(flate2::read::MultiGzDecoder::new(File::open(path)?)),
        _ => Box::new(File::open(path)?),
    })
}

fn check_file(index: usize, file: impl Read, verifier: &mut Verifier) -> io::Result<()> {
    let (mut file, mut line) = (BufReader::with_capacity(1 << 16, file), Vec::new());
    for number in 1.. {
        line.clear();
        match file.by_ref().take(2 * LINE_BYTES_MAX as u64).read_until(b'\n', &mut line)? {
            0 => break,
            // Too long for a line of the log, and not kept in memory.
            bytes if bytes == 2 * LINE_BYTES_MAX && !line.ends_with(b"\n") => {
                file.skip_until(b'\n')?;
                line.push(b'\n');
            }
            _ => {}
        }
        let content = match number {
            // A line that is not text stays as it is, so that the verifier reports it.
            1 => str::from_utf8(&line).map_or(&line[..], |text| usertext::strip_byte_order_mark(text).as_bytes()),
            _ => &line[..],
        };
        verifier.line((index, number), content);
    }
    Ok(())
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Those of the names that were rotated from this file, the oldest first.
fn rotated_among(path: &Path, names: impl IntoIterator<Item = String>) -> Vec<PathBuf> {
    let changed = |name: &str| fs::metadata(path.with_file_name(name)).and_then(|file| file.modified()).ok();
    rotated(&name_of(path), names, changed).into_iter().map(|name| path.with_file_name(name)).collect()
}

fn rotated_from(path: &Path) -> io::Result<Vec<PathBuf>> {
    let folder = fs::read_dir(path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new(".")))?;
    let names: io::Result<Vec<_>> = folder.map(|entry| Ok(name_of(&entry?.path()))).collect();
    Ok(rotated_among(path, names?))
}

/// A shell sorts `audit.log*` by name, which puts the newest file first.
fn put_in_order(paths: &mut Vec<PathBuf>) {
    let Some(log) = paths.iter().min_by_key(|path| path.as_os_str().len()) else { return };
    let mut ordered = rotated_among(log, paths.iter().map(|path| name_of(path)));
    ordered.push(log.clone());
    if ordered.len() == paths.len() && ordered.iter().all(|path| paths.contains(path)) {
        *paths = ordered;
    }
}

fn count(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn weight(finding: &Finding) -> &'static str {
    if finding.is_problem { "problem" } else { "note" }
}

fn as_text(report: &Report, files: &[PathBuf]) -> String {
    let mut out = String::new();
    for finding in &report.findings {
        let place = finding.position.map(|(file, line)| format!("{}:{line}: ", files[file].display()));
        out += &format!("{}{}: {}\n", place.unwrap_or_default(), weight(finding), finding.text);
    }
    let hidden = report.problems + report.notes - report.findings.len();
    if hidden > 0 {
        out += &format!("and {hidden} more\n");
    }
    if let Some((first, last)) = report.first.zip(report.last) {
        let (lines, files) = (count(report.intact_lines, "intact line"), count(files.len() as u64, "file"));
        out += &format!("{lines} in {files}, numbers {first} to {}\nlast hash: {}\n", last.seq(), last.hash());
    }
    out
}

fn as_json(report: &Report, files: &[PathBuf]) -> Value {
    let finding = |finding: &Finding| {
        let (file, line) = finding.position.map(|(file, line)| (files[file].to_string_lossy(), line)).unzip();
        json!({"file": file, "line": line, "weight": weight(finding), "text": finding.text})
    };
    json!({
        "files": Value::from_iter(files.iter().map(|file| file.to_string_lossy())),
        "intact_lines": report.intact_lines,
        "first_seq": report.first,
        "last_seq": report.last.map(|last| last.seq()),
        "last_hash": report.last.map(|last| last.hash()),
        "problems": report.problems,
        "findings": Value::from_iter(report.findings.iter().map(finding)),
    })
}
