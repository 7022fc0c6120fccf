//! Settings for running as a proxy for the v2 API instead of a member.

use std::time::Duration;

use super::flags::settings::Settings;

/// `--proxy`, `--discovery-fallback` and the `--proxy-*` flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProxyConfig {
    pub mode: ProxyMode,
    /// A member that finds the cluster full becomes a proxy for it.
    pub is_fallback: bool,
    /// How long a failed endpoint is not used.
    pub failure_wait: Duration,
    pub refresh_interval: Duration,
    /// `None` means no timeout.
    pub dial_timeout: Option<Duration>,
    pub write_timeout: Option<Duration>,
    pub read_timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyMode {
    Off,
    ReadOnly,
    On,
}

pub(super) fn config(s: &Settings) -> ProxyConfig {
    let time = |name: &str| Duration::from_millis(s.uint(name));
    let limit = |name: &str| Some(time(name)).filter(|time| !time.is_zero());
    ProxyConfig {
        mode: match s.text("proxy") {
            "readonly" => ProxyMode::ReadOnly,
            "on" => ProxyMode::On,
            _ => ProxyMode::Off,
        },
        is_fallback: is_fallback(s),
        failure_wait: time("proxy-failure-wait"),
        refresh_interval: time("proxy-refresh-interval"),
        dial_timeout: limit("proxy-dial-timeout"),
        write_timeout: limit("proxy-write-timeout"),
        read_timeout: limit("proxy-read-timeout"),
    }
}

/// Up to 3.5, etcd becomes a proxy by default if the cluster is full.
fn is_fallback(s: &Settings) -> bool {
    match s.text("discovery-fallback") {
        "proxy" => true,
        _ => !s.is_given("discovery-fallback") && matches!(s.text("compat-version"), "3.4" | "3.5"),
    }
}

/// Reports whether the process may become a proxy, which advertises nothing.
pub(super) fn may_be_proxy(s: &Settings) -> bool {
    s.text("proxy") != "off" || !s.text("discovery").is_empty() && is_fallback(s)
}
