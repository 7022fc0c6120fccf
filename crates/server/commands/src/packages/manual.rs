//! The manual page `etcd(1)`.

use roff::{Roff, bold, italic, roman};

use crate::proxy;
use config::table::{FLAGS, Key, Row, Section, SettingType, Status};

const DESCRIPTION: &str = "etcd is a key-value store for the most critical data of a distributed system, replicated by the members of a \
    cluster. It serves the v3 API (gRPC, and JSON over HTTP) on port 2379 and communicates with the other members on port 2380. \
    Without flags, it starts a cluster of one member that listens on localhost, with its data in default.etcd in the working \
    directory.";

const SOURCES: &str = "Each flag can also be set through an environment variable: ETCD_ and its name in upper case, with '-' replaced by '_'. A \
    flag takes precedence over its variable. With --config-file or ETCD_CONFIG_FILE, the configuration is read from that file, in \
    YAML or JSON, and other flags and variables are ignored.";

const FILES: &[(&str, &str)] = &[
    ("/etc/etcd/etcd.conf", "Environment variables of the service etcd.service."),
    ("/etc/etcd/etcd.conf.yml", "Example of a configuration file."),
    ("/var/lib/etcd/default", "Default data directory of the service."),
];

const SIGNALS: &str = "SIGTERM and SIGINT shut the server down gracefully; a leader transfers its leadership first.";

/// The whole page in roff format.
pub fn page() -> String {
    let mut page = Roff::new();
    let release = format!("etcd {}", env!("CARGO_PKG_VERSION"));
    page.control("TH", ["ETCD", "1", " ", release.as_str(), "Quorate"]);
    page.control("SH", ["NAME"]).text([roman("etcd - server of a distributed, reliable key-value store")]);
    page.control("SH", ["SYNOPSIS"]);
    page.text([bold("etcd"), roman(" [--"), italic("flag value"), roman("]...")]);
    page.control("br", []).text([bold("etcd --config-file"), roman(" "), italic("file")]);
    page.control("br", []).text([bold("etcd --version"), roman(" | "), bold("--help")]);
    page.control("br", []).text([
        bold("etcd gateway"),
        roman(" | "),
        bold("grpc-proxy"),
        roman(" | "),
        bold("discovery"),
        roman(" "),
        bold("start"),
        roman(" [--"),
        italic("flag value"),
        roman("]..."),
    ]);
    page.control("SH", ["DESCRIPTION"]).text([roman(DESCRIPTION)]);
    page.control("SH", ["OPTIONS"]).text([roman(SOURCES)]);
    for section in Section::ALL {
        page.control("SS", [section.title()]);
        let shown = FLAGS.iter().filter(|flag| flag.section == section && flag.status != Status::Hidden);
        shown.for_each(|flag| option(&mut page, flag));
    }
    page.control("SH", ["PROXIES"]);
    proxy::manual(&mut page);
    page.control("SH", ["SIGNALS"]).text([roman(SIGNALS)]);
    page.control("SH", ["FILES"]);
    for (path, what) in FILES {
        page.control("TP", []).text([italic(*path)]).text([roman(*what)]);
    }
    page.control("SH", ["SEE ALSO"]);
    page.text([bold("etcdctl"), roman("(1), "), bold("etcdutl"), roman("(1), the pages under docs/ of the release")]);
    page.render()
}

fn option(page: &mut Roff, flag: &Row) {
    let mut head = vec![bold(format!("--{}", flag.name))];
    if let Some(value) = value(flag.kind) {
        head.extend([roman(" "), italic(value)]);
    }
    let mut text = flag.help.replace('\n', " ");
    match flag.status {
        Status::Accepted(why) => text.push_str(&format!(" Accepted without effect: {why}.")),
        Status::Supported | Status::Hidden => {}
    }
    if !matches!(flag.default, "" | "0" | "false") {
        text.push_str(&format!(" Default: {}.", flag.default));
    }
    match flag.key {
        Key::Same => {}
        Key::Path(path) => text.push_str(&format!(" In a file: {path}.")),
        Key::None => text.push_str(" Not supported in a file."),
    }
    page.control("TP", []).text(head).text([roman(text)]);
}

/// The placeholder for the value.
fn value(kind: SettingType) -> Option<String> {
    let word = match kind {
        SettingType::Bool | SettingType::Ignored => return None,
        SettingType::Uint | SettingType::Uint64 | SettingType::Uint32 | SettingType::Int | SettingType::Int64 => {
            "number"
        }
        SettingType::Duration => "duration",
        SettingType::Text => "text",
        SettingType::Urls | SettingType::Origins => "url,...",
        SettingType::UniqueWords | SettingType::Words => "word,...",
        SettingType::Choice(words) => return Some(words.join("|")),
        SettingType::Gates => "name=bool,...",
    };
    Some(word.to_owned())
}
