//! Reserves the memory of responses before any value is read. The key index knows their sizes.

use super::abandoned::Waits;
use super::throttle::Origin;
use admission::shortages::Cause;
use config::OverloadAction;
use member::failure::Failure;
use memory_budget::Charge;
use mvcc::{Image, RangeQuery};
use state::StateView;

/// The index entries of up to this many keys are visited on the client thread.
pub const INLINE_KEYS_MAX: usize = 1000;
/// The size up to which a response is read on the client thread, and sent in one piece.
pub const INLINE_BYTES_MAX: usize = 256 << 10;
/// A job that visits no more keys, and reads no more values, takes a few milliseconds, like a batch of a list.
const SHORT_SCAN_KEYS_MAX: usize = 20_000;
const SHORT_SCAN_BYTES_MAX: usize = 8 << 20;

impl Origin<'_> {
    /// Waits or refuses if the budget is used up.
    pub async fn reserve(self, bytes: usize) -> Result<Charge, Failure> {
        let (overload, account) = (self.handle.overload(), &self.peer.account);
        match account.try_reserve(bytes) {
            Some(charge) => Ok(charge),
            None if overload.action == OverloadAction::Refuse => Err(self.refuse(Cause::Memory)),
            None => self.handle.unless_stopped(async { Ok(overload.reserve(account, bytes).await) }).await,
        }
    }

    /// Returns the view from which a range or a read-only transaction is answered. It first waits for the read index.
    /// It then waits as long as the client has so much unread data that not even a small response may be produced.
    pub async fn open_read(self, is_serializable: bool, waits: &mut Waits) -> Result<StateView, Failure> {
        if !is_serializable {
            self.read_index().await?;
        }
        let account = &self.peer.account;
        if !account.may_respond() {
            let _waiting = account.waiting().raise();
            // The box keeps this rare wait out of the future of every read.
            Box::pin(waits.exclude(account.wait_to_respond())).await;
        }
        Ok(self.handle.view())
    }
}

/// The most keys that a query returns, by the present state.
pub fn keys_returned(keys: &Image, query: &RangeQuery) -> usize {
    let limit = if query.limit > 0 { query.limit } else { i64::MAX };
    if query.count_only { 0 } else { keys.count(&query.key, &query.range_end).min(limit) as usize }
}

/// Whether a job that visits this many keys must run on the scanner threads.
pub fn is_long_scan(keys: &Image, visited: usize, reads_values: bool) -> bool {
    visited > SHORT_SCAN_KEYS_MAX
        || reads_values && average_record_bytes(keys).saturating_mul(visited) > SHORT_SCAN_BYTES_MAX
}

/// The average size of a key with its value in the whole store.
pub fn average_record_bytes(keys: &Image) -> usize {
    usize::try_from(keys.size_in_use() / keys.live_keys().max(1) as u64).unwrap_or(usize::MAX)
}
