//! The members behind the endpoints, and the rule that chooses among them.
//!
//! Every call goes to a member with the best [`Health`]. A read or stream leaves its member if that stops serving while
//! another one serves. `probe` keeps the health up to date.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use client::{Client, Config, Error};
use futures_util::future::join_all;
use nonpoison::Mutex;
use proto::errors::ClientError;
use tokio::sync::watch;
use tokio::time::timeout;

use super::call::WINDOW_BYTES;
use super::connections::{Connections, Owner, Span};
use super::probe;

/// After an election, the probes must have reached all members before calls leave one of them.
const LEAVE_DELAY: Duration = probe::INTERVAL.saturating_add(Duration::from_millis(250));

/// How well a member serves calls, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    Serving,
    /// Its answer is late, or it has not been asked yet.
    Doubtful,
    Leaderless,
    Learner,
    /// It hangs, or can't be reached.
    Silent,
}

impl Health {
    /// What the text of an error says about the member. A member refuses such a call before it begins it.
    pub fn of_refusal(text: &str) -> Option<Health> {
        match ClientError::from_text(text)? {
            ClientError::NoLeader => Some(Health::Leaderless),
            ClientError::NotSupportedForLearner => Some(Health::Learner),
            _ => None,
        }
    }
}

/// An endpoint, or one of its addresses if its host name has several.
pub struct Member {
    address: Option<SocketAddr>,
    /// For the probes and the proxy's other calls, so that no caller holds them up.
    pub own_client: Client,
    health: Mutex<Health>,
    connections: Mutex<Connections<Client>>,
}

impl Member {
    fn new(config: &Config, endpoint: &str, address: Option<SocketAddr>) -> Result<Member, Error> {
        let config = Config { endpoints: vec![endpoint.to_owned()], ..config.clone() };
        Ok(Member {
            address,
            own_client: Client::with_stream_window(config, WINDOW_BYTES)?.with_new_connections(address),
            health: Mutex::new(Health::Doubtful),
            connections: Mutex::default(),
        })
    }

    pub fn endpoint(&self) -> &str {
        &self.own_client.endpoints()[0]
    }

    pub fn health(&self) -> Health {
        *self.health.lock()
    }

    /// The call must keep the client until it ends.
    pub fn client_for(&self, owner: &Owner, span: Span) -> Arc<Client> {
        self.connections.lock().take(owner, span, || self.own_client.with_new_connections(self.address))
    }

    pub fn close_idle_connections(&self) {
        self.connections.lock().close_idle();
    }
}

pub struct Members {
    config: Config,
    /// Never empty. Its receivers are also woken when the health of a member changes.
    list: watch::Sender<Arc<[Arc<Member>]>>,
    turn: AtomicUsize,
}

impl Members {
    /// Fails if an endpoint is invalid.
    pub fn new(config: Config) -> Result<Arc<Members>, Error> {
        let members = Arc::new(Members { config, list: watch::Sender::default(), turn: AtomicUsize::new(0) });
        members.replace(members.config.endpoints.iter().map(|endpoint| (endpoint.as_str(), None)))?;
        Ok(members)
    }

    pub fn all(&self) -> Arc<[Arc<Member>]> {
        self.list.borrow().clone()
    }

    pub fn changes(&self) -> watch::Receiver<Arc<[Arc<Member>]>> {
        self.list.subscribe()
    }

    /// The healthiest of the eligible members. They take turns at being the first.
    pub fn best(&self, is_eligible: impl Fn(&Arc<Member>) -> bool) -> Vec<Arc<Member>> {
        let all = self.all();
        let rated: Vec<_> = all.iter().filter(|it| is_eligible(it)).map(|member| (member.health(), member)).collect();
        let top = rated.iter().map(|(health, _)| *health).min();
        let mut best: Vec<_> = rated.into_iter().filter(|it| Some(it.0) == top).map(|it| it.1.clone()).collect();
        if !best.is_empty() {
            let first = self.turn.fetch_add(1, Ordering::Relaxed) % best.len();
            best.rotate_left(first);
        }
        best
    }

    /// Resolves when a call should leave `member`: its health is worse than `tolerated`, and another member serves.
    pub async fn until_should_leave(&self, member: &Member, tolerated: Health) {
        let has_better =
            |all: &[Arc<Member>]| member.health() > tolerated && all.iter().any(|it| it.health() == Health::Serving);
        let mut changes = self.changes();
        loop {
            // The sender is in `self`, so these waits can't fail.
            drop(changes.wait_for(|all| has_better(all)).await);
            if timeout(LEAVE_DELAY, changes.wait_for(|all| !has_better(all))).await.is_err() {
                return;
            }
        }
    }

    pub async fn any_serves(&self) {
        drop(self.changes().wait_for(|all| all.iter().any(|member| member.health() == Health::Serving)).await);
    }

    pub fn report(&self, member: &Member, health: Health) {
        let before = std::mem::replace(&mut *member.health.lock(), health);
        if before != health {
            let (endpoint, address) = (member.endpoint(), member.address);
            tracing::debug!(endpoint, ?address, ?health, "the health of a member has changed");
            self.list.send_modify(|_| ());
        }
    }

    /// Looks up the host names, and uses these endpoints for new calls. Fails if one is invalid.
    pub async fn set_endpoints(self: &Arc<Self>, endpoints: &[String]) -> Result<(), Error> {
        let found = join_all(endpoints.iter().map(|endpoint| self.addresses_of(endpoint))).await;
        let pairs = endpoints.iter().zip(found);
        self.replace(pairs.flat_map(|(endpoint, found)| found.into_iter().map(|address| (endpoint.as_str(), address))))
    }

    /// `None` leaves the lookup to each new connection, which then follows a member to a new address at once.
    async fn addresses_of(&self, endpoint: &str) -> Vec<Option<SocketAddr>> {
        let addresses: Vec<SocketAddr> = match self.config.addresses_of(endpoint).await {
            Ok(addresses) => addresses,
            // The members may keep working during a DNS failure.
            Err(_) => self.all().iter().filter(|it| it.endpoint() == endpoint).filter_map(|it| it.address).collect(),
        };
        if addresses.len() > 1 { addresses.into_iter().map(Some).collect() } else { vec![None] }
    }

    fn replace<'a>(self: &Arc<Self>, wanted: impl Iterator<Item = (&'a str, Option<SocketAddr>)>) -> Result<(), Error> {
        let known = self.all();
        let (mut list, mut added) = (Vec::new(), Vec::new());
        for (endpoint, address) in wanted {
            if let Some(member) = known.iter().find(|it| it.endpoint() == endpoint && it.address == address) {
                list.push(member.clone());
            } else {
                let member = Arc::new(Member::new(&self.config, endpoint, address)?);
                added.push(Arc::downgrade(&member));
                list.push(member);
            }
        }
        if list.is_empty() {
            return Err(Error::NoEndpoints);
        }
        if !added.is_empty() || list.len() != known.len() {
            self.list.send_replace(list.into());
        }
        for member in added {
            tokio::spawn(probe::run(Arc::downgrade(self), member));
        }
        Ok(())
    }
}
