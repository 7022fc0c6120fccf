//! What `--join` does while the member serves. A learner asks to be promoted. A member that hears from no leader asks
//! whether it was removed. A member whose address seems wrong reports that.

use autopilot::Vacancy;
use autopilot::stored::Stored;
use proto::etcdserverpb::Member;

use super::{Addresses, CallError, Host, Progress, pause_after, survey};
use crate::joining::{ClusterView, NO_MAJORITY};

/// Asking about a removal costs a login, so it is done only once in this many turns.
const TURNS_PER_QUESTION: usize = 10;

/// The member beside which [`follow_up`] runs.
pub trait RunningMember {
    /// `None` once the member has stopped.
    fn situation(&self) -> Option<Situation>;

    /// The settings of the cluster that are in effect, or why they are invalid.
    fn stored(&self) -> Result<Stored, String>;

    /// Whether the member has applied, within an election timeout, all that the leader has committed.
    async fn has_caught_up(&self) -> bool;

    /// Stops the member as one that was removed.
    fn note_removal(&self);
}

/// What a member knows at one moment.
#[derive(Clone, Debug)]
pub struct Situation {
    pub id: u64,
    pub cluster_id: u64,
    /// 0 if it knows none.
    pub leader: u64,
    pub members: Vec<Member>,
}

impl Situation {
    fn is_voter(&self) -> bool {
        self.members.iter().any(|member| member.id == self.id && !member.is_learner)
    }
}

/// Why a learner has not got its vote yet.
#[derive(Debug, thiserror::Error)]
enum PromotionError {
    #[error("{0}")]
    Settings(String),
    #[error(transparent)]
    Refused(#[from] CallError),
    #[error("no voter answers ({})", .0.join("; "))]
    NoVoter(Vec<String>),
}

/// Ends when the member has stopped.
pub async fn follow_up(host: &impl Host, member: &impl RunningMember) {
    let mut failures = 0;
    let mut current_since = None;
    let mut vacancy = Vacancy::default();
    for turn in 1..usize::MAX {
        host.sleep(pause_after(failures)).await;
        let Some(own) = member.situation() else { return };
        // A learner never campaigns, so it keeps naming a leader that has long forgotten it.
        let is_current = own.leader != 0 && (own.is_voter() || member.has_caught_up().await);
        // Catching up may have changed the members.
        let Some(own) = member.situation() else { return };
        let is_due = turn.is_multiple_of(TURNS_PER_QUESTION);
        if is_due && let Some(reason) = why_unreachable(host, &own) {
            host.log_wait("the other members may not reach this one", &reason);
        }
        if !is_current && is_due {
            check_membership(host, member, &own).await;
        }
        let now = host.now();
        current_since = is_current.then(|| current_since.unwrap_or(now));
        let is_stable = current_since.is_some_and(|since| host.joiner().is_stable(now - since));
        vacancy.note(&own.members, now);
        let may_ask = is_stable && !own.is_voter() && vacancy.wait_of(own.id, now).is_zero();
        let asked = if may_ask { ask_for_vote(host, member, own, turn).await } else { Ok(()) };
        failures = if asked.is_ok() { 0 } else { failures + 1 };
        if let Err(reason) = asked {
            host.log_wait("waiting to become a voter", &reason.to_string());
        }
    }
}

fn why_unreachable(host: &impl Host, own: &Situation) -> Option<String> {
    let Situation { id, members, .. } = own;
    let urls = host.joiner().peer_urls.join(",");
    if members.is_empty() {
        return Some(format!("it has got no data yet; check that they can connect to {urls}"));
    }
    let known = members.iter().find(|member| member.id == *id && host.has_moved(member))?.peer_urls.join(",");
    let holder = members.iter().find(|member| !host.has_moved(member));
    let remedy = match holder.map(autopilot::name_of) {
        Some(name) => format!("run `etcdctl doctor` for the commands, since {name} is still listed at {urls}"),
        None => format!("run `etcdctl member update {id:x} --peer-urls={urls}`"),
    };
    let without_majority = if own.leader != 0 {
        ""
    } else {
        ". That needs a majority; if there is none, give the members their old addresses back, or use `etcdutl recover`"
    };
    Some(format!("they know it at {known}; if it has moved, {remedy}{without_majority}"))
}

/// Peers tell a removed member too, but its log may name none of the present ones.
async fn check_membership(host: &impl Host, member: &impl RunningMember, own: &Situation) {
    let found = survey(host, Addresses::OfJoin, 0).await;
    let Some((cluster_id, view, _)) = found.cluster() else {
        return host.log_wait("this member has no leader", NO_MAJORITY);
    };
    if cluster_id != own.cluster_id {
        let reason = format!(
            "its data is of the cluster {:x}, but --join leads to the cluster {cluster_id:x}, as after a restore; run \
             `etcdctl doctor` there",
            own.cluster_id
        );
        host.log_wait("this member has no leader", &reason);
    } else if view.members.iter().all(|listed| listed.id != own.id) {
        member.note_removal();
    }
}

async fn ask_for_vote(
    host: &impl Host,
    member: &impl RunningMember,
    own: Situation,
    turn: usize,
) -> Result<(), PromotionError> {
    let Situation { id, cluster_id, leader, members } = own;
    let stored = member.stored().map_err(PromotionError::Settings)?;
    let known = ClusterView { members, stored, ..ClusterView::default() };
    if !host.joiner().wants_vote(id, &known) {
        return Ok(());
    }
    // Ask the leader first, because a follower can't forward the fact that a certificate has identified the caller as root.
    let of_leader =
        known.members.iter().find(|listed| listed.id == leader).map_or(&[][..], |listed| &listed.client_urls);
    let mut answers = Vec::new();
    for addresses in [Addresses::Urls(of_leader), Addresses::OfJoin] {
        let found = survey(host, addresses, turn).await;
        if let Some((_, view, via)) = found.cluster().filter(|(found, ..)| *found == cluster_id) {
            if host.joiner().wants_vote(id, view) {
                host.promote_member(via, id).await?;
                host.log_progress(Progress::Promoted);
            }
            return Ok(());
        }
        answers.extend(found.survey.answers.iter().map(|(address, answer)| format!("{address}: {answer}")));
    }
    answers.sort();
    answers.dedup();
    Err(PromotionError::NoVoter(answers))
}
