//! The thread that detects a lost encryption key. A member keeps archiving with the key in its memory, but a restore
//! would fail.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use archivestore::KeySource;

use super::{Destination, SharedArchiveState};
use runtime::spawn;
use telemetry::logging::lines::archive as lines;

const FILE_INTERVAL: Duration = Duration::from_secs(5);
/// A command may ask a service that charges for each request.
const COMMAND_INTERVAL: Duration = Duration::from_mins(10);

/// The thread ends when this is dropped.
pub struct KeyWatch {
    _stop: Sender<()>,
}

impl KeyWatch {
    /// `None` if the archive is not encrypted.
    pub fn start(destination: &Destination, shared_state: Arc<SharedArchiveState>) -> io::Result<Option<KeyWatch>> {
        let (Some(source), Some(key)) = (destination.config.key.clone(), &destination.key) else { return Ok(None) };
        let interval = if matches!(source, KeySource::File(_)) { FILE_INTERVAL } else { COMMAND_INTERVAL };
        let (used, (stop, stopped)) = (key.name(), mpsc::channel());
        spawn("archive-key", move || {
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                let failure = match source.load().map(|key| key.name()) {
                    Ok(found) if found == used => None,
                    Ok(found) => Some(format!("the archive's key {used} was replaced with the key {found}")),
                    Err(reason) => Some(reason),
                };
                if shared_state.replace_key_failure(failure.clone()) != failure {
                    failure.iter().for_each(|reason| lines::key_lost(&shared_state.url, reason));
                }
            }
        })?;
        Ok(Some(KeyWatch { _stop: stop }))
    }
}
