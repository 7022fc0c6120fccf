//! Charges what an HTTP/2 connection holds to its account.

use memory_budget::{Account, Charge, Claim, SMALL_BYTES, Stall};
use std::task::{Context, Poll};
use tokio::time::Instant;

/// The charge follows in steps of at least this size, so that small calls rarely touch the ledger.
const STEP_BYTES_MIN: usize = 16 << 10;

pub(crate) struct Memory {
    charge: Charge,
    /// For the data of requests that no call has read yet.
    input: Charge,
    /// The unread bytes of all calls.
    unread_bytes: usize,
    /// Since when the connection as a whole has waited for its client.
    pub blocked_since: Option<Instant>,
    /// One for the connection and all its calls.
    stall: Option<Stall>,
}

impl Memory {
    pub fn new(account: &Account) -> Memory {
        Memory { charge: account.buffer(), input: account.request(), unread_bytes: 0, blocked_since: None, stall: None }
    }

    /// The unread bytes of a call have changed.
    pub fn replace_unread(&mut self, old: usize, new: usize) {
        self.unread_bytes = self.unread_bytes - old + new;
        self.charge.account().set_unread(self.unread_bytes > SMALL_BYTES);
    }

    /// `other_bytes` is all that the connection holds besides its input and the unread data of its calls.
    #[inline]
    pub fn update(&mut self, input_bytes: usize, other_bytes: usize) {
        follow(&mut self.input, input_bytes);
        follow(&mut self.charge, self.unread_bytes + other_bytes);
    }

    /// Call this when the connection has nothing left to do. Resolves if it has to give up calls that are stalled.
    #[inline]
    pub fn poll_claim(&mut self, is_blocked: bool, context: &Context<'_>) -> Poll<Claim> {
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or_else(Instant::now));
        if !is_blocked && self.unread_bytes == 0 {
            self.stall = None;
            return Poll::Pending;
        }
        self.stall.get_or_insert_with(|| self.charge.account().stall(Instant::now())).poll_claim(context)
    }

    /// Tells the ledger when the longest present wait began.
    pub fn restart_stall(&self, since: Instant) {
        self.stall.iter().for_each(|stall| stall.restart(since));
    }
}

#[inline]
fn follow(charge: &mut Charge, bytes: usize) {
    if bytes < STEP_BYTES_MIN {
        charge.set(0);
    } else if bytes.abs_diff(charge.bytes()) >= STEP_BYTES_MIN.max(charge.bytes() / 32) {
        charge.set(bytes);
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.charge.account().set_unread(false);
    }
}
