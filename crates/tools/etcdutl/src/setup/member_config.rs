//! A member's configuration file. People change it, so it is the only record of the member, and is edited line by line.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use cli::exit::Exit;
use gotext::Url;
use netio::join_host_port;
use serde_json::Value;

use super::files;
use super::names::Machine;
use super::rounds::Port;

pub const FILE: &str = "etcd.yml";
pub const TOKEN: &str = "initial-cluster-token";
/// Where `install.sh` puts the files, and where the member runs.
const INSTALLED: &str = "/etc/etcd/member";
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
        let settings = keys(&config).map_err(|error| invalid(error.to_string()))?;
        let text = |key: &str| {
            settings.get(key).and_then(Value::as_str).ok_or_else(|| invalid(format!("{key} must be a string")))
        };
        let urls = |key: &str| -> Result<Vec<Url>, Exit> {
            text(key)?.split(',').map(|url| usertext::parse_endpoint(url.trim(), true).map_err(invalid)).collect()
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

    /// A top-level setting whose value is a text.
    pub fn text(&self, key: &str) -> Option<String> {
        Some(keys(&self.config).ok()?.get(key)?.as_str()?.to_owned())
    }

    /// The data directory on its machine, as `install.sh` completes it.
    pub fn data_dir(&self) -> String {
        match self.text("data-dir").unwrap_or_default() {
            path if path.is_empty() => format!("{INSTALLED}/{}.etcd", self.name),
            path if path.starts_with('/') => path,
            path => format!("/var/lib/etcd/{path}"),
        }
    }

    /// The file here that becomes the one with this path in the settings. Paths outside the member's files stay as they are.
    pub fn local_path(&self, path: &Path) -> PathBuf {
        self.path.join(path.strip_prefix(INSTALLED).unwrap_or(path))
    }

    /// The settings as the server reads them. Fails if it would refuse them.
    pub fn settings(&self) -> Result<Box<config::Config>, Exit> {
        let invalid = |why: String| Exit::error(format!("{}: {why}", self.path.join(FILE).display()));
        let settings = config::from_text(&self.config).map_err(invalid)?;
        config::check_start(&settings).map_err(|error| invalid(error.to_string()))?;
        Ok(settings)
    }
}

/// The settings that all members of a new cluster share.
pub fn shared(cluster: &str, token: &str, size: usize, archive_url: Option<&str>) -> Result<String, Exit> {
    // It is not the packages' data directory, in which Debian has already started a cluster.
    let mut config = set(include_str!("etcd.yml"), "data-dir", format!("{cluster}.etcd"))?;
    config = set(&config, "cluster-size", size)?;
    config = set(&config, TOKEN, token)?;
    let Some(url) = archive_url else { return Ok(config) };
    config += "\n# The continuous backup. `etcdutl cluster restore` gives the restored cluster a new location.\narchive-to:\narchive-key-file: archive.key\n";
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

/// The configuration for a restored cluster.
pub fn for_successor(config: &str, token: &str, archive_url: Option<&str>) -> Result<String, Exit> {
    let config = set(config, TOKEN, token)?;
    archive_url.map_or(Ok(config.clone()), |url| set(&config, "archive-to", url))
}

/// Changes a top-level value of a YAML text, and keeps all other lines. A key that somebody has removed stays away.
pub fn set(text: &str, key: &str, value: impl Into<Value>) -> Result<String, Exit> {
    let (mut wanted, new) = (keys(text)?, value.into());
    // JSON is YAML, and its quotes keep a name such as `no` a string.
    let value = new.to_string();
    match wanted.get_mut(key) {
        Some(old) if *old != new => *old = new,
        _ => return Ok(text.to_owned()),
    }
    let start = format!("{key}:");
    let edit = |line: &str| if line.starts_with(&start) { format!("{start} {value}\n") } else { format!("{line}\n") };
    let edited: String = text.lines().map(edit).collect();
    if keys(&edited).is_ok_and(|found| found == wanted) {
        return Ok(edited);
    }
    Err(Exit::error(format!("cannot change {key}; write it with its value on one line")))
}

/// The top-level keys of a YAML text. As in the server, the last of two equal keys counts.
pub fn keys(text: &str) -> Result<BTreeMap<String, Value>, yaml_serde::Error> {
    yamltext::from_str(text)
}
