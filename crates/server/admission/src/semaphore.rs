//! A semaphore that serves callers in turn, and the requests of one caller in their order.

use memory_budget::CallerId;
use nonpoison::{Mutex, MutexGuard};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use tokio::sync::oneshot;

/// How much can be held at a time.
#[derive(Clone, Copy, Debug)]
pub enum Capacity {
    /// By all callers together.
    Total(u64),
    /// By each caller.
    PerCaller(u64),
}

impl Capacity {
    /// Larger requests are reduced to this amount, so that they can be granted at all.
    fn amount_max(self) -> u64 {
        let (Capacity::Total(max) | Capacity::PerCaller(max)) = self;
        max
    }

    /// Whether a caller that holds `held` of the `used` total can get `amount` more.
    fn fits(self, used: u64, held: u64, amount: u64) -> bool {
        match self {
            Capacity::Total(max) => used + amount <= max,
            Capacity::PerCaller(max) => held + amount <= max,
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
}

struct Waiter {
    amount: u64,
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

impl FairSemaphore {
    pub fn new(capacity: Capacity) -> FairSemaphore {
        let state = State { capacity, used: 0, accounts: HashMap::new(), turns: VecDeque::new(), next_ticket: 0 };
        FairSemaphore(Arc::new(Mutex::new(state)))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// The amount that all callers hold.
    pub fn used(&self) -> u64 {
        self.lock().used
    }

    /// The number of callers that hold or wait.
    pub fn callers(&self) -> usize {
        self.lock().accounts.len()
    }

    /// Whether a request waits.
    pub fn has_waiters(&self) -> bool {
        !self.lock().turns.is_empty()
    }

    /// Whether more than one caller holds at least this amount.
    pub fn do_several_hold(&self, amount: u64) -> bool {
        self.lock().accounts.values().filter(|account| account.held >= amount).nth(1).is_some()
    }

    /// Changes the capacity. It must be enough for each request that waits.
    pub fn set_capacity(&self, capacity: Capacity) {
        let mut state = self.lock();
        state.capacity = capacity;
        state.grant();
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

    /// Waits for an amount. Cancel-safe.
    pub async fn acquire(&self, caller: &CallerId, amount: u64) -> Permit {
        let (granted, is_granted) = oneshot::channel();
        let permit = {
            let mut state = self.lock();
            let amount = amount.min(state.capacity.amount_max());
            let ticket = state.enqueue(caller, Waiter { amount, granted });
            state.grant();
            Permit { semaphore: self.clone(), caller: caller.clone(), amount, ticket: Some(ticket) }
        };
        is_granted.await.expect("invariant: only its permit removes a waiter without a grant");
        permit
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

    fn enqueue(&mut self, caller: &CallerId, waiter: Waiter) -> u64 {
        let account = self.accounts.entry(caller.clone()).or_default();
        if account.waiters.is_empty() {
            self.turns.push_back(caller.clone());
        }
        self.next_ticket += 1;
        account.waiters.insert(self.next_ticket, waiter);
        self.next_ticket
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
            // If the request has given up, its permit is about to return the amount.
            let _gone = waiter.granted.send(());
            let caller = self.turns.remove(place);
            self.turns.extend(caller.filter(|_| !account.waiters.is_empty()));
        }
    }

    /// Removes the waiter with this ticket. If there is none, the amount was granted, and is returned.
    fn release(&mut self, caller: &CallerId, amount: u64, ticket: Option<u64>) {
        let Some(account) = self.accounts.get_mut(caller) else { return };
        if ticket.and_then(|ticket| account.waiters.remove(&ticket)).is_some() {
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

    type Acquiring<'a> = std::pin::Pin<Box<dyn Future<Output = Permit> + 'a>>;

    fn queued<'a>(semaphore: &'a FairSemaphore, caller: &'a CallerId, amount: u64) -> Acquiring<'a> {
        let mut acquiring: Acquiring<'a> = Box::pin(semaphore.acquire(caller, amount));
        assert!((&mut acquiring).now_or_never().is_none(), "{caller} must wait");
        acquiring
    }

    #[test]
    fn callers_take_turns_however_many_requests_each_has() {
        let (semaphore, ann, bob) = (FairSemaphore::new(Capacity::Total(1)), user("ann"), user("bob"));
        let mut held = semaphore.try_acquire(&ann, 1);
        let callers = [&ann, &ann, &ann, &ann, &bob, &bob];
        let mut waiting: Vec<_> = callers.iter().map(|caller| queued(&semaphore, caller, 1)).enumerate().collect();
        let mut order = Vec::new();
        while held.take().is_some() {
            waiting.retain_mut(|(number, acquiring)| {
                let Some(permit) = acquiring.now_or_never() else { return true };
                assert!(held.replace(permit).is_none(), "one at a time");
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
        let (before_grant, after_grant) = (queued(&semaphore, &ann, 1), queued(&semaphore, &ann, 2));
        assert!(semaphore.try_acquire(&user("bob"), 2).is_some());
        drop(before_grant);
        drop(held);
        assert_eq!(semaphore.used(), 2);
        drop(after_grant);
        let state = semaphore.lock();
        assert_eq!((state.used, state.accounts.len(), state.turns.len()), (0, 0, 0));
    }

    #[test]
    fn an_amount_above_the_capacity_is_granted_alone() {
        let (semaphore, ann) = (FairSemaphore::new(Capacity::PerCaller(10)), user("ann"));
        let first = semaphore.try_acquire(&ann, 5000).unwrap();
        let second = queued(&semaphore, &ann, 1);
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
