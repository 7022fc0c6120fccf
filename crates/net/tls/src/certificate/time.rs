//! The time in certificates.

use std::time::{Duration, SystemTime};

/// Seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnixTime(pub i64);

impl UnixTime {
    pub fn now() -> UnixTime {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or(Duration::ZERO);
        UnixTime(i64::try_from(since.as_secs()).unwrap_or(i64::MAX))
    }
}

impl From<rustls::pki_types::UnixTime> for UnixTime {
    fn from(time: rustls::pki_types::UnixTime) -> UnixTime {
        UnixTime(i64::try_from(time.as_secs()).unwrap_or(i64::MAX))
    }
}
