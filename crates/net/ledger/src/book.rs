//! Who holds how much, who may have more, and who has to give some back. It takes the time from outside.
//!
//! The last eighth of the budget is for callers that hold little. Of the rest, a connection gets at most half of what
//! the others leave, and a caller three quarters. So whatever some take and never release, there is room for the next.
//!
//! A request that has begun can't wait, so requests may overdraw the budget by as much again. Meanwhile new calls wait.

use crate::account::WeakAccount;
use crate::stall::Signal;
use crate::{CallerId, SMALL_BYTES, STALL_TIME};
use fnv::FnvHashMap;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// A caller may hold this many times what stays free.
const CALLER_SHARE: usize = 3;
/// The same for memory that is in use already, and for the first response of a connection.
const CALLER_SHARE_MAX: usize = 7;
/// Memory is claimed for so many callers at a time.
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Response(usize),
    /// For a small response.
    Room,
}

#[derive(Clone, Copy, Default)]
struct Held {
    buffers: usize,
    responses: usize,
    requests: usize,
}

impl Held {
    fn total(self) -> usize {
        self.budgeted() + self.requests
    }

    /// What stays within the budget.
    fn budgeted(self) -> usize {
        self.buffers + self.responses
    }

    /// Replaces one part by another.
    fn exchange(&mut self, old: Held, new: Held) {
        self.replace(Kind::Buffer, old.buffers, new.buffers);
        self.replace(Kind::Response, old.responses, new.responses);
        self.replace(Kind::Request, old.requests, new.requests);
    }

    fn replace(&mut self, kind: Kind, old: usize, new: usize) {
        let bytes = match kind {
            Kind::Buffer => &mut self.buffers,
            Kind::Response => &mut self.responses,
            Kind::Request => &mut self.requests,
        };
        *bytes = *bytes - old + new;
    }
}

struct Connection {
    caller: u64,
    held: Held,
    has_unread: bool,
    stalls: usize,
    handle: WeakAccount,
}

struct Caller {
    id: CallerId,
    held: Held,
    /// By their age.
    connections: BTreeSet<u64>,
}

struct Waiter {
    connection: u64,
    need: Need,
    granted: oneshot::Sender<()>,
}

struct Stalled {
    connection: u64,
    since: Instant,
    signal: Arc<Signal>,
}

/// Connections, callers, waiters and stalls have numbers that are never used again.
pub struct Book {
    budget: usize,
    held: Held,
    last_number: u64,
    connections: FnvHashMap<u64, Connection>,
    callers: FnvHashMap<u64, Caller>,
    caller_numbers: HashMap<CallerId, u64>,
    waiters: BTreeMap<u64, Waiter>,
    stalls: FnvHashMap<u64, Stalled>,
    /// The connections that were refused memory since the last claim, and how much.
    refused: FnvHashMap<u64, usize>,
    losses: HashMap<CallerId, u64>,
    /// Since when responses have waited without a grant while buffers fill the budget.
    blocked_since: Option<Instant>,
}

impl Book {
    pub fn new(budget: usize) -> Book {
        let (connections, callers, caller_numbers, waiters, stalls, refused, losses) = Default::default();
        let held = Held::default();
        Book {
            budget,
            held,
            last_number: 0,
            connections,
            callers,
            caller_numbers,
            waiters,
            stalls,
            refused,
            losses,
            blocked_since: None,
        }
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
        let caller = self.join(number, caller, Held::default());
        self.connections
            .insert(number, Connection { caller, held: Held::default(), has_unread: false, stalls: 0, handle });
    }

    pub fn close(&mut self, number: u64) {
        let Connection { caller, held, .. } = self.connections.remove(&number).expect("invariant: it was opened");
        assert_eq!(held.total(), 0, "each charge keeps its account open");
        self.leave(number, caller, held);
        self.refused.remove(&number);
    }

    /// Moves a connection, with all that it holds, to another caller.
    pub fn rename(&mut self, number: u64, caller: &CallerId) {
        let held = self.connections[&number].held;
        let new = self.join(number, caller, held);
        let old = std::mem::replace(&mut self.connection(number).caller, new);
        self.leave(number, old, held);
        self.grant();
    }

    fn join(&mut self, connection: u64, id: &CallerId, held: Held) -> u64 {
        let unused = self.next_number();
        let number = *self.caller_numbers.entry(id.clone()).or_insert(unused);
        let new = || Caller { id: id.clone(), held: Held::default(), connections: BTreeSet::new() };
        let caller = self.callers.entry(number).or_insert_with(new);
        caller.connections.insert(connection);
        caller.held.exchange(Held::default(), held);
        number
    }

    fn leave(&mut self, connection: u64, number: u64, held: Held) {
        let caller = self.callers.get_mut(&number).expect("invariant: a connection has a caller");
        caller.connections.remove(&connection);
        caller.held.exchange(held, Held::default());
        if caller.connections.is_empty() {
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

    /// What a connection holds, and what its caller holds.
    fn held_by(&self, number: u64) -> (Held, Held) {
        let connection = &self.connections[&number];
        (connection.held, self.callers[&connection.caller].held)
    }

    fn record(&mut self, number: u64, kind: Kind, old: usize, new: usize) {
        let connection = self.connection(number);
        connection.held.replace(kind, old, new);
        let caller = connection.caller;
        self.callers.get_mut(&caller).expect("invariant: a connection has a caller").held.replace(kind, old, new);
        self.held.replace(kind, old, new);
    }

    /// Changes a charge, whatever the budget says.
    pub fn set(&mut self, number: u64, kind: Kind, old: usize, new: usize) {
        self.record(number, kind, old, new);
        if new < old {
            self.grant();
        }
    }

    /// Raises a charge if `fits` holds for a new one of that size.
    pub fn try_raise(&mut self, number: u64, kind: Kind, (old, new): (usize, usize), fits: Fits) -> bool {
        self.record(number, kind, old, 0);
        let fits = fits(self, number, new);
        self.record(number, kind, 0, if fits { new } else { old });
        fits
    }

    pub fn note_refusal(&mut self, number: u64, bytes: usize) {
        self.refused.insert(number, bytes);
    }

    pub fn set_unread(&mut self, number: u64, has_unread: bool) {
        self.connection(number).has_unread = has_unread;
        if !has_unread {
            self.grant();
        }
    }
}

/// Whether a connection can have so many more bytes.
pub type Fits = fn(&Book, u64, usize) -> bool;

/// Who may have more.
impl Book {
    /// What stays free without the last eighth. A huge amount counts as half of the budget, so that it is possible.
    fn free_after(&self, bytes: usize) -> Option<usize> {
        (self.budget - self.budget / 8).checked_sub(self.held.budgeted() + bytes.min(self.budget / 2))
    }

    /// Whether the last eighth may be used by a caller that holds `caller`, of which `same_kind` is like these bytes.
    fn is_modest(&self, caller: Held, same_kind: usize, bytes: usize) -> bool {
        let is_first = same_kind <= SMALL_BYTES && bytes <= self.budget / 8;
        self.held.budgeted() + bytes <= self.budget && (is_first || caller.budgeted() + bytes <= self.budget / 32)
    }

    /// A caller's first response does not wait for its buffers, which may belong to the calls that wait, unless
    /// the client leaves them unread.
    pub fn fits_response(&self, number: u64, bytes: usize) -> bool {
        let (own, caller) = self.held_by(number);
        let within_share = |free: usize| {
            caller.responses <= SMALL_BYTES
                || own.responses <= SMALL_BYTES && caller.budgeted() + bytes <= CALLER_SHARE_MAX * free
                || own.budgeted() + bytes <= free && caller.budgeted() + bytes <= CALLER_SHARE * free
        };
        self.is_met(number, Need::Room)
            && (self.is_modest(caller, caller.responses, bytes) || self.free_after(bytes).is_some_and(within_share))
    }

    /// For memory that only makes a response faster.
    pub fn fits_ahead(&self, number: u64, bytes: usize) -> bool {
        self.used() + bytes <= self.budget / 2 && self.held_by(number).1.total() + bytes <= self.budget / 4
    }

    /// Beyond this, buffers are dropped. Large responses don't count, so they never cause that for their own caller.
    pub fn fits_buffer(&self, number: u64, bytes: usize) -> bool {
        let (own, caller) = self.held_by(number);
        let within_share = |free| caller.buffers <= SMALL_BYTES || caller.buffers + bytes <= CALLER_SHARE_MAX * free;
        own.buffers + bytes <= SMALL_BYTES
            || self.is_modest(caller, caller.buffers, bytes)
            || self.free_after(bytes).is_some_and(within_share)
    }

    /// Beyond this, a request is dropped. The shares are those of buffers, in twice the budget.
    pub fn fits_request(&self, number: u64, bytes: usize) -> bool {
        let ((own, caller), limit) = (self.held_by(number), 2 * self.budget);
        let is_modest = caller.requests <= SMALL_BYTES || caller.requests + bytes <= limit / 32;
        let free = (limit - limit / 8).checked_sub(self.used() + bytes);
        own.requests + bytes <= SMALL_BYTES
            || is_modest && self.held.requests + bytes.min(self.budget) <= limit
            || free.is_some_and(|free| caller.requests + bytes <= CALLER_SHARE_MAX * free)
    }

    /// Whether a connection should take on more calls and small responses.
    pub fn has_room(&self, number: u64) -> bool {
        let (own, caller) = self.held_by(number);
        let (own, caller) = (own.buffers + own.requests, caller.buffers + caller.requests);
        let free = self.free_after(0).and_then(|free| free.checked_sub(self.held.requests));
        own <= SMALL_BYTES
            || caller <= self.budget / 32 && self.held.budgeted() <= self.budget
            || free.is_some_and(|free| own <= free && caller <= CALLER_SHARE * free)
    }

    fn is_met(&self, number: u64, need: Need) -> bool {
        match need {
            Need::Response(bytes) => self.fits_response(number, bytes),
            // If its client has read everything, only a response can free the memory of the calls.
            Need::Room => !self.connections[&number].has_unread || self.has_room(number),
        }
    }

    /// Sorts those who hold less first.
    fn rank(&self, number: u64) -> (usize, usize) {
        let (own, caller) = self.held_by(number);
        (caller.total(), own.total())
    }

    /// Returns a ticket for [`Book::cancel`]. A response is charged before `granted` is sent.
    pub fn enqueue(&mut self, connection: u64, need: Need, granted: oneshot::Sender<()>) -> u64 {
        let ticket = self.next_number();
        self.waiters.insert(ticket, Waiter { connection, need, granted });
        self.grant();
        ticket
    }

    /// Returns false if the need was met already.
    pub fn cancel(&mut self, ticket: u64) -> bool {
        let was_waiting = self.waiters.remove(&ticket).is_some();
        self.blocked_since.take_if(|_| self.waiters.is_empty());
        was_waiting
    }

    fn grant(&mut self) {
        while !self.waiters.is_empty() {
            let met = self.waiters.iter().filter(|(_, waiter)| self.is_met(waiter.connection, waiter.need));
            let first = met.min_by_key(|(_, waiter)| self.rank(waiter.connection)).map(|(ticket, _)| *ticket);
            let Some(waiter) = first.and_then(|ticket| self.waiters.remove(&ticket)) else { return };
            if let Need::Response(bytes) = waiter.need {
                self.record(waiter.connection, Kind::Response, 0, bytes);
                self.blocked_since = None;
            }
            // A request that has given up is about to return the bytes.
            let _gone = waiter.granted.send(());
        }
    }
}

/// Who has to give some back.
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
        !self.waiters.is_empty() || !self.refused.is_empty() || self.used() > self.budget || !self.losses.is_empty()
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

    /// Each connection may hold a little, so very many can fill the budget with calls that wait for it, and none of
    /// them is stalled. Returns the connections that have to end then: the newest of the caller that holds most.
    pub fn unblock(&mut self, now: Instant) -> Vec<WeakAccount> {
        let full = self.budget - self.budget / 8;
        let waiting =
            self.connections.iter().filter(|(_, connection)| connection.stalls == 0 && connection.held.buffers > 0);
        let has_waiter = || self.waiters.values().any(|waiter| waiter.need != Need::Room);
        let mut bytes: usize = if self.held.buffers > full && has_waiter() {
            waiting.clone().map(|(_, connection)| connection.held.buffers).sum()
        } else {
            0
        };
        self.blocked_since = (bytes > full).then(|| self.blocked_since.unwrap_or(now));
        if self.blocked_since.take_if(|since| now >= *since + STALL_TIME).is_none() {
            return Vec::new();
        }
        let mut numbers = Vec::from_iter(waiting.map(|(number, _)| *number));
        numbers.sort_by_cached_key(|number| (self.rank(*number).0, *number));
        let mut losers = Vec::new();
        while bytes > full - self.budget / 8
            && let Some(number) = numbers.pop()
        {
            self.note_loss(number, 1);
            bytes -= self.connections[&number].held.buffers;
            losers.push(self.connections[&number].handle.clone());
        }
        losers
    }

    /// For each caller that lacks memory, its connection that holds least, and the bytes that this one needs.
    fn take_needs(&mut self) -> Vec<(u64, usize)> {
        let mut needs: Vec<(u64, usize)> = self.refused.drain().collect();
        needs.extend(self.waiters.values().map(|waiter| match waiter.need {
            Need::Response(bytes) => (waiter.connection, bytes),
            Need::Room => (waiter.connection, 0),
        }));
        needs.sort_by_cached_key(|(number, _)| {
            let (caller_bytes, own_bytes) = self.rank(*number);
            (caller_bytes, self.connections[number].caller, own_bytes)
        });
        needs.dedup_by_key(|(number, _)| self.connections[number].caller);
        needs.truncate(CLAIMANTS_MAX);
        needs
    }

    /// Whoever only lacks a larger share gets nothing from those who hold less.
    fn claim_on(&self, holder: u64, needy: u64, bytes: usize) -> Option<Claim> {
        if self.free_after(bytes).is_some() && self.rank(holder) < self.rank(needy) {
            return None;
        }
        let (holding, needing) = (&self.connections[&holder], &self.connections[&needy]);
        let is_newcomer = holder != needy && needing.held.responses <= SMALL_BYTES && !needing.has_unread;
        Some(if holding.caller != needing.caller || is_newcomer { Claim::Others } else { Claim::Own })
    }
}
