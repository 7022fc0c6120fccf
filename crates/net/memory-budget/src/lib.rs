//! Whatever a server holds for a client is charged to that client until it is released (docs/overload.md).
//!
//! Each connection has an [`Account`] in the server's [`Ledger`], and belongs to a caller. Memory is a [`Charge`] on an
//! account. Code that waits for its client declares a [`Stall`], and releases its memory if the ledger claims it for
//! another connection. The module `rule` decides who may have more memory. This crate knows no protocol.

mod account;
mod book;
mod caller;
mod incoming;
mod release;
mod rule;
mod stall;
mod tally;

pub use account::{Account, Charge, Gauge, GaugeGuard};
pub use book::Claim;
pub use caller::CallerId;
pub use incoming::{AnnouncedRequest, Exhausted, IncomingRequest};
pub use release::empty_thread_cache;
pub use rule::{connections_max, own_work_bytes};
pub use stall::Stall;
pub use tally::{Count, Tally};

use self::book::Book;
use nonpoison::{Mutex, MutexGuard};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// About the memory of a connection, without what the ledger charges for its calls.
pub const CONNECTION_BYTES: usize = 40 << 10;
/// A connection may always hold this much, so a small call never waits for another connection.
pub const SMALL_BYTES: usize = 32 << 10;
/// A client that takes longer for one piece of a response or request makes no progress.
pub const STALL_TIME: Duration = Duration::from_secs(2);
/// The time that the owners of stalls have to release memory before more is claimed.
const CLAIM_INTERVAL: Duration = Duration::from_millis(100);
/// Within this interval, each caller is named in the log only once. The next constant limits the number of callers.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const LOGGED_CALLERS_MAX: usize = 10;
/// Stands for no limit, and leaves room for multiples.
const UNLIMITED: usize = usize::MAX / 16;

/// The memory that a server holds for its clients.
pub struct Ledger {
    budget: usize,
    book: Mutex<Book>,
    /// A copy of the book's total. While it is low, a request for memory does not need the lock.
    used: AtomicUsize,
    /// The part of it that is reserved for each [`AnnouncedRequest`].
    announced: Gauge,
    /// Notified while somebody lacks memory.
    shortage: Notify,
}

/// What the connections of one caller hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    pub bytes: usize,
    pub connections: usize,
    pub calls: usize,
    pub waiting: usize,
}

/// Calls that were ended to free their memory.
pub struct Loss {
    pub caller: CallerId,
    pub calls: u64,
    /// Whether it is the caller's first for a while, so that it should be logged.
    pub is_first: bool,
}

impl Loss {
    pub const WARNING: &str = "memory is short; dropped calls of a caller that holds much or makes no progress";
}

impl Ledger {
    /// `None` means no limit.
    pub fn new(budget_bytes: Option<u64>) -> Arc<Ledger> {
        let budget = budget_bytes.map_or(UNLIMITED, |bytes| bytes.min(UNLIMITED as u64) as usize);
        Arc::new(Ledger {
            budget,
            book: Mutex::new(Book::new(budget)),
            used: 0.into(),
            announced: Gauge::default(),
            shortage: Notify::new(),
        })
    }

    pub fn budget_bytes(&self) -> Option<usize> {
        (self.budget != UNLIMITED).then_some(self.budget)
    }

    pub fn used_bytes(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Like [`Ledger::used_bytes`], without the room for announced requests, which is no memory.
    pub fn held_bytes(&self) -> usize {
        self.used_bytes().saturating_sub(self.announced.get())
    }

    fn is_ample(&self) -> bool {
        self.used_bytes() < self.budget / 8
    }

    fn lock(&self) -> MutexGuard<'_, Book> {
        self.book.lock()
    }

    /// No account may be dropped within `change`: that takes the lock too.
    fn change<T>(&self, change: impl FnOnce(&mut Book) -> T) -> T {
        let mut book = self.lock();
        let result = change(&mut book);
        self.used.store(book.used(), Relaxed);
        if book.is_short() {
            self.shortage.notify_one();
        }
        result
    }

    /// All open accounts, each with its bytes.
    fn accounts(&self) -> Vec<(Account, usize)> {
        let handles = self.lock().handles();
        handles.into_iter().filter_map(|(handle, bytes)| Some((handle.upgrade()?, bytes))).collect()
    }

    pub fn holdings(&self) -> HashMap<CallerId, Holding> {
        let mut holdings = HashMap::<CallerId, Holding>::new();
        for (account, bytes) in self.accounts() {
            let holding = holdings.entry(account.caller()).or_default();
            holding.bytes += bytes;
            holding.connections += 1;
            holding.calls += account.calls().get();
            holding.waiting += account.waiting().get();
        }
        holdings
    }

    /// Ends the connections that belong to a caller of this name or come from this address, but not `spared`. Returns
    /// their number.
    pub fn disconnect(&self, name: &str, spared: Option<&Account>) -> usize {
        let is_named =
            |account: &Account| [&account.caller(), account.address()].iter().any(|id| id.to_string() == name);
        let accounts = self.accounts().into_iter().map(|(account, _)| account);
        accounts.filter(|account| Some(account) != spared && is_named(account) && account.disconnect()).count()
    }

    /// While any connection lacks memory, serves the waiters that releases have skipped, and reclaims memory from
    /// stalled clients. Never ends.
    pub async fn reclaim(&self, mut report: impl FnMut(Loss)) {
        let mut logged = HashMap::<CallerId, Instant>::new();
        loop {
            self.shortage.notified().await;
            self.change(Book::grant_all);
            self.change(|book| book.claim(Instant::now()));
            tokio::time::sleep(CLAIM_INTERVAL).await;
            logged.retain(|_, at| at.elapsed() < LOG_INTERVAL);
            for (caller, calls) in self.change(Book::take_losses) {
                let is_first = logged.len() < LOGGED_CALLERS_MAX && !logged.contains_key(&caller);
                logged.extend(is_first.then(|| (caller.clone(), Instant::now())));
                report(Loss { caller, calls, is_first });
            }
        }
    }
}

#[cfg(test)]
mod tests;
