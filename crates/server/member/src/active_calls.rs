//! Counts the calls that a client thread serves at the moment. A thread with a single call may block for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The calls of one client thread that are in progress. An HTTP/1 connection counts as one call while it is open.
#[derive(Clone, Default)]
pub struct ActiveCalls(Arc<AtomicUsize>);

/// A call in progress, until it is dropped.
pub struct ActiveCall(ActiveCalls);

impl ActiveCalls {
    pub fn begin(&self) -> ActiveCall {
        self.0.fetch_add(1, Ordering::Relaxed);
        ActiveCall(self.clone())
    }

    pub fn is_single_call(&self) -> bool {
        self.0.load(Ordering::Relaxed) == 1
    }
}

impl Drop for ActiveCall {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}
