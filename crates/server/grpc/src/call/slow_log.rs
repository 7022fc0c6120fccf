//! The log line of a unary call: a warning if the call was slow, a debug message otherwise.

use audit::KeyAccess;
use proto::calls::Method;
use std::time::{Duration, SystemTime};
use telemetry::logging::{self, lines, lines::Caller, lines::RequestStats};

/// The request and response of a slow call, for its log line. The service puts them into the extensions of its
/// response.
#[derive(Clone, Debug)]
pub struct Details {
    pub request_count: i64,
    pub request_size: i64,
    pub response_count: i64,
    pub response_size: i64,
    pub content: String,
    /// The first key of the request.
    pub key: Option<KeyAccess>,
}

impl Default for Details {
    /// -1 means that the value is unknown, as in etcd's log.
    fn default() -> Details {
        Details {
            request_count: -1,
            request_size: -1,
            response_count: -1,
            response_size: -1,
            content: String::new(),
            key: None,
        }
    }
}

/// Logs a call that took `spent` until its response.
pub fn log(method: Method, caller: &Caller, spent: Duration, slow: bool, details: Option<&Details>) {
    let unknown = Details::default();
    let details = details.unwrap_or(&unknown);
    let start = SystemTime::now().checked_sub(spent).unwrap_or(SystemTime::UNIX_EPOCH);
    lines::request_stats(
        &RequestStats {
            start: &logging::timestamp(start),
            spent,
            caller,
            method: method.path(),
            request_count: details.request_count,
            request_size: details.request_size,
            response_count: details.response_count,
            response_size: details.response_size,
            content: &details.content,
        },
        slow,
    );
}
