//! The state of one run, which all its tasks share. They run on one thread.

use super::connections::{Connections, call};
use super::keys::{Kind, Values};
use super::ledger::Ledger;
use super::members::Members;
use super::plan::Plan;
use super::recorder::Recorder;
use super::results::Results;
use crate::BoxError;
use prost::Message;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use std::cell::{Cell, RefCell, RefMut};
use std::time::{Duration, Instant};
use tokio::time::{sleep, sleep_until, timeout};

/// How long a step that is no part of the load may take, such as a start.
const STEP_TIMEOUT: Duration = Duration::from_mins(30);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
pub const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub struct Run {
    pub plan: Plan,
    pub values: Values,
    pub connections: Connections,
    pub members: Members,
    pub recorder: RefCell<Recorder>,
    pub results: RefCell<Results>,
    /// The latest revision that a write has returned.
    pub revision: Cell<i64>,
    /// When the first lease was requested; see [`Plan::event_expiry`].
    pub leases_began: Cell<Instant>,
    ledgers: [RefCell<Ledger>; 3],
    load_began: Cell<Option<Instant>>,
}

impl Run {
    pub fn new(members: Members, values: Values, results: Results) -> Result<Run, BoxError> {
        let plan = results.plan.clone();
        Ok(Run {
            values,
            connections: Connections::new(members.count()),
            members,
            recorder: RefCell::new(Recorder::new(&plan)?),
            results: RefCell::new(results),
            revision: Cell::new(0),
            leases_began: Cell::new(Instant::now()),
            ledgers: Kind::WRITTEN.map(|kind| RefCell::new(Ledger::new(plan.total_count(kind)))),
            load_began: Cell::new(None),
            plan,
        })
    }

    pub fn begin_load(&self) {
        self.load_began.set(Some(Instant::now()));
    }

    /// The time since the load began; zero before that.
    pub fn now(&self) -> Duration {
        self.load_began.get().map_or(Duration::ZERO, |began| began.elapsed())
    }

    /// Waits until [`Run::now`] has this value.
    pub async fn wait_until(&self, time: Duration) {
        sleep_until((self.load_began.get().unwrap_or_else(Instant::now) + time).into()).await;
    }

    /// The ledger of one of [`Kind::WRITTEN`].
    pub fn ledger(&self, kind: Kind) -> RefMut<'_, Ledger> {
        self.ledgers[kind as usize].borrow_mut()
    }

    /// Notes that a request has failed, and not at a killed member.
    pub fn failure(&self, what: impl std::fmt::Display) {
        self.results.borrow_mut().failures.add(|| format!("at {:.1} s, {what}", self.now().as_secs_f64()));
    }

    /// Notes a wrong event or wrong data.
    pub fn violation(&self, what: impl std::fmt::Display) {
        self.results.borrow_mut().violations.add(|| format!("at {:.1} s, {what}", self.now().as_secs_f64()));
    }

    /// The URL of a member that the API servers are connected to.
    pub fn any_url(&self) -> Result<String, BoxError> {
        Ok(self.members.url(*self.connections.connected_members().first().ok_or("all members are down")?))
    }

    /// Waits until a member serves linearizable reads, and connects the API servers to it. Notes its revision.
    pub async fn connect(&self, member: usize) -> Result<(), BoxError> {
        let (url, probe) = (self.members.url(member), RangeRequest { key: "probe".into(), ..Default::default() });
        let response = RangeResponse::decode(insist(async || call(&url, "KV/Range", &probe).await).await?)?;
        self.note_revision(response.header.unwrap_or_default().revision);
        self.connections.connect(member, &url).await
    }

    pub fn note_revision(&self, revision: i64) {
        self.revision.set(self.revision.get().max(revision));
    }
}

/// Repeats a step that is no part of the load until it succeeds.
pub async fn insist<T>(mut step: impl AsyncFnMut() -> Result<T, BoxError>) -> Result<T, BoxError> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        match timeout(ATTEMPT_TIMEOUT, step()).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
            outcome => return outcome,
        }
    }
}
