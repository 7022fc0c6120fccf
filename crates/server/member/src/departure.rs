//! Whether the caller of a write has gone. Most calls are dropped then. Those that run on must not repeat their write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

tokio::task_local! {
    /// Of all calls to [`Departure::govern`] that enclose the running code.
    static DEPARTURES: Vec<Departure>;
}

/// A sign that a caller no longer waits for the response.
#[derive(Clone, Default)]
pub struct Departure(Arc<AtomicBool>);

impl Departure {
    pub fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn has_happened(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Runs a call whose writes are not proposed again after this departure.
    pub fn govern<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        let mut departures = DEPARTURES.try_with(Vec::clone).unwrap_or_default();
        departures.push(self.clone());
        DEPARTURES.scope(departures, call)
    }
}

/// Whether the running call has been left by its caller.
pub fn has_caller_gone() -> bool {
    DEPARTURES.try_with(|departures| departures.iter().any(Departure::has_happened)).unwrap_or(false)
}
