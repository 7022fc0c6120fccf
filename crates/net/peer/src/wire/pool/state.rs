//! Decides which request gets which connection to one address, and when to open another. It has no clock and no sockets.
//!
//! A TLS handshake costs as much CPU time as dozens of requests. So a request takes whichever connection is free first, and
//! the number of connections grows only while requests keep waiting.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tokio::time::Instant;

use crate::config::{DIAL_BACKOFF_MAX, DIAL_BACKOFF_MIN};

/// The most connections that requests use at a time. Renewals have their own limits, and don't count.
pub(crate) const CONNECTIONS_MAX: usize = 112;
/// The most connections that are being opened for a queue of requests.
const DIALS_MAX: usize = 4;
/// After this time, an attempt to connect may be stuck, and another may begin beside it.
const STALL_TIME: Duration = Duration::from_secs(3);
/// If no connection can serve a client's call, it doesn't rely on an attempt that was this old when it arrived. That one may
/// have begun during a fault that is over.
const CALL_TRUST_TIME: Duration = Duration::from_millis(100);
/// How long requests wait for a busy connection before another is opened.
const PATIENCE: Duration = Duration::from_millis(10);
/// Shorter than the 5 s after which the other end closes an idle connection, and longer than the 4 s between probes.
const IDLE_TIMEOUT: Duration = Duration::from_millis(4800);

/// Waiting requests get their connections in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// Renewals of leases. If no connection is free, one is opened for each request at once.
    Renewal,
    /// Raft's messages, and the members' checks of each other.
    #[default]
    Normal,
    /// Calls of which clients can send any number.
    Bulk,
}

/// What a request demands of its connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    pub priority: Priority,
    /// Attempts to connect that began before this time don't count, whether they have succeeded or failed.
    pub opened_since: Option<Instant>,
}

impl Demand {
    fn accepts(&self, began: Instant) -> bool {
        self.opened_since.is_none_or(|since| began >= since)
    }

    fn is_renewal(&self) -> bool {
        self.priority == Priority::Renewal
    }
}

/// A connection or a waiting request, either of which can end at any time.
pub(super) trait Closable {
    fn is_closed(&self) -> bool;
}

/// An open connection.
pub(super) struct Open<C> {
    pub connection: C,
    /// When the attempt to open it began.
    pub began: Instant,
}

/// Identifies an attempt to connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DialId {
    number: u64,
    pub is_for_renewal: bool,
}

/// What the pool must do.
pub(super) enum Action<C, W> {
    /// Hand the connection to this request, and call [`State::release`] afterwards.
    Lend(W, Demand, Open<C>),
    /// At this time, call [`State::begin_dial`].
    Dial(DialId, Instant),
}

/// The connections `C` to one address, and the requests `W` that wait for one.
pub(super) struct State<C, W> {
    /// With the time since when each is idle; the longest first.
    idle: Vec<(Open<C>, Instant)>,
    /// By priority, then by arrival.
    waiting: VecDeque<(Demand, W)>,
    /// When the last request of each priority has arrived.
    arrivals: BTreeMap<Priority, Instant>,
    lent_to_renewals: usize,
    lent_to_others: usize,
    /// When each attempt began; `None` while it waits for its time.
    dials: BTreeMap<DialId, Option<Instant>>,
    dials_planned: u64,
    /// When the last handshake has failed, and the pause after it.
    backoff: Option<(Instant, Duration)>,
    /// False behind a proxy that closes each connection after its response. Waiting for one is useless then.
    can_share: bool,
}

impl<C: Closable, W: Closable> State<C, W> {
    pub fn new() -> State<C, W> {
        State {
            idle: Vec::new(),
            waiting: VecDeque::new(),
            arrivals: BTreeMap::new(),
            lent_to_renewals: 0,
            lent_to_others: 0,
            dials: BTreeMap::new(),
            dials_planned: 0,
            backoff: None,
            can_share: true,
        }
    }

    pub fn enqueue(&mut self, demand: Demand, request: W, now: Instant) {
        self.arrivals.insert(demand.priority, now);
        let position = self.waiting.partition_point(|(other, _)| other.priority <= demand.priority);
        self.waiting.insert(position, (demand, request));
    }

    /// Ends a loan. `reusable` is the connection if it can take another request.
    pub fn release(&mut self, demand: Demand, reusable: Option<Open<C>>, now: Instant) {
        *self.lent_to(demand) -= 1;
        self.idle.extend(reusable.map(|open| (open, now)));
    }

    /// Returns false, and forgets the attempt, if the requests have been served meanwhile.
    pub fn begin_dial(&mut self, id: DialId, now: Instant) -> bool {
        self.dials.remove(&id);
        self.waiting.retain(|(_, request)| !request.is_closed());
        let is_needed = if id.is_for_renewal { self.renewals_lack_dial() } else { self.others_lack_dial(now) };
        if is_needed {
            self.dials.insert(id, Some(now));
        }
        is_needed
    }

    /// Adds the connection of a successful attempt.
    pub fn dial_succeeded(&mut self, id: DialId, connection: C, now: Instant) {
        let began = self.dials.remove(&id).flatten().unwrap_or(now);
        self.idle.push((Open { connection, began }, now));
    }

    /// Returns the requests that fail with this attempt. Those that another attempt can still serve go on waiting.
    pub fn dial_failed(&mut self, id: DialId, is_handshake: bool, now: Instant) -> Vec<W> {
        let began = self.dials.remove(&id).flatten().unwrap_or(now);
        if is_handshake {
            self.back_off(began, now);
        }
        let of_its_kind = self.dials.iter().filter(|(other, _)| other.is_for_renewal == id.is_for_renewal);
        let others: Vec<Instant> = of_its_kind.filter_map(|(_, began)| *began).collect();
        // Each renewal has an attempt of its own, and the other requests share theirs.
        let mut lacking = if id.is_for_renewal { usize::from(self.renewals_lack_dial()) } else { usize::MAX };
        let (failed, waiting): (VecDeque<_>, _) = self.waiting.drain(..).partition(|(demand, _)| {
            let has_other = !id.is_for_renewal && others.iter().any(|other| demand.accepts(*other));
            let fails = lacking > 0 && demand.is_renewal() == id.is_for_renewal && demand.accepts(began) && !has_other;
            lacking -= usize::from(fails);
            fails
        });
        self.waiting = waiting;
        failed.into_iter().map(|(_, request)| request).collect()
    }

    /// Delays the next attempts, the longer the more handshakes have failed one after the other.
    pub fn back_off(&mut self, began: Instant, now: Instant) {
        let pause = match self.backoff {
            None => DIAL_BACKOFF_MIN,
            Some((failed_at, _)) if began < failed_at => return,
            Some((_, pause)) => (pause * 3 / 2).min(DIAL_BACKOFF_MAX),
        };
        self.backoff = Some((now, pause));
    }

    /// Records that the first request on a connection got a response.
    pub fn connection_works(&mut self, stays_open: bool) {
        self.backoff = None;
        self.can_share = stays_open;
    }

    /// Whether all idle connections have expired. Requests, loans and attempts to connect may still exist.
    pub fn is_unused(&self, now: Instant) -> bool {
        self.idle.iter().all(|(_, since)| now >= *since + IDLE_TIMEOUT)
    }

    /// Must follow each change.
    pub fn actions(&mut self, now: Instant) -> Vec<Action<C, W>> {
        self.idle.retain(|(open, since)| now < *since + IDLE_TIMEOUT && !open.connection.is_closed());
        self.waiting.retain(|(_, request)| !request.is_closed());
        let mut actions = Vec::new();
        while let Some(action) = self.lend().or_else(|| self.plan_dial(now)) {
            actions.push(action);
        }
        actions
    }

    /// Prefers the connection that was used last, so that spare ones expire.
    fn lend(&mut self) -> Option<Action<C, W>> {
        let has_room = self.lent_to_others < CONNECTIONS_MAX;
        let (position, found) = self.waiting.iter().enumerate().find_map(|(position, (demand, _))| {
            let found = self.idle.iter().rposition(|(open, _)| demand.accepts(open.began))?;
            (has_room || demand.is_renewal()).then_some((position, found))
        })?;
        let (demand, request) = self.waiting.remove(position)?;
        *self.lent_to(demand) += 1;
        Some(Action::Lend(request, demand, self.idle.remove(found).0))
    }

    fn plan_dial(&mut self, now: Instant) -> Option<Action<C, W>> {
        let is_for_renewal = self.renewals_lack_dial();
        if !is_for_renewal && !self.others_lack_dial(now) {
            return None;
        }
        let id = DialId { number: self.dials_planned, is_for_renewal };
        self.dials_planned += 1;
        self.dials.insert(id, None);
        let earliest = if is_for_renewal || self.lent() == 0 { now } else { now + PATIENCE };
        Some(Action::Dial(id, self.backoff.map_or(earliest, |(failed_at, pause)| earliest.max(failed_at + pause))))
    }

    fn renewals_lack_dial(&self) -> bool {
        let waiting = self.waiting.partition_point(|(demand, _)| demand.is_renewal());
        waiting > self.dials.keys().filter(|id| id.is_for_renewal).count() || self.has_only_old_dials(Priority::Renewal)
    }

    /// Whether requests of this priority wait, and all their attempts were old when the last of them arrived.
    fn has_only_old_dials(&self, priority: Priority) -> bool {
        let is_waiting = self.waiting.iter().any(|(demand, _)| demand.priority == priority);
        let Some(arrived) = self.arrivals.get(&priority).filter(|_| is_waiting) else { return false };
        let mut dials = self.dials.iter().filter(|(id, _)| id.is_for_renewal == (priority == Priority::Renewal));
        dials.all(|(_, began)| began.is_some_and(|began| began + CALL_TRUST_TIME < *arrived))
    }

    fn others_lack_dial(&self, now: Instant) -> bool {
        let dials = || self.dials.iter().filter(|(id, _)| !id.is_for_renewal).map(|(_, began)| *began);
        let mut waiting = self.waiting.iter().map(|(demand, _)| demand).filter(|demand| !demand.is_renewal());
        let (all, requests) = (dials().count(), waiting.clone().count());
        let recent = dials().filter(|began| began.is_none_or(|began| now < began + STALL_TIME)).count();
        // One connection must have worked before several are tried at once.
        let is_within_limit = !self.can_share || (recent < self.lent().max(1) && all < DIALS_MAX);
        let has_no_dial = |demand: &Demand| !dials().any(|began| began.is_none_or(|began| demand.accepts(began)));
        let are_calls_stuck = self.lent() == 0 && self.has_only_old_dials(Priority::Bulk);
        let is_needed = (recent < requests && is_within_limit) || are_calls_stuck || waiting.any(has_no_dial);
        is_needed && self.lent_to_others + all < CONNECTIONS_MAX
    }

    fn lent(&self) -> usize {
        self.lent_to_renewals + self.lent_to_others
    }

    fn lent_to(&mut self, demand: Demand) -> &mut usize {
        if demand.is_renewal() { &mut self.lent_to_renewals } else { &mut self.lent_to_others }
    }
}

#[cfg(test)]
mod tests;
