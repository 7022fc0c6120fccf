//! The newest response header that the proxy has seen. Its revision is the latest that a client can know.

use std::time::{Duration, Instant};

use nonpoison::Mutex;
use proto::etcdserverpb::ResponseHeader;

use super::relay::response_header;

/// How long a member may lag behind others. If no response confirms the newest revision for this time, the revision no
/// longer exists: the cluster was restored from a snapshot or replaced.
const LAG_MAX: Duration = Duration::from_secs(10);

/// The newest header. Its revision only decreases if that of the cluster has.
#[derive(Default)]
pub struct LatestHeader(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    header: ResponseHeader,
    at: Option<Instant>,
}

impl LatestHeader {
    /// Reads the header of an encoded response, of which the beginning is sufficient.
    pub fn observe(&self, message: &[u8]) {
        if let Some(header) = response_header(message) {
            self.observe_header(&header);
        }
    }

    pub fn observe_header(&self, header: &ResponseHeader) {
        self.observe_at(header, Instant::now());
    }

    fn observe_at(&self, header: &ResponseHeader, now: Instant) {
        // Responses about members have no revision.
        if header.revision == 0 {
            return;
        }
        let mut seen = self.0.lock();
        let is_obsolete = seen.at.is_none_or(|at| now.duration_since(at) > LAG_MAX);
        if header.revision >= seen.header.revision || is_obsolete {
            *seen = Seen { header: *header, at: Some(now) };
        }
    }

    pub fn revision(&self) -> i64 {
        self.0.lock().header.revision
    }

    /// The header for responses that the proxy itself creates.
    pub fn header(&self) -> ResponseHeader {
        self.0.lock().header
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_revision_decreases_only_after_the_maximum_lag() {
        let (newest, start) = (LatestHeader::default(), Instant::now());
        let see = |revision, secs| {
            newest.observe_at(
                &ResponseHeader { revision, ..ResponseHeader::default() },
                start + Duration::from_secs(secs),
            );
            newest.revision()
        };
        assert_eq!((see(7, 0), see(5, 9), see(0, 30), see(7, 9), see(5, 18)), (7, 7, 7, 7, 7));
        assert_eq!((see(5, 20), see(6, 20)), (5, 6));
    }
}
