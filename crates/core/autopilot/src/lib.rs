//! The rules by which a cluster keeps its size and chooses its leader (docs/autopilot.md). This crate uses no clock and
//! no network: `node` passes in its observations, and executes at most one [`Step`] per round.
//!
//! [`Autopilot`] tracks how long each condition has lasted. The modules `membership` and `leadership` decide from that
//! alone, and `retry_limiter` delays a step that repeats. `stored` has the settings, `comparison` handles differing
//! member lists, and [`readiness`] decides which members a cluster can lose.

pub mod comparison;
mod leadership;
pub mod links;
mod membership;
pub mod readiness;
mod retry_limiter;
mod round;
pub mod stored;
mod syncs;
#[cfg(test)]
mod tests;
mod vacancy;

use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::quoratepb::{MemberReadiness, MemberReport};
use proto::states::Readiness;
pub use round::{Autopilot, Contact, Inputs, RaftView, dead_members, heard_members};
pub use vacancy::Vacancy;

/// The time between two rounds.
pub const INTERVAL: Duration = Duration::from_secs(1);
/// The priority of a member without the flag, and of members that run etcd.
pub const DEFAULT_PRIORITY: u64 = 1;

/// The flags of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Whether it promotes and removes members while it leads.
    pub is_enabled: bool,
    /// A member must have been healthy for this long before it is promoted or becomes the leader.
    pub stable_after: Duration,
    pub dead_after: Duration,
    pub lifts_no_space: bool,
    /// The names of members that stay learners.
    pub permanent_learners: Vec<String>,
    pub priority: Option<u64>,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            is_enabled: false,
            stable_after: Duration::from_secs(10),
            dead_after: Duration::from_mins(5),
            lifts_no_space: false,
            permanent_learners: Vec::new(),
            priority: None,
        }
    }
}

impl Options {
    /// If one member wants rounds, all members take part in them, because any of them may become the leader.
    pub fn wants_rounds(&self) -> bool {
        self.is_enabled || self.priority.is_some()
    }

    pub fn is_arbiter(&self) -> bool {
        self.priority == Some(0)
    }

    pub fn stays_learner(&self, member: &Member) -> bool {
        member.is_learner && self.permanent_learners.contains(&member.name)
    }
}

/// A step of the autopilot. Each variant contains the ID of the member that it concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Promote(u64),
    Remove(u64),
    MoveLeader(u64),
    LiftNoSpace(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub step: Step,
    /// A sentence that says what is done, and why.
    pub reason: String,
}

/// A member as a round sees it.
#[derive(Clone, Debug)]
struct MemberView {
    id: u64,
    name: String,
    is_leader: bool,
    is_learner: bool,
    stays_learner: bool,
    /// See [`Vacancy::wait_of`].
    vacancy_wait: Duration,
    /// `None` unless it answers, keeps up with the log, and is not stopping.
    healthy_for: Option<Duration>,
    /// Whether it has just answered a heartbeat.
    is_heard: bool,
    /// How long it has been silent. This stays zero while other members have a connection with it and the leader does
    /// not.
    silent_for: Duration,
    /// The members with which it reports no connection.
    disconnected: Vec<u64>,
    /// See [`MemberReport::doubtful_links`].
    doubtful_links: Vec<u64>,
    /// `None` if it has not reported in this round.
    priority: Option<u64>,
    /// Whether its last report had the priority 0.
    is_arbiter: bool,
    sync: Option<Duration>,
}

impl MemberView {
    fn readiness(&self) -> MemberReadiness {
        let member = Member { id: self.id, name: self.name.clone(), is_learner: self.is_learner, ..Member::default() };
        let readiness =
            if self.healthy_for.is_some() { Readiness::Ready } else { Readiness::NotReady("it is not healthy") };
        MemberReadiness { disconnected: self.disconnected.clone(), ..MemberReadiness::new(member, readiness) }
    }
}

/// The members with which the sender of the report says that it has no connection.
pub fn disconnected(report: &MemberReport, members: &[Member]) -> Vec<u64> {
    let Some(links) = &report.links else { return Vec::new() };
    members.iter().map(|member| member.id).filter(|id| *id != report.id && !links.connected.contains(id)).collect()
}

pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// A member's name for use in messages, made safe to print on a terminal.
pub fn name_of(member: &Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.escape_debug().to_string() }
}

/// Orders names by the numbers at their ends: `etcd-10` is higher than `etcd-9`.
pub fn rank(name: &str) -> (&str, usize, &str) {
    (name.trim_end_matches(|last: char| last.is_ascii_digit()), name.len(), name)
}

fn seconds(time: Duration) -> String {
    gotext::format_duration(i128::from(time.as_secs().max(1)) * 1_000_000_000)
}
