//! Turns `tracing` events of the other crates into log messages. Spans are not used.
//!
//! `tracing` has no level above error, so an event with the field `fatal = true` becomes a message at level fatal.

use std::fmt::Debug;
use std::sync::atomic::Ordering;

use tracing::field::{Field as Name, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::{LEVEL, Line, Value};
use config::LogLevel;

/// The targets that etcd has a named logger for.
const LOGGERS: [&str; 2] = ["raft", "bbolt"];

/// Installs the subscriber of this process.
pub fn install() {
    // Fails only in tests that have installed a subscriber of their own.
    tracing::subscriber::set_global_default(Bridge).unwrap_or_default();
}

/// The `tracing` subscriber.
pub struct Bridge;

fn crate_name(target: &str) -> &str {
    target.split("::").next().unwrap_or(target)
}

/// Whether an event comes from this workspace, which logs at all levels. Libraries log only warnings and errors.
///
/// Cargo gives the compiler the files of a workspace relative to its root, and those of libraries as absolute paths.
fn is_own(metadata: &Metadata<'_>) -> bool {
    metadata.file().is_some_and(|file| file.starts_with("crates/"))
}

fn level(level: Level) -> LogLevel {
    match level {
        Level::TRACE | Level::DEBUG => LogLevel::Debug,
        Level::INFO => LogLevel::Info,
        Level::WARN => LogLevel::Warn,
        Level::ERROR => LogLevel::Error,
    }
}

impl Subscriber for Bridge {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let min_level = if is_own(metadata) { LogLevel::Debug } else { LogLevel::Warn };
        let event_level = level(*metadata.level());
        metadata.is_event()
            && *metadata.level() != Level::TRACE
            && event_level >= min_level
            && super::enabled(event_level)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match LEVEL.load(Ordering::Relaxed) {
            l if l <= LogLevel::Debug as u8 => LevelFilter::DEBUG,
            l if l <= LogLevel::Info as u8 => LevelFilter::INFO,
            l if l <= LogLevel::Warn as u8 => LevelFilter::WARN,
            _ => LevelFilter::ERROR,
        })
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let mut fields = Fields::default();
        event.record(&mut fields);
        let crate_name = crate_name(metadata.target());
        super::write(&Line {
            level: if fields.fatal { LogLevel::Fatal } else { level(*metadata.level()) },
            logger: LOGGERS.contains(&crate_name).then_some(crate_name),
            file: metadata.file().unwrap_or(crate_name),
            line: metadata.line().unwrap_or(0),
            message: &fields.message,
            fields: &fields.rest,
        });
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Parses a list of strings. `tracing` has no lists, so they arrive in Rust's debug format.
fn parse_list(name: &str, text: &str) -> Option<Value<'static>> {
    if !name.ends_with("-urls") && !name.ends_with("-roles") {
        return None;
    }
    let mut items = Vec::new();
    let mut chars = text.strip_prefix('[')?.chars();
    while chars.any(|c| c == '"') {
        let mut item = String::new();
        loop {
            match chars.next()? {
                '"' => break,
                '\\' => item.push(unescape(&mut chars)?),
                c => item.push(c),
            }
        }
        items.push(item);
    }
    Some(Value::List(items))
}

/// Reads the rest of an escape in the debug format. JSON has neither `\0` nor `\u{..}`.
fn unescape(chars: &mut std::str::Chars<'_>) -> Option<char> {
    Some(match chars.next()? {
        '0' => '\0',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'u' => {
            let digits: String = chars.skip(1).take_while(|c| *c != '}').collect();
            char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?
        }
        c => c,
    })
}

#[derive(Default)]
struct Fields {
    message: String,
    fatal: bool,
    rest: Vec<(&'static str, Value<'static>)>,
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Name, value: &dyn Debug) {
        let text = format!("{value:?}");
        match field.name() {
            "message" => self.message = text,
            name => self.rest.push((name, parse_list(name, &text).unwrap_or(Value::Text(text.into())))),
        }
    }

    fn record_str(&mut self, field: &Name, value: &str) {
        match field.name() {
            "message" => self.message = value.to_owned(),
            name => self.rest.push((name, value.to_owned().into())),
        }
    }

    fn record_i64(&mut self, field: &Name, value: i64) {
        self.rest.push((field.name(), value.into()));
    }

    fn record_u64(&mut self, field: &Name, value: u64) {
        self.rest.push((field.name(), value.into()));
    }

    fn record_f64(&mut self, field: &Name, value: f64) {
        self.rest.push((field.name(), value.into()));
    }

    fn record_bool(&mut self, field: &Name, value: bool) {
        match field.name() {
            "fatal" => self.fatal = value,
            name => self.rest.push((name, value.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::field::FieldSet;
    use tracing::metadata::Kind;

    /// Collects the message and the fields of events.
    struct Collect(nonpoison::Mutex<Vec<(LogLevel, String, String)>>);

    impl Subscriber for &'static Collect {
        fn enabled(&self, _: &Metadata<'_>) -> bool {
            true
        }

        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }

        fn record(&self, _: &Id, _: &Record<'_>) {}

        fn record_follows_from(&self, _: &Id, _: &Id) {}

        fn event(&self, event: &Event<'_>) {
            let mut fields = Fields::default();
            event.record(&mut fields);
            let level = if fields.fatal { LogLevel::Fatal } else { level(*event.metadata().level()) };
            self.0.lock().push((level, fields.message, format!("{:?}", fields.rest)));
        }

        fn enter(&self, _: &Id) {}

        fn exit(&self, _: &Id) {}
    }

    #[test]
    fn events_become_log_messages() {
        let collect: &'static Collect = Box::leak(Box::new(Collect(nonpoison::Mutex::default())));
        tracing::subscriber::with_default(collect, || {
            tracing::info!("compact-revision" = 7, "peer-urls" = ?["http://a:1", "b"], took = ?std::time::Duration::from_millis(3), "finished {}", "it");
            tracing::error!(fatal = true, error = %"no disk", "failed to save");
        });
        let lines = collect.0.lock();
        assert_eq!((lines[0].0, lines[0].1.as_str()), (LogLevel::Info, "finished it"));
        assert_eq!(
            lines[0].2,
            "[(\"compact-revision\", Int(7)), (\"peer-urls\", List([\"http://a:1\", \"b\"])), (\"took\", Text(\"3ms\"))]"
        );
        assert_eq!((lines[1].0, lines[1].1.as_str()), (LogLevel::Fatal, "failed to save"));
        assert_eq!(lines[1].2, "[(\"error\", Text(\"no disk\"))]");
    }

    #[test]
    fn lists_keep_every_character() {
        let roles = ["", "a\", \"b]", "\\u{1}'", "\0\x01\n\r\t\x7f", "e\u{301}\u{200b}\u{2028}\u{10ffff}"];
        for roles in [&roles[..], &[]] {
            let mut json = String::new();
            parse_list("user-roles", &format!("{roles:?}")).unwrap().render(&mut json);
            assert_eq!(serde_json::from_str::<Vec<String>>(&json).unwrap(), roles);
        }
    }

    #[test]
    fn libraries_log_only_warnings_and_errors() {
        let callsite = tracing::callsite!(name: "test", kind: Kind::EVENT, fields:);
        let is_enabled = |file, level| {
            let fields = FieldSet::new(&[], tracing::callsite::Identifier(callsite));
            Bridge.enabled(&Metadata::new("test", "any_crate", level, Some(file), None, None, fields, Kind::EVENT))
        };
        let library = "/sources/crates/h2/src/codec.rs";
        assert!(is_enabled(file!(), Level::INFO));
        assert!(!is_enabled(library, Level::INFO));
        assert!(is_enabled(library, Level::WARN));
    }
}
