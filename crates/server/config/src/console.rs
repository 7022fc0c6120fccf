//! The flags of the console.

use super::flags;
use super::flags::redact::redacted_value;
use super::flags::settings::Settings;
use super::flags::table::{FLAGS, Section};
use super::{ConfigError, ValueError};
use super::{ProxyMode, Url};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// Empty if the console is off.
    pub urls: Vec<Url>,
    pub write: bool,
    /// Host names and addresses, in the form of [`host_name`].
    pub allowed_hosts: Vec<String>,
    /// The flags of this member that a new member should get too, as `--name=value` and without secrets.
    pub common_flags: Vec<String>,
}

/// Prefixes of the flags that describe one member's identity or location, or how it first joined the cluster.
const OWN_FLAGS: &str = "name data-dir wal-dir listen- advertise- initial-advertise- initial-cluster discovery join \
    cluster-size root-password-file enable-auth leader-priority console- distributed-tracing-instance-id force-new-cluster";

fn common_flags(s: &Settings) -> Vec<String> {
    let is_own = |name: &str| OWN_FLAGS.split(' ').any(|start| name.starts_with(start));
    let rows = FLAGS.iter().enumerate().filter(|(_, row)| row.section != Section::None && !is_own(row.name));
    let flags = rows.filter_map(|(index, row)| Some((row, s.text_at(index)?)));
    flags.map(|(row, value)| format!("--{}={}", row.name, redacted_value(row, &value))).collect()
}

pub(super) fn config(s: &Settings) -> ConsoleConfig {
    let hosts = s.get(flags::CONSOLE_ALLOWED_HOSTS).iter().map(|word| word.trim()).filter(|word| !word.is_empty());
    ConsoleConfig {
        urls: s.get(flags::LISTEN_CONSOLE_URLS).to_vec(),
        write: s.get(flags::CONSOLE_WRITE),
        allowed_hosts: hosts.map(|word| host_name(authority(word))).collect(),
        common_flags: if s.get(flags::LISTEN_CONSOLE_URLS).is_empty() { Vec::new() } else { common_flags(s) },
    }
}

pub(super) fn check(config: &super::Config) -> Result<(), ConfigError> {
    let ConsoleConfig { urls, write, allowed_hosts, .. } = &config.console;
    urls.iter().try_for_each(usertext::check_bind).map_err(ValueError::Url)?;
    if urls.is_empty() && (*write || !allowed_hosts.is_empty()) {
        let flag = if *write { flags::CONSOLE_WRITE.name() } else { flags::CONSOLE_ALLOWED_HOSTS.name() };
        return Err(ConfigError::Breaks { flag, rule: "has no effect without --listen-console-urls".to_owned() });
    }
    if !urls.is_empty() && config.proxy.mode != ProxyMode::Off {
        return Err(ConfigError::Contradiction("--listen-console-urls needs a member, and can't be used with --proxy"));
    }
    let is_name = |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:".contains(&byte));
    match allowed_hosts.iter().find(|host| host.is_empty() || !is_name(host)) {
        Some(host) => {
            let rule = format!("takes host names and addresses without wildcards: {host:?}");
            Err(ConfigError::breaks(flags::CONSOLE_ALLOWED_HOSTS, rule))
        }
        None => Ok(()),
    }
}

/// People paste what their browser shows, with scheme and path.
fn authority(word: &str) -> &str {
    let rest = word.split_once("://").map_or(word, |(_, rest)| rest);
    rest.split_once('/').map_or(rest, |(authority, _)| authority)
}

/// The form in which hosts are compared: lower case, without port, brackets and final dot.
pub fn host_name(authority: &str) -> String {
    let host = gotext::strip_port(authority);
    host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()
}
