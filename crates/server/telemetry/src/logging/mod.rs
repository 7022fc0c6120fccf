//! Log messages in etcd's formats: JSON, console and the one of etcd 3.3, with its field names, levels and sampling.
//!
//! The crates of the server call [`debug`] to [`fatal`], or [`lines`] for the messages that operators search for. The
//! crates of `core` and `net` can't depend on this one, so they use `tracing`, whose events the module `bridge`
//! receives. A disabled message costs one atomic load.

mod args;
mod bridge;
mod journal;
pub mod lines;
mod output;
mod render;
mod rotating;
mod sampler;
mod sink;
mod value;
mod zone;

use std::panic::Location;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use self::output::{Output, Record};
use config::{LogFormat, LogLevel, Notice, Severity};
use nonpoison::Mutex;

pub use args::arguments;
pub use output::take_dropped_lines;
pub use rotating::RotatingFile;
pub use sink::{SinkError, Sinks};
pub use value::{Field, Value};

/// How long the end of the process waits for each output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The current level; info before [`init`].
static LEVEL: AtomicU8 = AtomicU8::new(LogLevel::Info as u8);
static LOGGER: OnceLock<Logger> = OnceLock::new();

/// The outputs and format, set by [`init`].
struct Logger {
    outputs: Vec<Output>,
    /// Held while a line is queued, so that all outputs have the same order.
    order: Mutex<()>,
    format: LogFormat,
    sampler: sampler::Sampler,
}

/// A log message before it is formatted.
pub(crate) struct Line<'a> {
    pub level: LogLevel,
    /// The name of the logger, such as `raft`, if it has one.
    pub logger: Option<&'a str>,
    pub file: &'a str,
    pub line: u32,
    pub message: &'a str,
    pub fields: &'a [Field<'a>],
}

/// Initializes the logger of the process and installs the `tracing` subscriber. Only the first call has an effect.
pub fn init(sinks: Sinks, level: LogLevel, format: LogFormat) {
    extern "C" fn flush_at_exit() {
        flush();
    }
    let outputs = sinks.start(move |count| dropped_lines(format, count)).unwrap_or_else(|error| {
        fatal(
            "failed to start the log",
            "Raise the limit of threads or of memory.",
            &[("error", error.to_string().into())],
        )
    });
    if LOGGER.set(Logger { outputs, order: Mutex::default(), format, sampler: sampler::Sampler::new() }).is_ok() {
        LEVEL.store(level as u8, Ordering::Relaxed);
        bridge::install();
        os::process::at_exit(flush_at_exit);
    }
}

/// Waits for the lines that are not written yet. An exit does that by itself, but not the end by a signal.
pub fn flush() {
    LOGGER.get().into_iter().flat_map(|logger| &logger.outputs).for_each(|output| output.flush(FLUSH_TIMEOUT));
}

fn record(format: LogFormat, line: &Line<'_>) -> Record {
    Record { level: line.level, package: render::package(line), text: render::render(format, line, &zone::now()) }
}

fn dropped_lines(format: LogFormat, count: u64) -> Record {
    let (message, fields) = ("dropped log lines, because this output was blocked", &[("lines", count.into())]);
    record(format, &Line { level: LogLevel::Warn, logger: None, file: file!(), line: line!(), message, fields })
}

/// Changes the level at run time.
pub fn set_level(level: LogLevel) {
    LEVEL.store(level as u8, Ordering::Relaxed);
    // `tracing` caches for each event whether it is enabled.
    tracing::callsite::rebuild_interest_cache();
}

/// A time in the format of the log.
pub fn timestamp(at: std::time::SystemTime) -> String {
    zone::text(at)
}

/// Reports whether messages of this level are written.
pub fn enabled(level: LogLevel) -> bool {
    level as u8 >= LEVEL.load(Ordering::Relaxed)
}

/// Writes a message, unless its level is disabled or sampling drops it.
pub(crate) fn write(line: &Line<'_>) {
    if !enabled(line.level) {
        return;
    }
    match LOGGER.get() {
        Some(logger) if logger.sampler.allows(line.level, line.message) => {
            let record = Arc::new(record(logger.format, line));
            let order = logger.order.lock();
            let awaited = Vec::from_iter(logger.outputs.iter().filter(|output| output.push(record.clone())));
            drop(order);
            awaited.into_iter().for_each(Output::await_written);
        }
        Some(_) => {}
        // Before `init`, the outputs are unknown, and etcd uses stderr too.
        None => sink::write_stderr(&record(LogFormat::Json, line).text),
    }
}

#[track_caller]
fn log(level: LogLevel, message: &str, fields: &[Field<'_>]) {
    if enabled(level) {
        let at = Location::caller();
        write(&Line { level, logger: None, file: at.file(), line: at.line(), message, fields });
    }
}

#[track_caller]
pub fn debug(message: &str, fields: &[Field<'_>]) {
    log(LogLevel::Debug, message, fields);
}

#[track_caller]
pub fn info(message: &str, fields: &[Field<'_>]) {
    log(LogLevel::Info, message, fields);
}

#[track_caller]
pub fn warn(message: &str, fields: &[Field<'_>]) {
    log(LogLevel::Warn, message, fields);
}

#[track_caller]
pub fn error(message: &str, fields: &[Field<'_>]) {
    log(LogLevel::Error, message, fields);
}

/// Logs the message and exits with code 1. The remedy has a line of its own, so that the last one stays etcd's.
#[track_caller]
pub fn fatal(message: &str, remedy: &str, fields: &[Field<'_>]) -> ! {
    log(LogLevel::Error, "the program must end; the next line says why", &[("remedy", remedy.into())]);
    log(LogLevel::Fatal, message, fields);
    std::process::exit(1)
}

/// Logs a notice of the configuration.
#[track_caller]
pub fn notice(notice: &Notice) {
    let fields: Vec<Field<'_>> = notice.fields.iter().map(|(name, value)| (*name, Value::from(value))).collect();
    let level = match notice.severity {
        Severity::Info => LogLevel::Info,
        Severity::Warn => LogLevel::Warn,
    };
    log(level, &notice.message, &fields);
}
