//! The calls that wait for a socket. Services take turns, and hanging calls can't take all sockets.

use super::Call;
use crate::InstanceId;
use std::collections::{BTreeMap, VecDeque};

/// Calls with a longer timeout get at most half of the sockets, so that the other half soon becomes free again.
const SHORT_TIMEOUT_MS_MAX: u64 = 5000;

#[derive(Debug, Default)]
pub(super) struct Waiting {
    short: Services,
    long: Services,
}

#[derive(Debug, Default)]
struct Services {
    /// The services with calls that are waiting or running.
    by_name: BTreeMap<String, Service>,
    /// The services with waiting calls, each listed once.
    turns: VecDeque<String>,
    running: usize,
}

#[derive(Debug, Default)]
struct Service {
    /// At most two for each check.
    calls: VecDeque<Call>,
    running: usize,
    has_turn: bool,
}

impl Waiting {
    fn services_of(&mut self, call: &Call) -> &mut Services {
        if call.check.timeout_ms > SHORT_TIMEOUT_MS_MAX { &mut self.long } else { &mut self.short }
    }

    pub fn push(&mut self, call: Call) {
        let services = self.services_of(&call);
        let name = call.id.service();
        let service = services.by_name.entry(name.to_owned()).or_default();
        if !std::mem::replace(&mut service.has_turn, true) {
            services.turns.push_back(name.to_owned());
        }
        // A confirmation goes first, because the other member has already waited for its own call.
        if call.asked_by.is_some() { service.calls.push_front(call) } else { service.calls.push_back(call) }
    }

    pub fn remove(&mut self, id: &InstanceId) {
        for services in [&mut self.short, &mut self.long] {
            if let Some(service) = services.by_name.get_mut(id.service()) {
                service.calls.retain(|call| call.id != *id);
            }
        }
    }

    /// The call runs until [`Waiting::finish`].
    pub fn start(&mut self, calls_max: usize) -> Option<Call> {
        let free = calls_max.saturating_sub(self.short.running + self.long.running);
        let free_for_long = free.min(calls_max.div_ceil(2).saturating_sub(self.long.running));
        self.long.start(free_for_long).or_else(|| self.short.start(free))
    }

    pub fn finish(&mut self, call: &Call) {
        let services = self.services_of(call);
        services.running -= 1;
        services.by_name.entry(call.id.service().to_owned()).and_modify(|service| service.running -= 1);
        services.forget_if_idle(call.id.service());
    }
}

impl Services {
    /// Returns the next call to start. A service gets a socket only if it holds fewer than are free, so that some
    /// remain for other services.
    fn start(&mut self, free: usize) -> Option<Call> {
        for _ in 0..if free == 0 { 0 } else { self.turns.len() } {
            let name = self.turns.pop_front()?;
            let service = self.by_name.get_mut(&name)?;
            let call = if service.running < free { service.calls.pop_front() } else { None };
            service.running += usize::from(call.is_some());
            self.running += usize::from(call.is_some());
            service.has_turn = !service.calls.is_empty();
            if service.has_turn {
                self.turns.push_back(name);
            } else {
                self.forget_if_idle(&name);
            }
            if call.is_some() {
                return call;
            }
        }
        None
    }

    fn forget_if_idle(&mut self, name: &str) {
        if self.by_name.get(name).is_some_and(|service| service.running == 0 && !service.has_turn) {
            self.by_name.remove(name);
        }
    }
}
