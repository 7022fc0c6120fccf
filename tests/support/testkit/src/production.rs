//! The production configuration: what `etcdutl init` writes for a cluster with an archive. It has mutual TLS on both ports, users and
//! the autopilot.
//!
//! This module runs that command and turns its settings into flags, so the tests follow each change of it. A member gets the flags
//! that its program knows. So etcd has the same certificates, but its test must turn authentication on.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

use nonpoison::Mutex;
use serde_json::Value;

use crate::TempDir;
use crate::cluster::{AsMember, Cluster, Member, initial_cluster};
use crate::server::Scheme;

const CLUSTER_NAME: &str = "production";
/// These say who and where a member is, which the test decides.
const SETTINGS_OF_TEST: [&str; 10] = [
    "name",
    "data-dir",
    "listen-client-urls",
    "advertise-client-urls",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "listen-metrics-urls",
    "initial-cluster",
    "join",
    "cluster-size",
];

/// The certificates, secrets and archive of one cluster. They are removed when this is dropped.
#[derive(Debug)]
pub struct Production {
    folder: TempDir,
    /// The flags of each program that has been asked for them.
    known_flags: Mutex<BTreeMap<PathBuf, BTreeSet<String>>>,
}

/// The files with which a client connects.
#[derive(Clone, Debug)]
pub struct ClientFiles {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Production {
    /// Runs Quorate's `etcdutl init` for machines with these IP addresses or host names. Members on the same machine share their
    /// certificates.
    pub fn init(etcdutl: &Path, hosts: &[&str]) -> Result<Production, String> {
        Production::init_in(&std::env::temp_dir(), etcdutl, hosts)
    }

    /// Like [`Production::init`], with the files in this directory.
    pub fn init_in(parent: &Path, etcdutl: &Path, hosts: &[&str]) -> Result<Production, String> {
        let folder = TempDir::new_in(parent, CLUSTER_NAME);
        let archive = folder.path().join("archive");
        fs::create_dir(&archive).map_err(|error| format!("{}: {error}", archive.display()))?;
        let mut command = Command::new(etcdutl);
        command.arg("init").arg(folder.path().join(CLUSTER_NAME)).args(hosts).arg("--archive-to").arg(archive);
        // The command would otherwise add the cluster to the contexts of whoever runs the test.
        output(command.env("XDG_CONFIG_HOME", folder.path()))?;
        Ok(Production { folder, known_flags: Mutex::default() })
    }

    /// Lets clients reach each member by these IP addresses or host names too. As an operator would, this adds them to the
    /// advertised URLs in the settings, and renews the certificates.
    pub fn add_client_hosts(&self, etcdutl: &Path, hosts: &[String]) -> Result<(), String> {
        let url = |host: &String| match host.parse::<Ipv6Addr>() {
            Ok(address) => format!("https://[{address}]:2379,"),
            Err(_) => format!("https://{host}:2379,"),
        };
        let setting = "advertise-client-urls: \"";
        let extended = format!("{setting}{}", String::from_iter(hosts.iter().map(url)));
        for directory in fs::read_dir(self.directory().join("members")).map_err(|error| error.to_string())? {
            let file = directory.map_err(|error| error.to_string())?.path().join("etcd.yml");
            let settings = read(&file)?;
            if !settings.contains(setting) {
                return Err(format!("{} lacks {setting}", file.display()));
            }
            let written = fs::write(&file, settings.replace(setting, &extended));
            written.map_err(|error| format!("{}: {error}", file.display()))?;
        }
        output(Command::new(etcdutl).args(["cluster", "renew"]).arg(self.directory())).map(drop)
    }

    /// Configures the members before their first start, when their addresses are final. The test's own flags take precedence.
    ///
    /// The members find each other with `--join`, unless one of them lacks that flag.
    pub fn configure<M: AsMember>(&self, cluster: &mut Cluster<M>) -> Result<(), String> {
        let mut all_can_join = true;
        for member in cluster.members_mut() {
            self.add_settings(member)?;
            all_can_join &= self.knows(&member.binary, "--join")?;
        }
        cluster.set_initial_cluster();
        if all_can_join {
            let (urls, size) = (Vec::from_iter(cluster.members().map(Member::client_url)), cluster.len());
            cluster.members_mut().for_each(|member| use_join(member, &urls, size));
        }
        Ok(())
    }

    /// Configures a further member for a running cluster. If that sets [`Member::is_joining`], the test must add it to the
    /// cluster. Otherwise it adds itself, and stays a learner.
    pub fn configure_newcomer<M: AsMember>(&self, newcomer: &mut Member, cluster: &Cluster<M>) -> Result<(), String> {
        self.add_settings(newcomer)?;
        if self.knows(&newcomer.binary, "--join")? {
            let urls = Vec::from_iter(cluster.members().chain([&*newcomer]).map(Member::client_url));
            use_join(newcomer, &urls, cluster.len());
        } else {
            newcomer.join(initial_cluster(cluster.members().chain([&*newcomer])));
        }
        Ok(())
    }

    /// The flag that gives a member the archive with this name, in place of the cluster's own.
    pub fn other_archive(&self, name: &str) -> Result<String, String> {
        let archive = self.folder.path().join(format!("archive-{name}"));
        fs::create_dir_all(&archive).map_err(|error| format!("{}: {error}", archive.display()))?;
        Ok(format!("--archive-to={}", archive.display()))
    }

    /// Those of the user root.
    pub fn client_files(&self) -> ClientFiles {
        let [ca, cert, key] = ["ca.pem", "client.pem", "client-key.pem"].map(|name| self.operator().join(name));
        ClientFiles { ca, cert, key }
    }

    /// Those with which the member on this machine connects to peer ports.
    pub fn peer_files(&self, host: &str) -> ClientFiles {
        let [ca, cert, key] = ["peer-ca.pem", "peer.pem", "peer-key.pem"].map(|name| self.member(host).join(name));
        ClientFiles { ca, cert, key }
    }

    pub fn root_password(&self) -> Result<String, String> {
        Ok(read(&self.operator().join("root-password"))?.trim_end().to_owned())
    }

    /// Whether the help of a server lists the flag.
    pub fn knows(&self, binary: &Path, flag: &str) -> Result<bool, String> {
        let mut known_flags = self.known_flags.lock();
        if !known_flags.contains_key(binary) {
            let help = output(Command::new(binary).arg("--help"))?;
            let first_words = help.lines().filter_map(|line| line.split_whitespace().next());
            known_flags.insert(binary.to_owned(), first_words.map(str::to_owned).collect());
        }
        Ok(known_flags[binary].contains(flag))
    }

    /// Configures one member, but leaves it to the test how that finds its cluster. The test's own flags take precedence.
    pub fn add_settings(&self, member: &mut Member) -> Result<(), String> {
        member.listen = member.listen.clone().with_scheme(Scheme::Https);
        member.advertised = member.advertised.clone().with_scheme(Scheme::Https);
        let directory = self.member(&member.advertised.host);
        let is_quorate = self.knows(&member.binary, "--autopilot")?;
        for (flag, value) in flags(&directory)? {
            let is_given = member.flags.iter().any(|word| word.split('=').next() == Some(flag.as_str()));
            // Quorate gets all flags. So it refuses to start if a setting was translated wrongly, instead of running without it.
            let known = if is_quorate { Some(flag) } else { self.name_in_etcd(&member.binary, flag)? };
            member.flags.extend(known.filter(|_| !is_given).map(|flag| format!("{flag}={value}")));
        }
        Ok(())
    }

    /// Older releases of etcd have some flags only as experimental ones.
    fn name_in_etcd(&self, binary: &Path, flag: String) -> Result<Option<String>, String> {
        let experimental = flag.replacen("--", "--experimental-", 1);
        for name in [flag, experimental] {
            if self.knows(binary, &name)? {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    fn directory(&self) -> PathBuf {
        self.folder.path().join(CLUSTER_NAME)
    }

    fn operator(&self) -> PathBuf {
        self.directory().join("operator")
    }

    fn member(&self, host: &str) -> PathBuf {
        self.directory().join("members").join(host)
    }
}

fn use_join(member: &mut Member, client_urls: &[String], size: usize) {
    member.initial_cluster = None;
    member.flags.extend([format!("--join={}", client_urls.join(",")), format!("--cluster-size={size}")]);
}

/// The flags and their values for the settings in a member's directory.
fn flags(directory: &Path) -> Result<Vec<(String, String)>, String> {
    let file = directory.join("etcd.yml");
    let settings: BTreeMap<String, Value> =
        yaml_serde::from_str(&read(&file)?).map_err(|error| format!("{}: {error}", file.display()))?;
    let flag = |prefix: &str, key: &str, value: &Value| {
        let value = match value {
            Value::String(path) if key.ends_with("-file") => directory.join(path).display().to_string(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        (format!("--{prefix}{key}"), value)
    };
    let mut flags = Vec::new();
    for (key, value) in settings.iter().filter(|(key, _)| !SETTINGS_OF_TEST.contains(&key.as_str())) {
        match value {
            Value::Object(section) => {
                let prefix = if key == "peer-transport-security" { "peer-" } else { "" };
                flags.extend(section.iter().map(|(key, value)| flag(prefix, key, value)));
            }
            _ => flags.push(flag("", key, value)),
        }
    }
    Ok(flags)
}

fn read(file: &Path) -> Result<String, String> {
    fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))
}

/// Both outputs of a command that must succeed. Releases of etcd differ in where they print their help.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{}: {error}", command.get_program().display()))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(format!("{command:?}: {}", text.trim_end())) }
}
