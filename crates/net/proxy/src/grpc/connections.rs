//! Spreads the calls to one member over connections.
//!
//! Each user has its own connections. A member charges memory per connection, and throttles a connection that has used
//! its share. So users on one connection would wait for each other.
//!
//! A member may also limit the streams of a connection. So once the first connection has a few long-lived calls,
//! further ones use other connections. That leaves room on the first for short calls, such as the release of a lock.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

/// If this many users are active, further users share the connections of the callers without a token.
const USERS_MAX: usize = 64;
/// The same for a token that the proxy has not seen issued. It may be invalid, so it must leave room for users.
const USERS_MAX_FOR_TOKENS: usize = 48;
/// This many long-lived calls share a connection, until their owner has [`FURTHER_CONNECTIONS_MAX`] connections beyond
/// its first.
const CALLS_PER_CONNECTION: usize = 8;
const FURTHER_CONNECTIONS_MAX: usize = 32;
/// Connections without calls are closed after this time.
pub const IDLE_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Owner {
    Anonymous,
    User(Arc<str>),
    /// The hash of a token that was issued elsewhere, or before the proxy's start.
    Token(u64),
    /// The calls that wait for a lock or an election. However many they are, the holder's renewals must find room.
    Waiters,
}

/// How long a call holds its stream.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Span {
    Short,
    Lasting,
}

pub struct Connections<C>(HashMap<Owner, Vec<Used<C>>>);

struct Used<C> {
    /// Each call in progress has a clone.
    connection: Arc<C>,
    last_call: Instant,
}

impl<C> Used<C> {
    fn calls(&self) -> usize {
        Arc::strong_count(&self.connection) - 1
    }

    fn is_idle(&self) -> bool {
        self.calls() == 0 && self.last_call.elapsed() >= IDLE_TIME
    }
}

impl<C> Default for Connections<C> {
    fn default() -> Self {
        Connections(HashMap::new())
    }
}

impl<C> Connections<C> {
    /// The connection for a call.
    pub fn take(&mut self, owner: &Owner, span: Span, open: impl FnOnce() -> C) -> Arc<C> {
        let owner = if self.0.contains_key(owner) || self.has_room_for(owner) { owner } else { &Owner::Anonymous };
        let own = self.0.entry(owner.clone()).or_default();
        // The first with room is taken, so that the later ones become idle.
        let with_room = own.iter().position(|used| span == Span::Short || used.calls() < CALLS_PER_CONNECTION);
        let is_full = own.len() > FURTHER_CONNECTIONS_MAX;
        let least_busy = || (1..own.len()).min_by_key(|index| own[*index].calls()).filter(|_| is_full);
        let index = with_room.or_else(least_busy).unwrap_or(own.len());
        if index == own.len() {
            own.push(Used { connection: Arc::new(open()), last_call: Instant::now() });
        }
        own[index].last_call = Instant::now();
        own[index].connection.clone()
    }

    fn has_room_for(&self, owner: &Owner) -> bool {
        let users = self.0.keys().filter(|owner| matches!(owner, Owner::User(_) | Owner::Token(_))).count();
        match owner {
            Owner::User(_) => users < USERS_MAX,
            Owner::Token(_) => users < USERS_MAX_FOR_TOKENS,
            Owner::Anonymous | Owner::Waiters => true,
        }
    }

    pub fn close_idle(&mut self) {
        self.0.retain(|owner, own| {
            // The first connection is closed last, because the others may have no room for short calls.
            own.extract_if(1.., |used| used.is_idle()).for_each(drop);
            *owner == Owner::Anonymous || !own.iter().all(Used::is_idle)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_user_has_a_connection_while_it_is_active_and_their_number_is_bounded() {
        let mut connections = Connections::default();
        let mut take = |owner: Owner| connections.take(&owner, Span::Short, || ());
        let (common, ann) = (take(Owner::Anonymous), take(Owner::User("ann".into())));
        assert_eq!(["ann", "bob"].map(|name| Arc::ptr_eq(&take(Owner::User(name.into())), &ann)), [true, false]);
        let own = (0..100).filter(|n| !Arc::ptr_eq(&take(Owner::Token(*n)), &common));
        assert_eq!(own.count(), USERS_MAX_FOR_TOKENS - 2);
        let own = (0..100).filter(|n| !Arc::ptr_eq(&take(Owner::User(n.to_string().into())), &common));
        assert_eq!(own.count(), USERS_MAX - USERS_MAX_FOR_TOKENS);

        tokio::time::advance(IDLE_TIME).await;
        connections.close_idle();
        assert_eq!(connections.0.len(), 2);
        assert!(Arc::ptr_eq(&connections.take(&Owner::User("ann".into()), Span::Short, || ()), &ann));
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_calls_spread_evenly_and_leave_room_for_short_ones() {
        let mut connections = Connections::default();
        let count = CALLS_PER_CONNECTION + 20 * FURTHER_CONNECTIONS_MAX;
        let mut calls: Vec<_> = (0..count).map(|_| connections.take(&Owner::Anonymous, Span::Lasting, || ())).collect();
        let loads = |all: &Connections<()>| all.0[&Owner::Anonymous].iter().map(Used::calls).collect::<Vec<_>>();
        assert_eq!(loads(&connections), [&[CALLS_PER_CONNECTION][..], &[20; FURTHER_CONNECTIONS_MAX]].concat());
        calls.drain(..count - 1);
        tokio::time::advance(IDLE_TIME).await;
        connections.close_idle();
        assert_eq!(loads(&connections), [0, 1]);
    }
}
