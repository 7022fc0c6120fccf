//! The procedures of `--join`: whom a member asks, in which order, and what it does with each [`Step`](super::Step).
//!
//! They are async functions without a runtime. Time, requests and files come through [`Host`] and the traits beside each
//! procedure, so the server and the simulation run the same code.
//!
//! - [`enter`] runs before a member without a log starts, and [`follow_up`] runs while it serves.
//! - [`refuse_copy`] runs at each start, and [`await_verdict`] after the member has stopped as removed.
//! - [`ask_member`] reads one member's view of its cluster.

#![expect(
    async_fn_in_trait,
    reason = "the procedures are only used with concrete types, which show whether they are `Send`"
)]

mod copies;
mod entry;
mod follow_up;
mod survey;

use std::time::Duration;

use proto::etcdserverpb::Member;
use state::members::Membership;

pub use self::copies::refuse_copy;
pub use self::entry::{EmptyMember, PeerVersion, enter};
pub use self::follow_up::{RunningMember, Situation, follow_up};
pub use self::survey::{Addresses, Asked, Found, MemberCalls, ask_member, survey};
use super::removal::{DISPUTED, UNCONFIRMED, Verdict, judge};
use super::{Founding, Joiner};

/// The time between two attempts.
pub const PAUSE: Duration = Duration::from_millis(500);
/// After a change that the cluster has refused, it doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Long enough for an election, or a restart.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(30);

/// The process in which a procedure runs: its flags, its clock, its log, and its requests to client URLs.
pub trait Host {
    /// The way to a member that has answered.
    type Connection;

    fn joiner(&self) -> &Joiner;

    /// Whether this is one of the joiner's peer URLs, in any spelling.
    fn is_own_url(&self, peer_url: &str) -> bool;

    /// The time since any fixed moment.
    fn now(&self) -> Duration;

    async fn sleep(&self, duration: Duration);

    /// Asks all addresses at once what runs there.
    async fn ask(&self, addresses: Addresses<'_>) -> Vec<Asked<Self::Connection>>;

    /// False only if the member says that authentication is off.
    async fn may_have_auth(&self, via: &Self::Connection) -> Result<bool, CallError>;

    async fn remove_member(&self, via: &Self::Connection, id: u64) -> Result<(), CallError>;

    /// Adds a member with the joiner's peer URLs. Returns its ID, and all members.
    async fn add_member(&self, via: &Self::Connection, is_learner: bool) -> Result<(u64, Vec<Member>), CallError>;

    async fn promote_member(&self, via: &Self::Connection, id: u64) -> Result<(), CallError>;

    /// Called at each attempt, for as long as the reason holds.
    fn log_wait(&self, message: &'static str, reason: &str);

    fn log_progress(&self, progress: Progress<'_>);

    /// Whether the cluster knows this member at none of the joiner's peer URLs.
    fn has_moved(&self, member: &Member) -> bool {
        !member.peer_urls.iter().any(|url| self.is_own_url(url))
    }
}

/// A step that has been taken.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    Founding(&'a Founding),
    RemovedEarlier { id: u64 },
    Added { cluster_id: u64, id: u64, is_learner: bool },
    Promoted,
}

/// Why a call to a member has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// The member has refused the credentials.
    #[error("{0}")]
    Denied(String),
    #[error("{0}")]
    Failed(String),
}

/// Why `--join` gives up.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// [`Joiner::decide`] has said so.
    #[error("{0}")]
    Refused(String),
    #[error("only root may change the members: {0}")]
    Denied(String),
    #[error(
        "all members are empty, but the archive has data; bring it back with `etcdutl archive restore`, or give \
         a new cluster another --archive-to"
    )]
    ArchiveHasData,
    #[error("a living member has the peer URL {}", .0.join(","))]
    PeerUrlTaken(Vec<String>),
    #[error(
        "the data directory belongs to the member {name} at {}; a new member needs an empty one, and one that moves {rule}",
        .peer_urls.join(",")
    )]
    Copied { name: String, peer_urls: Vec<String>, rule: &'static str },
    #[error("{DISPUTED}")]
    RemovalDisputed,
    #[error("{UNCONFIRMED}")]
    RemovalUnconfirmed,
}

/// Asks until the cluster confirms or disputes the removal of a member with these IDs and this list of members. The verdict is
/// [`Verdict::Unknown`] if that takes too long.
pub async fn await_verdict(host: &impl Host, own_id: u64, cluster_id: u64, own: &Membership) -> Verdict {
    let began = host.now();
    loop {
        let found = survey(host, Addresses::OfJoin, 0).await;
        let verdict = judge(own_id, cluster_id, own, &found.survey);
        if verdict != Verdict::Unknown || host.now() >= began + VERDICT_TIMEOUT {
            return verdict;
        }
        host.sleep(PAUSE).await;
    }
}

/// The time before the next attempt, after `failures` consecutive changes have failed.
fn pause_after(failures: u32) -> Duration {
    PAUSE.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(PAUSE_MAX)
}
