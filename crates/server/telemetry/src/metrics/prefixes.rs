//! Gauges of the largest prefixes and of the fullest quotas.

use bytes::Bytes;

use super::Page;
use super::text::{self, MetricType, label};

#[derive(Clone, Debug, Default)]
pub struct PrefixMetrics {
    pub prefixes: Vec<PrefixSeries>,
    pub quotas: Vec<QuotaSeries>,
    /// The highest `used_ratio` of all quotas. It names no prefix, so it is always shown.
    pub fullest_quota: f64,
}

#[derive(Clone, Debug)]
pub struct PrefixSeries {
    pub prefix: Bytes,
    /// The number of its levels. Prefixes of the same depth have no key in common.
    pub depth: usize,
    pub keys: i64,
    pub bytes: i64,
    pub writes_per_second: f64,
    pub watchers: i64,
}

#[derive(Clone, Debug)]
pub struct QuotaSeries {
    pub prefix: Bytes,
    /// `keys` or `bytes`.
    pub resource: &'static str,
    pub used_ratio: f64,
}

impl PrefixMetrics {
    pub(super) fn render(&self, page: &mut Page) {
        let mut by_prefix = |name, help, value: fn(&PrefixSeries) -> f64| {
            page.family(name, help, MetricType::Gauge, |out| {
                for series in &self.prefixes {
                    let labels = format!("depth=\"{}\",{}", series.depth, prefix_label(&series.prefix));
                    text::sample(out, name, &labels, value(series));
                }
            });
        };
        by_prefix("quorate_prefix_keys", "Keys of the largest prefixes.", |series| series.keys as f64);
        by_prefix("quorate_prefix_bytes", "Keys and values of the largest prefixes.", |series| series.bytes as f64);
        by_prefix("quorate_prefix_watchers", "Watchers within the largest prefixes.", |series| series.watchers as f64);
        let help = "Recent puts and deletions in the largest prefixes.";
        by_prefix("quorate_prefix_writes_per_second", help, |series| series.writes_per_second);

        let name = "quorate_prefix_quota_used_ratio";
        page.family(name, "How full the fullest quotas on prefixes are.", MetricType::Gauge, |out| {
            for series in &self.quotas {
                let labels = format!("{},{}", prefix_label(&series.prefix), label("resource", series.resource));
                text::sample(out, name, &labels, series.used_ratio);
            }
        });
        let name = "quorate_prefix_quota_fullest_ratio";
        let help = "How full the fullest quota on a prefix is; 0 without quotas.";
        page.family(name, help, MetricType::Gauge, |out| text::sample(out, name, "", self.fullest_quota));
    }
}

/// A label must be UTF-8, and different prefixes need different labels, so other bytes are escaped as in Go.
fn prefix_label(prefix: &[u8]) -> String {
    let quoted = gotext::quote_bytes(prefix);
    label("prefix", &quoted[1..quoted.len() - 1])
}
