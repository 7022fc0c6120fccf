//! The formats of a log message.

use super::Line;
use super::value::{Value, quote};
use config::{LogFormat, LogLevel};

pub fn level_word(level: LogLevel) -> &'static str {
    match level {
        LogLevel::Debug => "debug",
        LogLevel::Info => "info",
        LogLevel::Warn => "warn",
        LogLevel::Error => "error",
        LogLevel::DPanic => "dpanic",
        LogLevel::Panic => "panic",
        LogLevel::Fatal => "fatal",
    }
}

/// Formats a message as one line, with its newline. `at` is the formatted time.
pub fn render(format: LogFormat, line: &Line<'_>, at: &str) -> String {
    match format {
        LogFormat::Json => json(line, at),
        LogFormat::Console => console(line, at),
        LogFormat::Capnslog => capnslog(line, at),
    }
}

fn json(line: &Line<'_>, at: &str) -> String {
    let mut out = String::with_capacity(256);
    out.push_str("{\"level\":\"");
    out.push_str(level_word(line.level));
    out.push_str("\",\"ts\":\"");
    out.push_str(at);
    out.push('"');
    if let Some(logger) = line.logger {
        out.push_str(",\"logger\":");
        quote(logger, &mut out);
    }
    out.push_str(",\"caller\":");
    quote(&caller(line), &mut out);
    out.push_str(",\"msg\":");
    quote(line.message, &mut out);
    for (name, value) in line.fields {
        out.push(',');
        quote(name, &mut out);
        out.push(':');
        value.render(&mut out);
    }
    out.push_str("}\n");
    out
}

fn console(line: &Line<'_>, at: &str) -> String {
    let mut out = String::with_capacity(256);
    for part in [Some(at), Some(level_word(line.level)), line.logger].into_iter().flatten() {
        out.push_str(part);
        out.push('\t');
    }
    out.push_str(&caller(line));
    out.push('\t');
    out.push_str(line.message);
    for (at, (name, value)) in line.fields.iter().enumerate() {
        out.push_str(if at == 0 { "\t{" } else { ", " });
        quote(name, &mut out);
        out.push_str(": ");
        value.render(&mut out);
    }
    if !line.fields.is_empty() {
        out.push('}');
    }
    out.push('\n');
    out
}

/// The format of etcd 3.3: `2026-01-02 15:04:05.123456 I | etcdserver: message [name: value]`. etcd 3.3 had no fields,
/// so they are appended in brackets.
fn capnslog(line: &Line<'_>, at: &str) -> String {
    let letter = match line.level {
        LogLevel::Debug => 'D',
        LogLevel::Info => 'I',
        LogLevel::Warn => 'W',
        LogLevel::Error => 'E',
        LogLevel::DPanic | LogLevel::Panic | LogLevel::Fatal => 'C',
    };
    // The time zone, after the six digits of the microseconds, is dropped.
    let at = at.get(..at.find('.').map_or(at.len(), |dot| dot + 7)).unwrap_or(at).replacen('T', " ", 1);
    let mut out = format!("{at} {letter} | {}: {}", old_package(line), one_line(line.message));
    for (index, (name, value)) in line.fields.iter().enumerate() {
        out.push_str(if index == 0 { " [" } else { ", " });
        out.push_str(name);
        out.push_str(": ");
        match value {
            Value::Text(text) => out.push_str(&one_line(text)),
            other => other.render(&mut out),
        }
    }
    if !line.fields.is_empty() {
        out.push(']');
    }
    out.push('\n');
    out
}

/// Escapes line breaks, so that every message takes one line.
fn one_line(text: &str) -> std::borrow::Cow<'_, str> {
    if text.contains(['\n', '\r']) { text.replace('\r', "\\r").replace('\n', "\\n").into() } else { text.into() }
}

/// Our modules, and the packages of etcd 3.3 with the same purpose.
const OLD_PACKAGES: [(&str, &str); 18] = [
    ("crates/server/serve/src/phases/", "embed"),
    ("crates/server/serve/src/clients/", "embed"),
    ("crates/server/sockets/", "embed"),
    ("crates/server/serve/src/peers/", "rafthttp"),
    ("crates/server/member/src/startup/data_dir.rs", "etcdmain"),
    ("crates/server/member/", "etcdserver"),
    ("crates/server/auth/", "auth"),
    ("crates/server/discovery/", "discovery"),
    ("crates/server/grpc/", "etcdserver/api/v3rpc"),
    ("crates/server/web/", "etcdserver/api/etcdhttp"),
    ("crates/server/", "etcdmain"),
    ("crates/net/peer/", "rafthttp"),
    ("crates/core/raft/", "raft"),
    ("crates/core/mvcc/", "mvcc"),
    ("crates/core/bolt/", "mvcc/backend"),
    ("crates/core/wal/", "wal"),
    ("crates/net/client/", "clientv3"),
    ("crates/net/v2client/", "clientv3"),
];

fn old_package(line: &Line<'_>) -> &'static str {
    let raft = line.logger.filter(|logger| *logger == "raft").map(|_| "raft");
    let module = || OLD_PACKAGES.iter().find(|(module, _)| line.file.contains(module)).map(|(_, package)| *package);
    raft.or_else(module).unwrap_or("etcdserver")
}

/// The directory, file and line of the call, such as `member/start.rs:63`.
fn caller(line: &Line<'_>) -> String {
    format!("{}:{}", short(line.file), line.line)
}

/// The last directory and the file name of a path. `src` is skipped, because every path contains it.
fn short(path: &str) -> String {
    let parts: Vec<&str> = path.split('/').filter(|part| *part != "src").collect();
    parts[parts.len().saturating_sub(2)..].join("/")
}

/// The directory in [`caller`], which etcd calls the package.
pub fn package(line: &Line<'_>) -> String {
    short(line.file).split('/').next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::Value;
    use super::*;
    use std::time::Duration;

    fn line<'a>(fields: &'a [(&'a str, Value<'a>)], logger: Option<&'a str>) -> Line<'a> {
        let file = "crates/server/member/src/boot.rs";
        Line { level: LogLevel::Info, logger, file, line: 7, message: "opened \"db\"", fields }
    }

    #[test]
    fn json_lines_have_etcds_format() {
        let fields = [
            ("path", Value::from("a\tb")),
            ("took", Duration::from_nanos(64_015).into()),
            ("n", 3u64.into()),
            ("urls", vec!["x".to_owned(), "y".to_owned()].into()),
        ];
        assert_eq!(
            render(LogFormat::Json, &line(&fields, Some("raft")), "2026-01-02T15:04:05.123456Z"),
            "{\"level\":\"info\",\"ts\":\"2026-01-02T15:04:05.123456Z\",\"logger\":\"raft\",\"caller\":\"member/boot.rs:7\",\
             \"msg\":\"opened \\\"db\\\"\",\"path\":\"a\\tb\",\"took\":\"64.015µs\",\"n\":3,\"urls\":[\"x\",\"y\"]}\n"
        );
    }

    #[test]
    fn console_lines_have_etcds_format() {
        let fields = [("n", Value::from(3u64)), ("ok", true.into())];
        assert_eq!(
            render(LogFormat::Console, &line(&fields, None), "T"),
            "T\tinfo\tmember/boot.rs:7\topened \"db\"\t{\"n\": 3, \"ok\": true}\n"
        );
        assert_eq!(render(LogFormat::Console, &line(&[], None), "T"), "T\tinfo\tmember/boot.rs:7\topened \"db\"\n");
    }

    #[test]
    fn the_modules_with_an_old_package_exist() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        for (module, _) in OLD_PACKAGES {
            assert!(root.join(module).exists(), "{module} was moved or renamed");
        }
    }

    #[test]
    fn capnslog_lines_have_the_format_of_etcd_3_3() {
        let fields = [("version", Value::from("3.3.13")), ("n", 3u64.into()), ("error", "a\nb".into())];
        let render = |line: &Line<'_>| render(LogFormat::Capnslog, line, "2019-07-22T15:59:54.833270+0800");
        assert_eq!(
            render(&line(&fields, None)),
            "2019-07-22 15:59:54.833270 I | etcdserver: opened \"db\" [version: 3.3.13, n: 3, error: a\\nb]\n"
        );
        assert_eq!(render(&line(&[], Some("raft"))), "2019-07-22 15:59:54.833270 I | raft: opened \"db\"\n");
        let main = Line { file: "crates/server/commands/src/lib.rs", level: LogLevel::Fatal, ..line(&[], None) };
        assert!(render(&main).contains(" C | etcdmain: "));
    }
}
