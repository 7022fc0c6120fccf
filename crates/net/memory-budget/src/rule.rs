//! Who may have more memory. The rule is a pure function of what a connection, its caller and all callers hold.
//!
//! A process with the memory M, the budget B and C connections keeps this inequality, if B is at most M/4:
//!
//! ```text
//! 2 B + C * (CONNECTION_BYTES + SMALL_BYTES) <= 3/4 M
//! ```
//!
//! The last quarter is for the member's own work: its log, key index and cache. [`connections_max`] solves the
//! inequality for C. The first [`SMALL_BYTES`] of buffers are the connection's *allowance*, which the budget doesn't
//! count. Other buffers and responses stay within B. A request that has begun can't wait, so with requests the
//! *ceiling* is 2 B.
//!
//! **The share.** Under each limit, a caller may hold three times what stays free, so there is always room for the next
//! caller. Memory that can wait stops earlier, so that a client waits before it loses calls: a connection may hold only
//! as much as stays free, and the *reserve* doesn't count as free unless the caller holds less than that.
//!
//! **Progress.** A message of any size must be possible, and a call may need a response before it releases its memory.
//! So one large request and one response can exceed the limits.

use crate::{CONNECTION_BYTES, SMALL_BYTES};

/// The ceiling, as a multiple of the budget.
const CEILING_BUDGETS: usize = 2;
/// A caller may hold this many times what stays free.
const CALLER_SHARE: usize = 3;
/// The reserve is this part of a limit.
const RESERVE_PART: usize = 8;

/// The number of connections that fit beside the budget. `None` stands for unknown memory, and for no budget. A budget
/// above a quarter of the memory is the operator's choice, and takes from the member's own part.
pub fn connections_max(process_bytes: Option<u64>, budget_bytes: Option<u64>) -> u64 {
    let Some(quarter) = process_bytes.map(|bytes| bytes / 4) else { return u64::MAX };
    let ceiling = CEILING_BUDGETS as u64 * budget_bytes.unwrap_or(quarter).min(quarter);
    (3 * quarter - ceiling) / (CONNECTION_BYTES + SMALL_BYTES) as u64
}

/// The last quarter.
pub fn own_work_bytes(process_bytes: Option<u64>) -> usize {
    process_bytes.and_then(|bytes| usize::try_from(bytes / 4).ok()).unwrap_or(usize::MAX)
}

/// What a connection asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// To take on more calls and small responses.
    Room,
    Buffer(usize),
    Request(usize),
    Response(usize),
    /// Memory that only makes a response faster.
    Ahead(usize),
}

impl Need {
    pub fn bytes(self) -> usize {
        match self {
            Need::Room => 0,
            Need::Buffer(bytes) | Need::Request(bytes) | Need::Response(bytes) | Need::Ahead(bytes) => bytes,
        }
    }
}

/// The bytes of a connection, or the sum for several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// The buffers within the allowance.
    pub allowance: usize,
    /// The buffers beyond it.
    pub buffers: usize,
    pub requests: usize,
    pub responses: usize,
}

impl Held {
    pub fn total(self) -> usize {
        self.allowance + self.budgeted() + self.requests
    }

    /// What stays within the budget.
    pub fn budgeted(self) -> usize {
        self.buffers + self.responses
    }

    /// What calls hold while they wait for a response. A caller's share of these leaves out its large responses, so
    /// that they don't hold up its small calls.
    fn calls(self) -> usize {
        self.buffers + self.requests
    }

    /// Replaces one term of a sum by another.
    pub fn exchange(&mut self, old: Held, new: Held) {
        self.allowance = self.allowance - old.allowance + new.allowance;
        self.buffers = self.buffers - old.buffers + new.buffers;
        self.requests = self.requests - old.requests + new.requests;
        self.responses = self.responses - old.responses + new.responses;
    }
}

/// All that the rule knows when a connection asks.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub budget: usize,
    pub all: Held,
    pub caller: Held,
    pub own: Held,
}

impl Usage {
    pub fn allows(&self, need: Need) -> bool {
        let Usage { budget, all, caller, own } = *self;
        match need {
            Need::Room => {
                // The requests of others don't hold up a caller that may use the reserve.
                let used = if is_small_holder(budget, caller.calls()) {
                    all.budgeted()
                } else {
                    all.budgeted() + all.requests
                };
                own.allowance + own.calls() <= SMALL_BYTES || is_early_share(budget, used, caller.calls(), own.calls())
            }
            Need::Buffer(bytes) => {
                let bytes = bytes.saturating_sub(SMALL_BYTES - own.allowance);
                let is_share = is_share(budget, all.budgeted() + bytes, caller.buffers + bytes);
                own.buffers + bytes == 0 || is_share && self.is_ceiling_share(bytes)
            }
            Need::Request(bytes) => {
                let is_small = own.requests + bytes <= SMALL_BYTES;
                self.is_ceiling_share(self.counted(bytes)) || is_small && self.is_below_ceiling(bytes)
            }
            Need::Response(bytes) => {
                let bytes = self.counted(bytes);
                let own_bytes = if own.responses <= SMALL_BYTES { 0 } else { own.budgeted() + bytes };
                let is_share = is_early_share(budget, all.budgeted() + bytes, caller.budgeted() + bytes, own_bytes);
                is_share && self.is_ceiling_share(bytes) || self.is_due(bytes)
            }
            Need::Ahead(bytes) => {
                is_early_share(budget / 2, all.total() + bytes, caller.total() + bytes, own.total() + bytes)
            }
        }
    }

    /// Whether the budget has space for a response outside the reserve, whatever the caller's share is.
    pub fn has_space(&self, bytes: usize) -> bool {
        self.all.budgeted() + self.counted(bytes) + self.budget / RESERVE_PART <= self.budget
    }

    /// A large message needs only half of the budget to be free. It is charged in full, so the next one has to wait.
    fn counted(&self, bytes: usize) -> usize {
        bytes.min(self.budget / 2)
    }

    /// A response that exceeds the budget leaves the other half of the ceiling to requests.
    fn used_of_ceiling(&self) -> usize {
        self.all.calls() + self.all.responses.min(self.budget)
    }

    fn is_below_ceiling(&self, bytes: usize) -> bool {
        self.used_of_ceiling() + bytes <= CEILING_BUDGETS * self.budget
    }

    fn is_ceiling_share(&self, bytes: usize) -> bool {
        is_share(CEILING_BUDGETS * self.budget, self.used_of_ceiling() + bytes, self.caller.calls() + bytes)
    }

    /// A caller's first responses wait only for other responses, since buffers and requests may be waiting for them.
    fn is_due(&self, bytes: usize) -> bool {
        let Usage { budget, all, caller, .. } = *self;
        let is_among_first = caller.responses <= SMALL_BYTES || is_small_holder(budget, caller.responses + bytes);
        let fits_among_responses = all.responses + bytes + withheld(budget, bytes) <= budget;
        let is_within_limits = all.budgeted() <= budget && self.is_below_ceiling(0);
        all.responses == 0 || is_among_first && fits_among_responses && is_within_limits
    }
}

/// Whether a caller may hold `caller` bytes while `used` bytes of a limit are taken.
fn is_share(limit: usize, used: usize, caller: usize) -> bool {
    limit.checked_sub(used).is_some_and(|free| caller <= CALLER_SHARE * free)
}

/// The same for memory that can wait, of which the connection holds `own` bytes.
fn is_early_share(limit: usize, used: usize, caller: usize, own: usize) -> bool {
    let used = used + withheld(limit, caller);
    is_share(limit, used, caller) && used + own <= limit
}

fn is_small_holder(limit: usize, caller: usize) -> bool {
    caller <= limit / RESERVE_PART
}

/// The reserve, or 0 if a caller that holds `caller` bytes may use it.
fn withheld(limit: usize, caller: usize) -> usize {
    if is_small_holder(limit, caller) { 0 } else { limit / RESERVE_PART }
}
