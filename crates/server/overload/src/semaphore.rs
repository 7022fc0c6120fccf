//! A semaphore that serves callers in turn, and the requests of one caller in their order.

use super::caller::CallerId;
use bytes::Bytes;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::oneshot;

/// The most that one caller may have waiting, in the units of [`super::request::Cost::units`]. That is 256 MiB of
/// requests at most.
const QUEUED_UNITS_MAX: u64 = 16_384;
/// With [`Capacity::WithHeadroom`], a caller may hold this many times what remains free.
const HELD_PER_FREE: u64 = 3;

/// How much can be held at a time.
#[derive(Clone, Copy, Debug)]
pub enum Capacity {
    /// By all callers together.
    Total(u64),
    /// By each caller.
    PerCaller(u64),
    /// By all together, but one caller gets at most three quarters of what the others leave. So callers that never
    /// return their permits can't block a new one.
    WithHeadroom(u64),
}

impl Capacity {
    /// A larger amount counts as this one, so that it can be granted at all.
    fn amount_max(self) -> u64 {
        match self {
            Capacity::Total(max) | Capacity::PerCaller(max) => max,
            Capacity::WithHeadroom(max) => max / (HELD_PER_FREE + 1) * HELD_PER_FREE,
        }
    }

    /// Whether a caller that holds `held` of the `used` total can get `amount` more.
    fn fits(self, used: u64, held: u64, amount: u64) -> bool {
        match self {
            Capacity::Total(max) => used + amount <= max,
            Capacity::PerCaller(max) => held + amount <= max,
            Capacity::WithHeadroom(max) => {
                max.checked_sub(used + amount).is_some_and(|free| held == 0 || held + amount <= free * HELD_PER_FREE)
            }
        }
    }
}

/// See the module documentation. Clones share their state.
#[derive(Clone)]
pub struct FairSemaphore(Arc<Mutex<State>>);

struct State {
    capacity: Capacity,
    used: u64,
    /// Only callers that hold or wait.
    accounts: HashMap<CallerId, Account>,
    /// The callers that wait, the next one first.
    turns: VecDeque<CallerId>,
    next_ticket: u64,
}

#[derive(Default)]
struct Account {
    held: u64,
    /// By ticket, and so in their order.
    waiters: BTreeMap<u64, Waiter>,
    queued_units: u64,
}

struct Waiter {
    amount: u64,
    units: u64,
    granted: oneshot::Sender<()>,
}

/// An amount, or a place in the queue for it. Either is given up on drop.
pub struct Permit {
    semaphore: FairSemaphore,
    caller: CallerId,
    amount: u64,
    /// Set if it had to wait.
    ticket: Option<u64>,
}

/// Too many requests of the caller wait already.
#[derive(Debug, PartialEq, Eq)]
pub struct QueueFull;

impl FairSemaphore {
    pub fn new(capacity: Capacity) -> FairSemaphore {
        let state = State { capacity, used: 0, accounts: HashMap::new(), turns: VecDeque::new(), next_ticket: 0 };
        FairSemaphore(Arc::new(Mutex::new(state)))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The amount that all callers hold.
    pub fn used(&self) -> u64 {
        self.lock().used
    }

    /// The number of callers that hold or wait.
    pub fn callers(&self) -> usize {
        self.lock().accounts.len()
    }

    /// A permit for nothing, which [`Permit::try_resize`] can enlarge.
    pub fn empty_permit(&self, caller: &CallerId) -> Permit {
        Permit { semaphore: self.clone(), caller: caller.clone(), amount: 0, ticket: None }
    }

    /// Takes an amount if it fits and no request of this caller waits.
    pub fn try_acquire(&self, caller: &CallerId, amount: u64) -> Option<Permit> {
        let mut state = self.lock();
        let amount = amount.min(state.capacity.amount_max());
        let is_next = state.accounts.get(caller).is_none_or(|account| account.waiters.is_empty());
        (is_next && state.try_take(caller, amount)).then(|| Permit {
            semaphore: self.clone(),
            caller: caller.clone(),
            amount,
            ticket: None,
        })
    }

    /// Waits for an amount. `units` is the size of the waiting request. Cancel-safe.
    pub async fn acquire(&self, caller: &CallerId, amount: u64, units: u64) -> Result<Permit, QueueFull> {
        let (granted, is_granted) = oneshot::channel();
        let permit = {
            let mut state = self.lock();
            let amount = amount.min(state.capacity.amount_max());
            let ticket = state.enqueue(caller, Waiter { amount, units, granted })?;
            state.grant();
            Permit { semaphore: self.clone(), caller: caller.clone(), amount, ticket: Some(ticket) }
        };
        is_granted.await.expect("invariant: only its permit removes a waiter without a grant");
        Ok(permit)
    }
}

impl State {
    fn try_take(&mut self, caller: &CallerId, amount: u64) -> bool {
        let held = self.accounts.get(caller).map_or(0, |account| account.held);
        let fits = self.capacity.fits(self.used, held, amount);
        if fits {
            self.used += amount;
            self.accounts.entry(caller.clone()).or_default().held += amount;
        }
        fits
    }

    fn enqueue(&mut self, caller: &CallerId, waiter: Waiter) -> Result<u64, QueueFull> {
        let account = self.accounts.entry(caller.clone()).or_default();
        if account.queued_units >= QUEUED_UNITS_MAX {
            return Err(QueueFull);
        }
        if account.waiters.is_empty() {
            self.turns.push_back(caller.clone());
        }
        self.next_ticket += 1;
        account.queued_units += waiter.units;
        account.waiters.insert(self.next_ticket, waiter);
        Ok(self.next_ticket)
    }

    /// Grants what fits. A caller whose next request does not fit keeps its place, and does not hold up the others.
    fn grant(&mut self) {
        let mut place = 0;
        while self.capacity.fits(self.used, 0, 1)
            && let Some(caller) = self.turns.get(place)
        {
            let account = self.accounts.get_mut(caller).expect("invariant: a caller that waits has an account");
            let next = account.waiters.first_entry().expect("invariant: only callers that wait have a turn");
            if !self.capacity.fits(self.used, account.held, next.get().amount) {
                place += 1;
                continue;
            }
            let waiter = next.remove();
            self.used += waiter.amount;
            account.held += waiter.amount;
            account.queued_units -= waiter.units;
            // If the request has given up, its permit is about to return the amount.
            let _gone = waiter.granted.send(());
            let caller = self.turns.remove(place);
            self.turns.extend(caller.filter(|_| !account.waiters.is_empty()));
        }
    }

    /// Removes the waiter with this ticket. If there is none, the amount was granted, and is returned.
    fn release(&mut self, caller: &CallerId, amount: u64, ticket: Option<u64>) {
        let Some(account) = self.accounts.get_mut(caller) else { return };
        if let Some(waiter) = ticket.and_then(|ticket| account.waiters.remove(&ticket)) {
            account.queued_units -= waiter.units;
            if account.waiters.is_empty() {
                self.turns.retain(|waiting| waiting != caller);
            }
        } else {
            account.held -= amount;
            self.used -= amount;
        }
        if account.held == 0 && account.waiters.is_empty() {
            self.accounts.remove(caller);
        }
        self.grant();
    }
}

impl Permit {
    /// Changes the amount. Returns false, and changes nothing, if a larger one does not fit now.
    pub fn try_resize(&mut self, amount: u64) -> bool {
        let mut state = self.semaphore.lock();
        let amount = amount.min(state.capacity.amount_max());
        if amount <= self.amount {
            state.release(&self.caller, self.amount - amount, None);
        } else if !state.try_take(&self.caller, amount - self.amount) {
            return false;
        }
        self.amount = amount;
        true
    }

    /// The same bytes, which hold the permit until their last part has been sent or dropped.
    pub fn attach(self: Arc<Self>, bytes: Bytes) -> Bytes {
        struct Attached {
            bytes: Bytes,
            _permit: Arc<Permit>,
        }
        impl AsRef<[u8]> for Attached {
            fn as_ref(&self) -> &[u8] {
                &self.bytes
            }
        }
        Bytes::from_owner(Attached { bytes, _permit: self })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.semaphore.lock().release(&self.caller, self.amount, self.ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn user(name: &str) -> CallerId {
        CallerId::User(name.into())
    }

    type Acquiring<'a> = std::pin::Pin<Box<dyn Future<Output = Result<Permit, QueueFull>> + 'a>>;

    fn queued<'a>(semaphore: &'a FairSemaphore, caller: &'a CallerId, amount: u64, units: u64) -> Acquiring<'a> {
        let mut acquiring: Acquiring<'a> = Box::pin(semaphore.acquire(caller, amount, units));
        assert!((&mut acquiring).now_or_never().is_none(), "{caller} must wait");
        acquiring
    }

    #[test]
    fn callers_take_turns_however_many_requests_each_has() {
        let (semaphore, ann, bob) = (FairSemaphore::new(Capacity::Total(1)), user("ann"), user("bob"));
        let mut held = semaphore.try_acquire(&ann, 1);
        let callers = [&ann, &ann, &ann, &ann, &bob, &bob];
        let mut waiting: Vec<_> = callers.iter().map(|caller| queued(&semaphore, caller, 1, 1)).enumerate().collect();
        let mut order = Vec::new();
        while held.take().is_some() {
            waiting.retain_mut(|(number, acquiring)| {
                let Some(permit) = acquiring.now_or_never() else { return true };
                assert!(held.replace(permit.unwrap()).is_none(), "one at a time");
                order.push(*number);
                false
            });
        }
        assert_eq!(order, [0, 4, 1, 5, 2, 3]);
        assert!(semaphore.lock().accounts.is_empty());
    }

    #[test]
    fn a_request_that_gives_up_leaves_nothing_behind() {
        let (semaphore, ann) = (FairSemaphore::new(Capacity::PerCaller(2)), user("ann"));
        let held = semaphore.try_acquire(&ann, 2);
        let (before_grant, after_grant) = (queued(&semaphore, &ann, 1, 1), queued(&semaphore, &ann, 2, 1));
        assert!(semaphore.try_acquire(&user("bob"), 2).is_some());
        drop(before_grant);
        drop(held);
        assert_eq!(semaphore.used(), 2);
        drop(after_grant);
        let state = semaphore.lock();
        assert_eq!((state.used, state.accounts.len(), state.turns.len()), (0, 0, 0));
    }

    #[test]
    fn headroom_remains_for_a_new_caller() {
        let semaphore = FairSemaphore::new(Capacity::WithHeadroom(1600));
        let mut held = Vec::new();
        for (name, expected) in [("ann", 1200), ("bob", 300), ("eve", 75)] {
            let before = held.len();
            held.extend(std::iter::from_fn(|| semaphore.try_acquire(&user(name), 1)));
            assert_eq!(held.len() - before, expected, "{name}");
        }
    }

    #[test]
    fn amounts_above_the_capacity_are_granted_one_at_a_time() {
        let (semaphore, bob) = (FairSemaphore::new(Capacity::WithHeadroom(100)), user("bob"));
        let mut first = semaphore.try_acquire(&user("ann"), 5000).unwrap();
        let second = queued(&semaphore, &bob, 5000, 1);
        assert!(semaphore.try_acquire(&user("eve"), 10).is_some(), "small ones pass");
        assert!(first.try_resize(5));
        let second = second.now_or_never().unwrap().unwrap();
        assert!(!first.try_resize(50));
        let part = Arc::new(second).attach(Bytes::from_static(b"abc")).slice(1..);
        assert_eq!(semaphore.used(), 80);
        drop(part);
        assert_eq!(semaphore.used(), 5);
    }

    #[test]
    fn the_queue_of_each_caller_is_bounded() {
        let (semaphore, ann, bob) = (FairSemaphore::new(Capacity::Total(1)), user("ann"), user("bob"));
        let _held = semaphore.try_acquire(&ann, 1);
        let _large = queued(&semaphore, &ann, 1, QUEUED_UNITS_MAX);
        assert_eq!(semaphore.acquire(&ann, 1, 1).now_or_never().unwrap().err(), Some(QueueFull));
        let _other = queued(&semaphore, &bob, 1, 1);
    }
}
