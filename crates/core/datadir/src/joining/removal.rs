//! Whether a member that a peer has called removed may set its data aside, and join again.
//!
//! A report from one peer is enough to stop the member, as in etcd. But a member that was started with
//! `--force-new-cluster` says the same to all others, although they may have writes that it lacks. If they followed it,
//! those writes would leave the cluster.

use state::members::Membership;

use super::Survey;

/// What the operator must do after [`Verdict::Disputed`].
pub(super) const DISPUTED: &str = "a member says that this one was removed, but too few of the voters that it knows stand behind that; \
    probably that member was started with --force-new-cluster, and lacks writes that this member has. So the data stays where it is. To go on with \
    this data, stop that member, and start this one again. To give it up, move this data directory away";
/// The same if the verdict stays [`Verdict::Unknown`].
pub(super) const UNCONFIRMED: &str = "a member says that this one was removed, but no address of --join leads to a majority that \
    confirms it. So the data stays where it is. Correct --join, or move this data directory away to join as a new member";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Confirmed,
    /// The member remembers this durably, because empty machines may join the forced member and make it look large.
    Disputed,
    /// Ask again.
    Unknown,
}

/// `own` is the member's own list. If that shows the removal, no verdict is needed.
pub fn judge(own_id: u64, cluster_id: u64, own: &Membership, survey: &Survey) -> Verdict {
    let views = survey.answers.iter().filter_map(|(_, answer)| match answer {
        super::Answer::Member { cluster_id: found, read: Ok(view), .. } if *found == cluster_id => Some(view),
        _ => None,
    });
    let mut disowning = views.filter(|view| view.members.iter().all(|member| member.id != own_id));
    let Some(view) = disowning.next() else { return Verdict::Unknown };
    let voters = view.members.iter().filter(|member| !member.is_learner).count();
    let majority = autopilot::majority(own.voters().count());
    // A member that was started with `--force-new-cluster` keeps the size setting of the old cluster.
    let has_shrunk = view.stored.size.is_some_and(|size| size <= voters && size < own.voters().count());
    // Empty machines may have joined it. The voters that it has dropped could have gone on without it if they are a
    // majority.
    let dropped = own.voters().filter(|voter| view.members.iter().all(|member| member.id != voter.id)).count();
    if has_shrunk || (voters >= majority && dropped < majority) { Verdict::Confirmed } else { Verdict::Disputed }
}
