//! Tracks whether the caller of a write has gone. Most calls are dropped when that happens. Calls that keep running
//! must not repeat their write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

tokio::task_local! {
    /// The flags of all calls to [`CallerGone::scope`] that enclose the running code.
    static ENCLOSING_SCOPES: Vec<CallerGone>;
}

/// A flag that is set when a caller no longer waits for the response.
#[derive(Clone, Default)]
pub struct CallerGone(Arc<AtomicBool>);

impl CallerGone {
    pub fn note(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Runs a call whose writes are not proposed again once this flag is set.
    pub fn scope<F: Future>(&self, call: F) -> impl Future<Output = F::Output> + use<F> {
        let mut scopes = ENCLOSING_SCOPES.try_with(Vec::clone).unwrap_or_default();
        scopes.push(self.clone());
        ENCLOSING_SCOPES.scope(scopes, call)
    }
}

/// Whether the caller of the running call has gone.
pub fn has_caller_gone() -> bool {
    ENCLOSING_SCOPES.try_with(|scopes| scopes.iter().any(CallerGone::is_set)).unwrap_or(false)
}
