//! Settings for running as a proxy for the v2 API instead of a member.

use std::time::Duration;

use super::flags::settings::Settings;
use super::flags::{self, Flag};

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
    let time = |flag: Flag<u64>| Duration::from_millis(s.get(flag));
    let limit = |flag| Some(time(flag)).filter(|time| !time.is_zero());
    ProxyConfig {
        mode: match s.get(flags::PROXY) {
            "readonly" => ProxyMode::ReadOnly,
            "on" => ProxyMode::On,
            _ => ProxyMode::Off,
        },
        is_fallback: is_fallback(s),
        failure_wait: time(flags::PROXY_FAILURE_WAIT),
        refresh_interval: time(flags::PROXY_REFRESH_INTERVAL),
        dial_timeout: limit(flags::PROXY_DIAL_TIMEOUT),
        write_timeout: limit(flags::PROXY_WRITE_TIMEOUT),
        read_timeout: limit(flags::PROXY_READ_TIMEOUT),
    }
}

/// Up to 3.5, etcd becomes a proxy by default if the cluster is full.
fn is_fallback(s: &Settings) -> bool {
    match s.get(flags::DISCOVERY_FALLBACK) {
        "proxy" => true,
        _ => !s.is_given(flags::DISCOVERY_FALLBACK) && matches!(s.get(flags::COMPAT_VERSION), "3.4" | "3.5"),
    }
}

/// Reports whether the process may become a proxy, which advertises nothing.
pub(super) fn may_be_proxy(s: &Settings) -> bool {
    s.get(flags::PROXY) != "off" || !s.get(flags::DISCOVERY).is_empty() && is_fallback(s)
}
