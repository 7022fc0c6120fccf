//! Reports symptoms on a watch stream to the diagnosis: signs that its client misses events, or waits for a lock.

use bytes::Bytes;
use member::handle::MemberHandle;
use proto::etcdserverpb::WatchCreateRequest;
use proto::quoratepb::episode::Kind;
use std::time::{Duration, Instant};

/// No proxy has a shorter timeout for idle connections.
const QUIET_MIN: Duration = Duration::from_secs(2);
const LOCK_KEY_BYTES_MAX: usize = 256;

pub struct WatchSymptoms {
    last_message: Instant,
    /// Such a client can't resume where its watch was cut.
    lacks_start_revision: bool,
}

impl WatchSymptoms {
    pub fn new() -> WatchSymptoms {
        WatchSymptoms { last_message: Instant::now(), lacks_start_revision: false }
    }

    pub fn note_response(&mut self) {
        if self.lacks_start_revision {
            self.last_message = Instant::now();
        }
    }

    pub fn note_watcher(&mut self, handle: &MemberHandle, create: &WatchCreateRequest) {
        self.lacks_start_revision = create.start_revision == 0;
        if self.lacks_start_revision {
            return;
        }
        if create.start_revision - 1 > handle.view().kv().revision() {
            handle.metrics().episodes.note(Kind::FutureWatch, |episode| episode.revision = create.start_revision);
        }
        if create.range_end.is_empty() {
            note_wait_for(handle, &create.key);
        }
    }

    /// The stream ends while it still has watchers.
    pub fn note_cut(&self, handle: &MemberHandle) {
        let quiet = self.last_message.elapsed();
        if self.lacks_start_revision && quiet >= QUIET_MIN {
            handle.metrics().episodes.note(Kind::CutWatch, |episode| episode.length_ms = quiet.as_millis() as i64);
        }
    }
}

/// A lock's key has an empty value, and ends with the ID of its lease. Election keys have a value, and are ignored
/// because their waiters are standbys.
pub fn note_wait_for(handle: &MemberHandle, key: &[u8]) {
    let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    let is_named_like_one =
        key.len() <= LOCK_KEY_BYTES_MAX && !name.is_empty() && name.iter().all(u8::is_ascii_hexdigit);
    if is_named_like_one
        && handle.view().kv().key_meta(key).is_some_and(|meta| meta.has_lease() && meta.value_len() == 0)
    {
        handle.metrics().episodes.note(Kind::LockWait, |episode| episode.detail = Bytes::copy_from_slice(key));
    }
}
