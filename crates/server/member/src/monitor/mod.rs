//! Metrics and log lines about the work of the member's threads.

pub mod apply_observer;
pub mod gauges;
pub mod heartbeats;
pub mod request_text;
pub mod slow_requests;
pub mod v2_stats;

pub use apply_observer::Operations;
