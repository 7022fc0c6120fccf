//! Decides which learner is promoted and which member is removed.
//!
//! A promotion adds a healthy voter, so it can't break the majority. A voter is removed only if there are more voters
//! than the configured size, and the cluster can commit without it. The voter must also be dead, unless an operator has
//! asked for fewer voters.

use std::time::Duration;

use proto::quoratepb::MemberReadiness;

use crate::{Decision, MemberView, Options, Step, rank, readiness, seconds};

pub(crate) struct Membership<'a> {
    pub options: &'a Options,
    pub members: &'a [MemberView],
    pub size: Option<usize>,
    /// Whether an operator has asked for this size, and no voter has been added since.
    pub may_shrink: bool,
    /// For how long there have been more voters than the size.
    pub surplus_for: Duration,
}

impl Membership<'_> {
    /// Returns the step that is due, if any. Explains in `notes` which steps are not due yet or are impossible.
    pub fn decide(&self, notes: &mut Vec<String>) -> Option<Decision> {
        // This leader commits with all healthy voters, whatever links they lack among themselves.
        let under_leader = |member: &MemberView| MemberReadiness { disconnected: Vec::new(), ..member.readiness() };
        if readiness::failures_tolerated(&Vec::from_iter(self.members.iter().map(under_leader))).is_none() {
            notes.push("Changes no member while the healthy voters are no majority.".to_owned());
            return None;
        }
        let of_voters = match self.size {
            Some(size) if self.voters().count() > size => self.remove_voter(size, notes),
            _ => self.promote(notes),
        };
        of_voters.or_else(|| self.remove_learner(notes))
    }

    fn voters(&self) -> impl Iterator<Item = &MemberView> + Clone {
        self.members.iter().filter(|member| !member.is_learner)
    }

    fn spares(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|member| member.is_learner && !member.stays_learner)
    }

    fn is_dead(&self, member: &MemberView) -> bool {
        member.silent_for >= self.options.dead_after
    }

    fn until_dead(&self, member: &MemberView) -> String {
        seconds(self.options.dead_after.saturating_sub(member.silent_for))
    }

    /// Two voters without a connection can't elect a leader together, so they should not both stay.
    fn lacks_link(&self, voter: &MemberView) -> bool {
        let is_cut =
            |other: &MemberView| voter.disconnected.contains(&other.id) || other.disconnected.contains(&voter.id);
        self.voters().any(|other| other.healthy_for.is_some() && is_cut(other))
    }

    fn remove_voter(&self, size: usize, notes: &mut Vec<String>) -> Option<Decision> {
        let followers = self.voters().filter(|voter| !voter.is_leader);
        let voter = followers.max_by_key(|voter| {
            (voter.silent_for, voter.healthy_for.is_none(), self.lacks_link(voter), rank(&voter.name))
        })?;
        let name = &voter.name;
        let why = format!("there are {} voters, and the size is {size}", self.voters().count());
        if !self.may_shrink && voter.silent_for.is_zero() {
            let voters = self.voters().count();
            notes.push(format!(
                "Removes no living voter, although {why}. `etcdctl autopilot set-size {size}` allows that, and \
                 `etcdctl autopilot set-size {voters}` keeps them all."
            ));
            return None;
        }
        let waited = if self.may_shrink { self.surplus_for.max(voter.silent_for) } else { voter.silent_for };
        let left = self.options.dead_after.saturating_sub(waited);
        if !left.is_zero() {
            let condition = if self.may_shrink { "" } else { " if it stays silent" };
            notes.push(format!("Will remove {name} in {}{condition}: {why}.", seconds(left)));
            return None;
        }
        if let Err(refusal) =
            readiness::can_remove(&Vec::from_iter(self.members.iter().map(MemberView::readiness)), voter.id)
        {
            notes.push(format!("{refusal}."));
            return None;
        }
        let dead = if self.is_dead(voter) { "it is dead, " } else { "" };
        Some(Decision {
            step: Step::Remove(voter.id),
            reason: format!("Removes {name}: {dead}{why}.{}", site_warning(voter)),
        })
    }

    fn promote(&self, notes: &mut Vec<String>) -> Option<Decision> {
        let living = self.voters().filter(|voter| !self.is_dead(voter)).count();
        let healthy = self.spares().filter_map(|spare| Some((spare, spare.healthy_for?)));
        let best = healthy.max_by_key(|(_, healthy_for)| *healthy_for);
        let silent = self.voters().filter(|voter| !voter.silent_for.is_zero());
        notes.extend(silent.map(|voter| self.describe_silent_voter(voter, best.map(|(spare, _)| spare))));
        let why = match self.size {
            Some(size) if living >= size => {
                notes.extend(best.map(|(spare, _)| format!("Keeps {} as a spare.", spare.name)));
                return None;
            }
            Some(size) => format!("the size is {size}, and the living voters are {living}"),
            None => "no size limits the voters".to_owned(),
        };
        let has_vacancy = self.size.is_some_and(|size| self.voters().count() < size);
        match best {
            Some((spare, _)) if has_vacancy && !spare.vacancy_wait.is_zero() => {
                let left = seconds(spare.vacancy_wait);
                notes.push(format!("Will promote {} in {left}, unless the removed voter returns: {why}.", spare.name));
            }
            Some((spare, healthy_for)) if healthy_for >= self.options.stable_after => {
                let reason =
                    format!("Promotes {}: it has been healthy for {}; {why}.", spare.name, seconds(healthy_for));
                return Some(Decision { step: Step::Promote(spare.id), reason });
            }
            Some((spare, healthy_for)) => {
                let left = seconds(self.options.stable_after - healthy_for);
                notes.push(format!("Will promote {} if it stays healthy for {left} more: {why}.", spare.name));
            }
            None if self.spares().next().is_some() => notes.push(format!("Waits for a healthy learner: {why}.")),
            None if self.size.is_some() => notes.push(format!(
                "Waits for a healthy learner: {why}. Start a member with --join, or lower the size with `etcdctl autopilot \
                 set-size`."
            )),
            None => {}
        }
        None
    }

    /// What becomes of a silent voter.
    fn describe_silent_voter(&self, voter: &MemberView, spare: Option<&MemberView>) -> String {
        let state = format!("{} has been silent for {}.", voter.name, seconds(voter.silent_for));
        let warning = site_warning(voter);
        match spare {
            _ if self.size.is_none() => format!("{state} It stays, since no size is set (etcdctl autopilot set-size)."),
            None => format!("{state} It stays, since no replacement is ready; start one with --join."),
            Some(spare) if self.is_dead(voter) => format!("{state} {} will replace it.{warning}", spare.name),
            Some(spare) => format!("{state} {} will replace it in {}.{warning}", spare.name, self.until_dead(voter)),
        }
    }

    fn remove_learner(&self, notes: &mut Vec<String>) -> Option<Decision> {
        let learner = self.spares().filter(|spare| !spare.silent_for.is_zero()).max_by_key(|spare| spare.silent_for)?;
        let name = &learner.name;
        if !self.is_dead(learner) {
            notes.push(format!(
                "Will remove the learner {name} if it stays silent for {} more.",
                self.until_dead(learner)
            ));
            return None;
        }
        let reason = format!("Removes the learner {name}: it has been silent for {}.", seconds(learner.silent_for));
        Some(Decision { step: Step::Remove(learner.id), reason })
    }
}

/// The autopilot does not know about sites. If a spare replaces an arbiter, one site may end up with the majority of
/// the votes.
fn site_warning(voter: &MemberView) -> String {
    if !voter.is_arbiter {
        return String::new();
    }
    let name = &voter.name;
    format!(" Warning: {name} has the priority 0. If it breaks ties at a third site, put another voter there.")
}
