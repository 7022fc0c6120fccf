//! Samples of what has gone wrong for clients, on their way from the client threads to the diagnosis.

use nonpoison::Mutex;
use proto::quoratepb::Episode;

/// For each kind, between two calls of [`ClientEpisodes::take`].
const SAMPLES_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct ClientEpisodes(Mutex<Vec<Episode>>);

impl ClientEpisodes {
    /// `describe` is called only if the sample is kept.
    pub fn note(&self, kind: proto::quoratepb::episode::Kind, describe: impl FnOnce(&mut Episode)) {
        // A flood of refusals must not make threads wait for each other.
        let Some(mut samples) = self.0.try_lock() else { return };
        if samples.iter().filter(|sample| sample.kind == kind as i32).count() < SAMPLES_MAX {
            let mut sample = Episode { kind: kind as i32, ..Episode::default() };
            describe(&mut sample);
            samples.push(sample);
        }
    }

    pub fn take(&self) -> Vec<Episode> {
        std::mem::take(&mut self.0.lock())
    }
}
