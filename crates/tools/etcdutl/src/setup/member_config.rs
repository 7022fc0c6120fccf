//! A member's configuration file. People change it, so it is the only record of the member, and is edited line by line.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use cli::exit::Exit;
use gotext::Url;
use netio::join_host_port;
use yaml_serde::{Mapping, Value};

use super::files;
use super::names::Machine;
use super::rounds::Port;

pub const FILE: &str = "etcd.yml";
const CLIENT_URLS: &str = "advertise-client-urls";
const PEER_URLS: &str = "initial-advertise-peer-urls";

pub struct Member {
    pub name: String,
    pub path: PathBuf,
    pub config: String,
    client_urls: Vec<Url>,
    peer_urls: Vec<Url>,
}

impl Member {
    pub fn read(directory: &Path) -> Result<Member, Exit> {
        let file = directory.join(FILE);
        let config = files::read(&file)?;
        let invalid = |why: String| Exit::error(format!("{}: {why}", file.display()));
        let settings: Mapping = yaml_serde::from_str(&config).map_err(|error| invalid(error.to_string()))?;
        let text = |key: &str| {
            settings.get(key).and_then(Value::as_str).ok_or_else(|| invalid(format!("{key} must be a string")))
        };
        let urls = |key: &str| -> Result<Vec<Url>, Exit> {
            text(key)?.split(',').map(|url| Url::endpoint(url.trim(), true).map_err(invalid)).collect()
        };
        let name = text("name")?.to_owned();
        Ok(Member {
            name,
            path: directory.to_owned(),
            client_urls: urls(CLIENT_URLS)?,
            peer_urls: urls(PEER_URLS)?,
            config,
        })
    }

    /// The advertised URLs. There is at least one.
    pub fn urls(&self, port: Port) -> &[Url] {
        match port {
            Port::Client => &self.client_urls,
            Port::Peer => &self.peer_urls,
        }
    }

    pub fn host(&self) -> &str {
        self.client_urls[0].host()
    }
}

/// The settings that all members of a new cluster share.
pub fn shared(cluster: &str, token: &str, size: usize, archive_url: Option<&str>) -> Result<String, Exit> {
    // It is not the packages' data directory, in which Debian has already started a cluster.
    let mut config = set(include_str!("etcd.yml"), "data-dir", format!("{cluster}.etcd"))?;
    config = set(&config, "cluster-size", size)?;
    config = set(&config, "initial-cluster-token", token)?;
    let Some(url) = archive_url else { return Ok(config) };
    config += "\n# The continuous backup. A restored cluster needs a new location.\narchive-to:\narchive-key-file: archive.key\n";
    set(&config, "archive-to", url)
}

/// The configuration `model` with the name and addresses of this machine.
pub fn for_machine(model: &str, machine: &Machine) -> Result<String, Exit> {
    let url = |scheme: &str, host: &str, port: u16| format!("{scheme}://{}", join_host_port(host, port));
    // A member can't listen at a host name. 0.0.0.0 includes IPv6.
    let local = if machine.host.parse::<IpAddr>().is_ok() { &machine.host } else { "0.0.0.0" };
    let settings = [
        ("name", machine.name.clone()),
        ("listen-client-urls", url("https", local, 2379)),
        (CLIENT_URLS, url("https", &machine.host, 2379)),
        ("listen-peer-urls", url("https", local, 2380)),
        (PEER_URLS, url("https", &machine.host, 2380)),
        ("listen-metrics-urls", url("http", local, 2381)),
    ];
    settings.into_iter().try_fold(model.to_owned(), |config, (key, value)| set(&config, key, value))
}

/// Changes a top-level value of a YAML text, and keeps all other lines. A key that somebody has removed stays away.
pub fn set(text: &str, key: &str, value: impl Into<serde_json::Value>) -> Result<String, Exit> {
    // JSON is YAML, and its quotes keep a name such as `no` a string.
    let value = value.into().to_string();
    let mut wanted: Mapping = yaml_serde::from_str(text)?;
    let new: Value = yaml_serde::from_str(&value)?;
    match wanted.get_mut(key) {
        Some(old) if *old != new => *old = new,
        _ => return Ok(text.to_owned()),
    }
    let start = format!("{key}:");
    let edit = |line: &str| if line.starts_with(&start) { format!("{start} {value}\n") } else { format!("{line}\n") };
    let edited: String = text.lines().map(edit).collect();
    if yaml_serde::from_str::<Mapping>(&edited).is_ok_and(|found| found == wanted) {
        return Ok(edited);
    }
    Err(Exit::error(format!("cannot change {key}; write it with its value on one line")))
}

/// A file of variables in a form that systemd and a shell read alike.
pub fn environment(text: &str) -> Result<String, Exit> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let mut result = String::new();
    for (line, number) in
        text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
    {
        let setting = line.strip_prefix("export ").unwrap_or(line).split_once('=');
        let setting = setting.and_then(|(name, value)| Some((name, literal(value)?))).filter(|(name, _)| is_name(name));
        // The line itself may be a secret.
        let invalid =
            || Exit::bad_args(format!("line {number} of --archive-env-file must be NAME=VALUE or NAME='VALUE'"));
        let (name, value) = setting.ok_or_else(invalid)?;
        result += &format!("{name}='{value}'\n");
    }
    Ok(result)
}

/// A value without its quotes. `None` if a shell would expand or split it.
fn literal(value: &str) -> Option<&str> {
    let between = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    let (inner, special) = match (between('\''), between('"')) {
        (Some(inner), _) => (inner, "'"),
        (_, Some(inner)) => (inner, "'\"$`\\"),
        _ => (value, "'\"$`\\ \t"),
    };
    (!inner.contains(|c| special.contains(c))).then_some(inner)
}
