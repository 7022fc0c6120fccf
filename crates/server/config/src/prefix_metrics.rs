//! Whether `/metrics` names prefixes. The page needs no credentials, and a prefix is a part of a key.

use super::flags;
use super::flags::settings::Settings;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PrefixMetricsConfig {
    pub show: ShowPrefixes,
    /// How many levels of prefixes have series.
    pub depth: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShowPrefixes {
    Always,
    Never,
    /// While authentication is off.
    WithoutUsers,
}

pub(super) fn config(settings: &Settings) -> PrefixMetricsConfig {
    let show = match settings.get(flags::METRICS_PREFIXES) {
        "always" => ShowPrefixes::Always,
        "auto" if settings.get(flags::LISTEN_METRICS_URLS).is_empty() => ShowPrefixes::WithoutUsers,
        _ => ShowPrefixes::Never,
    };
    PrefixMetricsConfig {
        show,
        depth: usize::try_from(settings.get(flags::METRICS_PREFIX_DEPTH)).unwrap_or(usize::MAX),
    }
}
