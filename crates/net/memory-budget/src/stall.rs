//! A wait for a client, whose memory the ledger may claim.

use crate::{Account, Claim};
use futures_util::task::AtomicWaker;
use nonpoison::Mutex;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::time::Instant;

#[derive(Default)]
pub(crate) struct Signal {
    claim: Mutex<Option<Claim>>,
    waker: AtomicWaker,
}

impl Signal {
    pub fn raise(&self, claim: Claim) {
        let mut current = self.claim.lock();
        *current = current.max(Some(claim));
        drop(current);
        self.waker.wake();
    }

    fn take(&self) -> Option<Claim> {
        self.claim.lock().take()
    }
}

/// The wait lasts until this is dropped.
pub struct Stall {
    account: Account,
    ticket: u64,
    signal: Arc<Signal>,
}

impl Account {
    /// Declares that memory of this account has been waiting for the client since `since`.
    pub fn stall(&self, since: Instant) -> Stall {
        let signal = Arc::<Signal>::default();
        let ticket = self.change(|book, number| book.begin_stall(number, since, signal.clone()));
        Stall { account: self.clone(), ticket, signal }
    }

    /// Counts calls that were ended to free their memory.
    pub fn note_loss(&self, calls: u64) {
        self.change(|book, number| book.note_loss(number, calls));
    }
}

impl Stall {
    /// Resolves when the wait has lasted [`crate::STALL_TIME`] and another connection needs the memory. It resolves
    /// again if the need continues.
    pub fn poll_claim(&self, context: &Context<'_>) -> Poll<Claim> {
        self.signal.waker.register(context.waker());
        self.signal.take().map_or(Poll::Pending, Poll::Ready)
    }

    /// The client has made progress, and what waits now has done so since then.
    pub fn restart(&self, since: Instant) {
        self.account.change(|book, _| book.restart_stall(self.ticket, since));
        self.signal.take();
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        self.account.change(|book, _| book.end_stall(self.ticket));
    }
}
