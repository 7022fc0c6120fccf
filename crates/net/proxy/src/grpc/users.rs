//! Gives each user connections of its own to the members. A member charges what it holds to connections, and holds one
//! back that has its share, so users on one connection would wait for each other.
//!
//! Calls that wait for a lock or an election have further connections. A member may limit the streams of a connection, and
//! the waiters must leave room for the holder's renewals and for its release.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use client::Client;
use tokio::time::Instant;

/// While so many are active, further ones use the connections of the callers without a token.
const USERS_MAX: usize = 64;
/// The same for a token that the proxy has not seen issued. It may be invalid, so it must leave room for users.
const USERS_MAX_FOR_TOKENS: usize = 48;
/// So many waiting calls share a client, until there are [`WAITING_CLIENTS_MAX`] of those.
const WAITERS_PER_CLIENT: usize = 8;
const WAITING_CLIENTS_MAX: usize = 32;
/// At least so many of the tokens that were used last are known.
const TOKENS_MIN: usize = 16 << 10;
/// Connections without calls are closed after this time.
pub const IDLE_TIME: Duration = Duration::from_secs(10);

/// Tokens are kept as hashes. A name gives no rights: the member checks the token of each call.
#[derive(Default)]
pub struct Users {
    hasher: RandomState,
    recent_names: HashMap<u64, Arc<str>>,
    older_names: HashMap<u64, Arc<str>>,
    connected: HashMap<Owner, Connected>,
    waiting: Vec<Connected>,
}

#[derive(PartialEq, Eq, Hash)]
enum Owner {
    User(Arc<str>),
    /// It was issued elsewhere, or before the proxy's start.
    Token(u64),
}

struct Connected {
    /// Each call in progress has a clone.
    client: Arc<Client>,
    last_call: Instant,
}

impl Connected {
    fn calls(&self) -> usize {
        Arc::strong_count(&self.client) - 1
    }

    fn is_in_use(&self) -> bool {
        self.calls() > 0 || self.last_call.elapsed() < IDLE_TIME
    }
}

impl Users {
    pub fn note_login(&mut self, token: &[u8], name: Arc<str>) {
        if self.recent_names.len() >= TOKENS_MIN {
            self.older_names = std::mem::take(&mut self.recent_names);
        }
        self.recent_names.insert(self.hasher.hash_one(token), name);
    }

    pub fn name_of(&mut self, token: &[u8]) -> Option<Arc<str>> {
        let hash = self.hasher.hash_one(token);
        if let Some(name) = self.older_names.remove(&hash) {
            self.note_login(token, name);
        }
        self.recent_names.get(&hash).cloned()
    }

    /// The client for a call with this token. `common` is that of callers without one, and has the current endpoints.
    pub fn client_for(&mut self, token: &[u8], common: Arc<Client>) -> Arc<Client> {
        let owner = self.name_of(token).map_or_else(|| Owner::Token(self.hasher.hash_one(token)), Owner::User);
        let known = self.connected.remove(&owner).map(|connected| connected.client);
        let max = if matches!(owner, Owner::User(_)) { USERS_MAX } else { USERS_MAX_FOR_TOKENS };
        let client = match known.filter(|client| client.endpoints() == common.endpoints()) {
            Some(client) => client,
            None if self.connected.len() >= max => return common,
            // The configuration was valid for `common`.
            None => super::upstream::new_client(common.config().clone()).map_or(common, Arc::new),
        };
        self.connected.insert(owner, Connected { client: client.clone(), last_call: Instant::now() });
        client
    }

    /// The client for a call that may wait for any time.
    pub fn client_for_waiter(&mut self, common: Arc<Client>) -> Arc<Client> {
        self.waiting.retain(|own| own.client.endpoints() == common.endpoints());
        if self.waiting.len() < WAITING_CLIENTS_MAX
            && self.waiting.iter().all(|own| own.calls() >= WAITERS_PER_CLIENT)
            && let Ok(client) = super::upstream::new_client(common.config().clone())
        {
            self.waiting.push(Connected { client: Arc::new(client), last_call: Instant::now() });
        }
        // The first with room is taken, so that the later ones become idle.
        let least_busy = self.waiting.iter_mut().min_by_key(|own| own.calls().max(WAITERS_PER_CLIENT - 1));
        least_busy.map_or(common, |own| {
            own.last_call = Instant::now();
            own.client.clone()
        })
    }

    pub fn close_idle(&mut self) {
        self.connected.retain(|_, own| own.is_in_use());
        self.waiting.retain(Connected::is_in_use);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_user_has_one_client_while_it_is_active_and_their_number_is_bounded() {
        let config = client::Config { endpoints: vec!["127.0.0.1:1".into()], ..client::Config::default() };
        let (common, mut users) = (Arc::new(Client::new(config).unwrap()), Users::default());
        for (token, name) in [(b"1", "ann"), (b"2", "ann"), (b"3", "bob")] {
            users.note_login(token, name.into());
        }
        let ann = users.client_for(b"1", common.clone());
        let is_anns = [b"2", b"3", b"4"].map(|token| Arc::ptr_eq(&users.client_for(token, common.clone()), &ann));
        assert_eq!(is_anns, [true, false, false]);
        let own = (0..100).filter(|n| !Arc::ptr_eq(&users.client_for(&[0, *n], common.clone()), &common));
        assert_eq!(own.count(), USERS_MAX_FOR_TOKENS - 3);
        (0..100).for_each(|n| users.note_login(&[1, n], n.to_string().into()));
        let own = (0..100).filter(|n| !Arc::ptr_eq(&users.client_for(&[1, *n], common.clone()), &common));
        assert_eq!(own.count(), USERS_MAX - USERS_MAX_FOR_TOKENS);

        tokio::time::advance(IDLE_TIME).await;
        users.close_idle();
        assert_eq!(users.connected.len(), 1);
        assert!(Arc::ptr_eq(&users.client_for(b"2", common), &ann));
    }
}
