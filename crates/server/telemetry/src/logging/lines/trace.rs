//! The message `trace`: how long each step of a slow request took.

use std::time::{Duration, SystemTime};

use crate::logging::{LogLevel, enabled, info, timestamp};
use config::format_duration;

/// A slow request and its steps.
pub struct Trace<'a> {
    pub operation: &'a str,
    /// `{name:value; }`
    pub detail: &'a str,
    pub took: Duration,
    /// Requests that take longer are slow.
    pub expected: Duration,
    /// The name and duration of each step.
    pub steps: &'a [(&'a str, Duration)],
}

/// Logs the request in the format of etcd 3.6 and later, which omits short steps.
#[track_caller]
pub fn trace(trace: &Trace<'_>) {
    if !enabled(LogLevel::Info) {
        return;
    }
    let end = SystemTime::now();
    let start = end.checked_sub(trace.took).unwrap_or(SystemTime::UNIX_EPOCH);
    let step_min = trace.expected / u32::try_from(trace.steps.len() + 1).unwrap_or(u32::MAX);
    let slow = trace.steps.iter().filter(|(_, took)| *took > step_min);
    let steps: Vec<String> = slow
        .map(|(name, took)| format!("'{name}'  (duration: {})", format_duration(took.as_nanos() as i128)))
        .collect();
    let fields = [
        ("trace_id", i64::from(rand::random::<u32>() >> 1).into()),
        ("operation", trace.operation.into()),
        ("detail", trace.detail.into()),
        ("duration", trace.took.into()),
        ("start", timestamp(start).into()),
        ("end", timestamp(end).into()),
        ("steps", (&steps[..]).into()),
        ("step_count", steps.len().into()),
    ];
    info("trace", &fields);
}
