//! The *book*: the state behind the ledger. It records how much memory each connection holds, which ones wait for more,
//! and which ones must give some back. The caller passes in the time.
//!
//! Connections that hold the least are served first. A release examines only the first few waiters, because all client
//! threads share the book's lock. [`Book::grant_all`] finds the waiters that fit but are queued behind some that don't.

use crate::account::WeakAccount;
use crate::rule::{Held, Need, Usage};
use crate::stall::Signal;
use crate::{CallerId, SMALL_BYTES, STALL_TIME};
use fnv::FnvHashMap;
use std::assert_matches;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// A release examines this many callers, and this many connections of each.
const CANDIDATES_MAX: usize = 4;
/// Memory is claimed for this many callers at a time.
const CLAIMANTS_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Calls, watchers and unread output. They exist before they are charged.
    Buffer,
    /// A request, from its first byte until it is answered.
    Request,
    /// A large response, which is charged before it is read from the store.
    Response,
}

/// For whom the memory of a stall is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// For further calls of a client that is busy already. It helps only if that client reads other streams.
    Own,
    Others,
}

struct Connection {
    caller: u64,
    held: Held,
    has_unread: bool,
    /// By their tickets. There are few, since the calls of a connection take turns.
    waiters: BTreeMap<u64, Waiter>,
    stalls: usize,
    handle: WeakAccount,
}

struct Caller {
    id: CallerId,
    held: Held,
    /// By their age.
    connections: BTreeSet<u64>,
    /// Its connections that have waiters.
    queue: BTreeSet<Place>,
}

/// The position of a caller or connection in a queue. The one that holds less comes first, and then the one that has
/// waited longer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    bytes: usize,
    ticket: u64,
    number: u64,
}

impl Connection {
    fn place(&self, number: u64) -> Option<Place> {
        self.waiters.keys().next().map(|ticket| Place { bytes: self.held.total(), ticket: *ticket, number })
    }
}

impl Caller {
    fn place(&self, number: u64) -> Option<Place> {
        self.queue.first().map(|first| Place { bytes: self.held.total(), ticket: first.ticket, number })
    }
}

fn requeue(queue: &mut BTreeSet<Place>, old: Option<Place>, new: Option<Place>) {
    if let Some(old) = old {
        assert!(queue.remove(&old), "{old:?} is not in its queue");
    }
    queue.extend(new);
}

struct Waiter {
    need: Need,
    granted: oneshot::Sender<()>,
}

struct Stalled {
    connection: u64,
    since: Instant,
    signal: Arc<Signal>,
}

/// Connections, callers, waiters and stalls have numbers that are never used again.
#[derive(Default)]
pub struct Book {
    budget: usize,
    held: Held,
    last_number: u64,
    connections: FnvHashMap<u64, Connection>,
    callers: FnvHashMap<u64, Caller>,
    caller_numbers: HashMap<CallerId, u64>,
    /// The callers that have waiters.
    queue: BTreeSet<Place>,
    stalls: FnvHashMap<u64, Stalled>,
    /// The connections that were refused memory since the last claim, and how much.
    refused: FnvHashMap<u64, usize>,
    losses: HashMap<CallerId, u64>,
    /// How often a waiter was looked at.
    #[cfg(test)]
    pub looks: std::cell::Cell<usize>,
}

impl Book {
    pub fn new(budget: usize) -> Book {
        Book { budget, ..Book::default() }
    }

    pub fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub fn used(&self) -> usize {
        self.held.total()
    }

    pub fn handles(&self) -> Vec<(WeakAccount, usize)> {
        self.connections.values().map(|connection| (connection.handle.clone(), connection.held.total())).collect()
    }

    pub fn open(&mut self, number: u64, caller: &CallerId, handle: WeakAccount) {
        let caller = self.join(number, caller);
        let connection = Connection {
            caller,
            held: Held::default(),
            has_unread: false,
            waiters: BTreeMap::new(),
            stalls: 0,
            handle,
        };
        self.connections.insert(number, connection);
    }

    pub fn close(&mut self, number: u64) {
        let connection = self.connections.remove(&number).expect("invariant: it was opened");
        assert_eq!(connection.held, Held::default(), "each charge keeps its account open");
        assert_eq!(connection.waiters.len(), 0, "each waiter keeps its account open");
        assert_eq!(connection.stalls, 0, "each stall keeps its account open");
        self.leave(number, connection.caller);
        self.refused.remove(&number);
    }

    /// Moves a connection, with all that it holds and awaits, to another caller.
    pub fn rename(&mut self, number: u64, caller: &CallerId) {
        let held = self.update(number, |connection| std::mem::take(&mut connection.held));
        let waiters = self.update(number, |connection| std::mem::take(&mut connection.waiters));
        self.leave(number, self.connections[&number].caller);
        self.connection(number).caller = self.join(number, caller);
        self.update(number, |connection| {
            connection.held = held;
            connection.waiters = waiters;
        });
        self.grant(number);
    }

    fn join(&mut self, connection: u64, id: &CallerId) -> u64 {
        let unused = self.next_number();
        let number = *self.caller_numbers.entry(id.clone()).or_insert(unused);
        let new =
            || Caller { id: id.clone(), held: Held::default(), connections: BTreeSet::new(), queue: BTreeSet::new() };
        self.callers.entry(number).or_insert_with(new).connections.insert(connection);
        number
    }

    fn leave(&mut self, connection: u64, number: u64) {
        let caller = self.callers.get_mut(&number).expect("invariant: a connection has a caller");
        caller.connections.remove(&connection);
        if caller.connections.is_empty() {
            assert_eq!(caller.held, Held::default(), "a caller holds only what its connections hold");
            self.caller_numbers.remove(&caller.id);
            self.callers.remove(&number);
        }
    }

    /// Whether the caller of a connection has fewer than `count` older ones.
    pub fn is_among_oldest(&self, number: u64, count: usize) -> bool {
        let all = &self.callers[&self.connections[&number].caller].connections;
        all.len() <= count || all.iter().nth(count).is_some_and(|first_beyond| number < *first_beyond)
    }

    fn connection(&mut self, number: u64) -> &mut Connection {
        self.connections.get_mut(&number).expect("invariant: an account is open while it is used")
    }

    pub fn usage(&self, number: u64) -> Usage {
        let connection = &self.connections[&number];
        let caller = self.callers[&connection.caller].held;
        Usage { budget: self.budget, all: self.held, caller, own: connection.held }
    }

    /// Every change of what a connection holds or awaits goes through here, so that the sums and queues follow.
    fn update<T>(&mut self, number: u64, change: impl FnOnce(&mut Connection) -> T) -> T {
        let connection = self.connections.get_mut(&number).expect("invariant: an account is open while it is used");
        let caller = self.callers.get_mut(&connection.caller).expect("invariant: a connection has a caller");
        let old_held = connection.held;
        let old_place = connection.place(number);
        let old_caller_place = caller.place(connection.caller);
        let result = change(connection);
        self.held.exchange(old_held, connection.held);
        caller.held.exchange(old_held, connection.held);
        requeue(&mut caller.queue, old_place, connection.place(number));
        requeue(&mut self.queue, old_caller_place, caller.place(connection.caller));
        result
    }

    fn record(&mut self, number: u64, kind: Kind, old: usize, new: usize) {
        let replace = |sum: usize| sum.checked_sub(old).expect("invariant: a charge is part of its sum") + new;
        self.update(number, |Connection { held, .. }| match kind {
            Kind::Request => held.requests = replace(held.requests),
            Kind::Response => held.responses = replace(held.responses),
            Kind::Buffer => {
                let buffers = replace(held.allowance + held.buffers);
                held.allowance = buffers.min(SMALL_BYTES);
                held.buffers = buffers - held.allowance;
            }
        });
    }

    /// Changes a charge, whatever the budget says.
    pub fn set(&mut self, number: u64, kind: Kind, old: usize, new: usize) {
        self.record(number, kind, old, new);
        if new < old {
            self.grant(number);
        }
    }

    /// Raises a charge from `old` if a new one of the needed size would fit in its place.
    pub fn try_raise(&mut self, number: u64, kind: Kind, old: usize, need: Need) -> bool {
        assert!(old <= need.bytes(), "{need:?} would lower a charge of {old} bytes");
        self.record(number, kind, old, 0);
        let is_met = self.is_met(number, need);
        self.record(number, kind, 0, if is_met { need.bytes() } else { old });
        if !is_met && !matches!(need, Need::Ahead(_)) {
            self.refused.insert(number, need.bytes());
        }
        is_met
    }

    pub fn set_unread(&mut self, number: u64, has_unread: bool) {
        self.connection(number).has_unread = has_unread;
        if !has_unread {
            self.grant(number);
        }
    }
}

/// The connections that wait for more memory.
impl Book {
    fn is_met(&self, number: u64, need: Need) -> bool {
        let usage = self.usage(number);
        // If its client has read everything, only a response can free the memory of the calls.
        let may_respond = || !self.connections[&number].has_unread || usage.allows(Need::Room);
        match need {
            Need::Room => may_respond(),
            Need::Response(_) => may_respond() && usage.allows(need),
            Need::Buffer(_) | Need::Request(_) | Need::Ahead(_) => usage.allows(need),
        }
    }

    /// Returns a ticket for [`Book::cancel`]. A response is charged before `granted` is sent.
    pub fn enqueue(&mut self, number: u64, need: Need, granted: oneshot::Sender<()>) -> u64 {
        assert_matches!(need, Need::Room | Need::Response(_), "{need:?} can't wait");
        let ticket = self.next_number();
        self.update(number, |connection| connection.waiters.insert(ticket, Waiter { need, granted }));
        self.grant(number);
        ticket
    }

    /// Returns false if the need was met already.
    pub fn cancel(&mut self, number: u64, ticket: u64) -> bool {
        self.update(number, |connection| connection.waiters.remove(&ticket)).is_some()
    }

    /// The first `count` waiting connections of each of the first `count` waiting callers.
    fn waiting(&self, count: usize) -> impl Iterator<Item = u64> {
        let callers = self.queue.iter().take(count).map(|place| &self.callers[&place.number]);
        callers.flat_map(move |caller| caller.queue.iter().take(count).map(|place| place.number))
    }

    /// The ticket of the connection's oldest waiter that can go on.
    fn first_met(&self, number: u64) -> Option<u64> {
        self.connections[&number].waiters.iter().find_map(|(ticket, waiter)| {
            #[cfg(test)]
            self.looks.set(self.looks.get() + 1);
            self.is_met(number, waiter.need).then_some(*ticket)
        })
    }

    /// Serves the first waiters, and those of the connection that has changed.
    fn grant(&mut self, changed: u64) {
        while !self.queue.is_empty() {
            let candidates = self.waiting(CANDIDATES_MAX).chain([changed]);
            let met = candidates.filter_map(|number| Some((number, self.first_met(number)?))).next();
            let Some((number, ticket)) = met else { return };
            self.wake(number, ticket);
        }
    }

    /// Serves every waiter that can go on.
    pub fn grant_all(&mut self) {
        for number in Vec::from_iter(self.waiting(usize::MAX)) {
            while let Some(ticket) = self.first_met(number) {
                self.wake(number, ticket);
            }
        }
    }

    fn wake(&mut self, number: u64, ticket: u64) {
        let waiter = self.update(number, |connection| connection.waiters.remove(&ticket)).expect("invariant: it waits");
        self.record(number, Kind::Response, 0, waiter.need.bytes());
        // A request that has given up is about to return the bytes.
        let _gone = waiter.granted.send(());
    }
}

/// The connections that must give memory back.
impl Book {
    pub fn begin_stall(&mut self, connection: u64, since: Instant, signal: Arc<Signal>) -> u64 {
        let ticket = self.next_number();
        self.connection(connection).stalls += 1;
        self.stalls.insert(ticket, Stalled { connection, since, signal });
        ticket
    }

    pub fn restart_stall(&mut self, ticket: u64, since: Instant) {
        self.stalls.entry(ticket).and_modify(|stall| stall.since = since);
    }

    pub fn end_stall(&mut self, ticket: u64) {
        if let Some(stall) = self.stalls.remove(&ticket) {
            self.connection(stall.connection).stalls -= 1;
        }
    }

    pub fn note_loss(&mut self, connection: u64, calls: u64) {
        let caller = self.callers[&self.connections[&connection].caller].id.clone();
        *self.losses.entry(caller).or_default() += calls;
    }

    pub fn take_losses(&mut self) -> HashMap<CallerId, u64> {
        std::mem::take(&mut self.losses)
    }

    pub fn is_short(&self) -> bool {
        !self.queue.is_empty() || !self.refused.is_empty() || self.used() > self.budget || !self.losses.is_empty()
    }

    /// Signals as many stalls as the present needs require, those of the largest holders first.
    pub fn claim(&mut self, now: Instant) {
        let needs = self.take_needs();
        let mut stalls: Vec<&Stalled> = self.stalls.values().filter(|stall| now >= stall.since + STALL_TIME).collect();
        stalls.sort_by_cached_key(|stall| (Reverse(self.rank(stall.connection)), stall.since));
        let signal = |mut bytes: usize, claim_on: &dyn Fn(u64) -> Option<Claim>| {
            for (stall, claim) in stalls.iter().filter_map(|stall| Some((stall, claim_on(stall.connection)?))) {
                if bytes == 0 {
                    return;
                }
                stall.signal.raise(claim);
                let connection = &self.connections[&stall.connection];
                bytes = bytes.saturating_sub(connection.held.total() / connection.stalls);
            }
        };
        signal(self.used().saturating_sub(self.budget), &|_| Some(Claim::Others));
        for (needy, bytes) in needs {
            signal(bytes.max(self.budget / 16), &|holder| self.claim_on(holder, needy, bytes));
        }
    }

    /// The sort key that puts smaller holders first.
    fn rank(&self, number: u64) -> (usize, usize) {
        let usage = self.usage(number);
        (usage.caller.total(), usage.own.total())
    }

    /// For each caller that lacks memory, its connection that holds least, and the bytes that this one needs.
    fn take_needs(&mut self) -> Vec<(u64, usize)> {
        let mut needs: Vec<(u64, usize)> = self.refused.drain().collect();
        for number in self.waiting(usize::MAX) {
            needs.extend(self.connections[&number].waiters.values().map(|waiter| (number, waiter.need.bytes())));
        }
        needs.sort_by_cached_key(|(number, _)| {
            let (caller_bytes, own_bytes) = self.rank(*number);
            (caller_bytes, self.connections[number].caller, own_bytes)
        });
        needs.dedup_by_key(|(number, _)| self.connections[number].caller);
        needs.truncate(CLAIMANTS_MAX);
        needs
    }

    /// A caller that only lacks a larger share gets nothing from callers that hold less.
    fn claim_on(&self, holder: u64, needy: u64, bytes: usize) -> Option<Claim> {
        if self.usage(needy).has_space(bytes) && self.rank(holder) < self.rank(needy) {
            return None;
        }
        let holding = &self.connections[&holder];
        let needing = &self.connections[&needy];
        let is_newcomer = holder != needy && needing.held.responses <= SMALL_BYTES && !needing.has_unread;
        Some(if holding.caller != needing.caller || is_newcomer { Claim::Others } else { Claim::Own })
    }
}
