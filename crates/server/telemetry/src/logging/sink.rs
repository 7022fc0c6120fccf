//! The log outputs: standard streams, files and the journal.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;

use super::journal::{self, Journal};
use super::output::{Output, Record, Work};
use super::rotating::RotatingFile;
use config::{Rotation, go_io_text};

/// Why a log output can't be opened. The texts are etcd's.
#[derive(Debug, thiserror::Error)]
pub enum SinkError {
    #[error("can't find journal (dial unixgram {}: connect: {})", journal::SOCKET, go_io_text(.0))]
    Journal(io::Error),
    #[error("open sink {}: open {path}: {}", config::quote(.path), go_io_text(.source))]
    File { path: String, source: io::Error },
}

#[derive(Debug)]
pub struct Sinks(Vec<Sink>);

#[derive(Debug)]
enum Sink {
    Stderr,
    Stdout,
    File(File),
    RotatingFile(RotatingFile),
    Journal(Journal),
}

impl Sinks {
    /// Opens the outputs in `--log-outputs`.
    pub fn open(outputs: &[String], rotation: Option<Rotation>) -> Result<Sinks, SinkError> {
        let mut sinks = Vec::new();
        let mut dropped = false;
        for output in outputs {
            match output.as_str() {
                "default" | "stderr" => sinks.push(Sink::Stderr),
                "stdout" => sinks.push(Sink::Stdout),
                "systemd/journal" => {
                    sinks.push(Sink::Journal(Journal::at(journal::SOCKET.as_ref()).map_err(SinkError::Journal)?));
                }
                path => {
                    dropped |= path == "/dev/null";
                    let opened = match rotation {
                        Some(rotation) if path != "/dev/null" => {
                            RotatingFile::open(path.as_ref(), rotation).map(Sink::RotatingFile)
                        }
                        _ => OpenOptions::new().append(true).create(true).mode(0o666).open(path).map(Sink::File),
                    };
                    sinks.push(opened.map_err(|source| SinkError::File { path: path.to_owned(), source })?);
                }
            }
        }
        if dropped {
            sinks.clear();
        }
        Ok(Sinks(sinks))
    }

    /// Starts a thread for each output. `report` formats the line about dropped lines.
    pub(super) fn start(self, report: impl Fn(u64) -> Record + Copy + Send + 'static) -> io::Result<Vec<Output>> {
        let start = |sink: Sink| {
            Output::start(move |work| match work {
                Work::Write(record) => sink.write(record),
                Work::ReportDropped(count) => sink.write(&report(count)),
            })
        };
        self.0.into_iter().map(start).collect()
    }
}

impl Sink {
    /// Errors are ignored, because there is no place to report them.
    fn write(&self, record: &Record) {
        let text = &record.text;
        match self {
            Sink::Stderr => write_stderr(text),
            Sink::Stdout => drop_failure(io::stdout().lock().write_all(text.as_bytes())),
            Sink::File(file) => drop_failure((&*file).write_all(text.as_bytes())),
            Sink::RotatingFile(file) => drop_failure(file.write(text)),
            Sink::Journal(journal) => drop_failure(journal.write(record)),
        }
    }
}

/// Stderr is unbuffered, so each message is a single write.
pub fn write_stderr(text: &str) {
    drop_failure(io::stderr().lock().write_all(text.as_bytes()));
}

fn drop_failure(_: io::Result<()>) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unwritable_path_is_refused_and_dev_null_disables_all_outputs() {
        let path = "/nonexistent/dir/x.log".to_owned();
        assert_eq!(
            Sinks::open(&[path], None).unwrap_err().to_string(),
            "open sink \"/nonexistent/dir/x.log\": open /nonexistent/dir/x.log: no such file or directory"
        );
        assert!(Sinks::open(&["stderr".into(), "/dev/null".into()], None).unwrap().0.is_empty());
    }
}
