//! The attempts of one call, each at the [best member](super::members) that has not refused it.
//!
//! The known health of a member is slightly out of date. So the proxy adds the requirement of a leader to the call, and
//! passes a refused call on to the next member. Only if all members refuse does it send the call unchanged.

use std::sync::Arc;
use std::time::Duration;

use client::{Client, Connection};
use futures_util::future::select_all;
use http::{HeaderMap, HeaderValue};
use tonic::Status;

use super::connections::{Owner, Span};
use super::members::{Health, Member, Members};

pub const HAS_LEADER: &str = "hasleader";
/// How long a call waits until a member can be reached.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);

pub struct Route<'a> {
    members: &'a Members,
    owner: Owner,
    span: Span,
    /// A member ends a stream that requires a leader when it has none, so that is only for streams that the proxy reopens.
    pub may_require_leader: bool,
    /// Whether no member is left that may have a leader.
    is_last_resort: bool,
    refusals: Vec<(Arc<Member>, Health, Status)>,
}

/// Where an attempt goes.
pub struct Attempt {
    pub member: Arc<Member>,
    pub client: Arc<Client>,
    pub connection: Connection,
}

impl Route<'_> {
    pub fn new(members: &Members, owner: Owner, span: Span) -> Route<'_> {
        let refusals = Vec::new();
        Route { members, owner, span, may_require_leader: true, is_last_resort: false, refusals }
    }

    /// Waits for a connection to a member.
    pub async fn next(&mut self) -> Result<Attempt, Status> {
        let mut changes = self.members.changes();
        let mut overdue = std::pin::pin!(tokio::time::sleep(CONNECT_TIMEOUT));
        loop {
            let candidates = self.candidates();
            if candidates.is_empty() {
                return Err(self.failure(&candidates));
            }
            // A member may just have stopped, so the first that is connected gets the call.
            let connecting = select_all(candidates.iter().map(|member| Box::pin(self.connect(member))));
            tokio::select! {
                biased;
                (attempt, ..) = connecting => return Ok(attempt),
                () = &mut overdue => return Err(self.failure(&candidates)),
                Ok(()) = changes.changed() => {}
            }
        }
    }

    /// The metadata for the current attempt.
    pub fn metadata(&self, mut metadata: HeaderMap) -> HeaderMap {
        if self.may_require_leader && !self.is_last_resort {
            metadata.entry(HAS_LEADER).or_insert(HeaderValue::from_static("true"));
        }
        metadata
    }

    /// Whether a call that has failed at once with this status gets another attempt.
    pub fn should_retry(&mut self, member: &Arc<Member>, status: &Status) -> bool {
        let Some(health) = Health::of_refusal(status.message()) else { return false };
        // After a learner, the call waits for a voter that may be restarting.
        let should_retry = health == Health::Learner || !self.is_last_resort;
        self.members.report(member, health);
        self.refusals.push((member.clone(), health, status.clone()));
        should_retry
    }

    /// Forgets the refusals, which are out of date after a long attempt.
    pub fn forget_refusals(&mut self) {
        self.refusals.clear();
    }

    fn candidates(&mut self) -> Vec<Arc<Member>> {
        let refusal_of = |member: &Arc<Member>| {
            self.refusals.iter().rfind(|(refuser, ..)| Arc::ptr_eq(refuser, member)).map(|(_, health, _)| *health)
        };
        let untried = self.members.best(|it| it.health() <= Health::Leaderless && refusal_of(it).is_none());
        self.is_last_resort = untried.is_empty() || self.members.all().len() == 1;
        if untried.is_empty() {
            return self.members.best(|it| refusal_of(it) != Some(Health::Learner));
        }
        untried
    }

    async fn connect(&self, member: &Arc<Member>) -> Attempt {
        let client = member.client_for(&self.owner, self.span);
        Attempt { connection: client.connection().await, client, member: member.clone() }
    }

    fn failure(&self, candidates: &[Arc<Member>]) -> Status {
        if let Some((.., refusal)) = self.refusals.last() {
            return refusal.clone();
        }
        let why = candidates.iter().find_map(|member| member.client_for(&self.owner, self.span).last_failure());
        Status::unavailable(why.unwrap_or_else(|| "no member responds".to_owned()))
    }
}
