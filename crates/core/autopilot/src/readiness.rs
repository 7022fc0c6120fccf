//! Decides which members a cluster can lose. Every command, page, metric and autopilot step that needs to know this
//! uses this module.
//!
//! The cluster can commit if a majority of its voters is ready and every pair of them is connected. It is not enough
//! that one voter reaches a majority: if its log is shorter than another voter's, neither of the two can be elected.
//!
//! Each answer has a sentence that gives the reason.

use std::collections::BTreeSet;

use proto::etcdserverpb::Member;
use proto::quoratepb::MemberReadiness;
use proto::states::Readiness;

use crate::{majority, name_of};

/// What becomes of a verdict that would be yes, but rests on something that nobody has checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unchecked<'a> {
    /// It is no. Holds the next step for the operator, which ends the reason.
    Refuse(&'a str),
    /// It is yes, and names what was not checked.
    Allow,
}

/// Whether members may be stopped, with the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Safe(String),
    /// Nothing speaks against it, but something that it rests on was not checked. That counts as no.
    Uncertain(String),
    Unsafe(String),
}

impl Verdict {
    pub fn is_safe(&self) -> bool {
        matches!(self, Verdict::Safe(_))
    }

    pub fn reason(&self) -> &str {
        let (Verdict::Safe(reason) | Verdict::Uncertain(reason) | Verdict::Unsafe(reason)) = self;
        reason
    }

    /// Fails with the reason unless it is safe.
    pub fn require_safe(self) -> Result<(), String> {
        match self {
            Verdict::Safe(_) => Ok(()),
            Verdict::Uncertain(reason) | Verdict::Unsafe(reason) => Err(reason),
        }
    }
}

/// How many voters may fail, whichever they are. `None` if the cluster is not certain to commit even with all of them.
///
/// The number is exact. The largest linked groups of ready voters have a voter in common as long as they are majorities
/// (Hajnal, "A theorem on k-saturated graphs", 1965), so the worst failure makes each of them one smaller.
pub fn failures_tolerated(members: &[MemberReadiness]) -> Option<usize> {
    let voters: Vec<&MemberReadiness> = members.iter().filter(|row| is_voter(row)).collect();
    let ready: Vec<&MemberReadiness> = voters.iter().copied().filter(|row| row.is_ready()).collect();
    largest_group(&ready, are_linked).checked_sub(majority(voters.len()))
}

/// Whether the cluster keeps working without the member, and the member can start again.
pub fn can_stop(members: &[MemberReadiness], id: u64, unchecked: Unchecked<'_>) -> Verdict {
    let (yes, row) = match (can_lose(members, id), find(members, id)) {
        (Ok(yes), Ok(row)) => (yes, row),
        (Err(reason), _) | (_, Err(reason)) => return Verdict::Unsafe(reason),
    };
    if let Some(why) = restart_obstacle(members, row) {
        return Verdict::Unsafe(format!("{} cannot stop: the cluster could do without it, but {why}", name_in(row)));
    }
    let mut gaps = Gaps::default();
    if is_voter(row) {
        gaps.add_start(row);
        gaps.add_rest_without(members, id);
    }
    gaps.judge(yes, &format!("it is not certain that {} can stop", name_in(row)), unchecked)
}

/// Whether the cluster keeps working if the member fails but stays in the member list.
pub fn can_lose(members: &[MemberReadiness], id: u64) -> Result<String, String> {
    check(members, id, "stop", 0)
}

pub fn can_remove(members: &[MemberReadiness], id: u64) -> Result<String, String> {
    check(members, id, "be removed", 1)
}

/// Whether all voters are ready and can be restarted one at a time. A cluster of one or two voters is always
/// unavailable during a restart, so there it is enough that each voter can start again.
pub fn can_restart_one_by_one(members: &[MemberReadiness], unchecked: Unchecked<'_>) -> Verdict {
    let voters = || members.iter().filter(|row| is_voter(row));
    let unready = not_ready(voters()).map(|(name, reason)| format!("{name} is not ready: {reason}"));
    let unready: Vec<String> = unready.collect();
    if !unready.is_empty() {
        return Verdict::Unsafe(unready.join("; "));
    }
    let has_margin = voters().count() > majority(voters().count());
    let mut gaps = Gaps::default();
    for row in voters() {
        if let Some(why) = restart_obstacle(members, row) {
            return Verdict::Unsafe(format!("{} cannot stop: {why}", name_in(row)));
        }
        gaps.add_start(row);
        if has_margin {
            if let Err(reason) = can_lose(members, id_of(row)) {
                return Verdict::Unsafe(reason);
            }
            gaps.add_rest_without(members, id_of(row));
        }
    }
    gaps.judge("All voters are ready".to_owned(), "it is not certain that the voters can be restarted", unchecked)
}

/// Whether the voters that should stay are all ready and connected with each other. Otherwise the autopilot might
/// remove one of them as surplus while the other voters are being removed.
pub fn can_stay(members: &[MemberReadiness], stays: impl Fn(&Member) -> bool) -> Result<(), String> {
    let is_staying = |row: &&MemberReadiness| is_voter(row) && row.member.as_ref().is_some_and(&stays);
    let voters: Vec<&MemberReadiness> = members.iter().filter(is_staying).collect();
    match not_ready(voters.iter().copied()).next() {
        Some((name, reason)) => Err(format!("{name} is to stay, but is not ready: {reason}")),
        None => broken_link(&voters).map_or(Ok(()), Err),
    }
}

/// Whether there is a failed surplus voter, so that the cluster tolerates fewer failures than a cluster of `size`
/// voters should.
pub fn awaits_removal(members: &[MemberReadiness], size: usize) -> bool {
    let voters = members.iter().filter(|row| is_voter(row)).count();
    voters > size && failures_tolerated(members).unwrap_or(0) < size.saturating_sub(majority(size))
}

fn check(members: &[MemberReadiness], id: u64, verb: &str, removed: usize) -> Result<String, String> {
    let row = find(members, id)?;
    let name = name_in(row);
    if !is_voter(row) {
        return Ok(format!("{name} can {verb}: it is a learner"));
    }
    let others = members.iter().filter(|row| is_voter(row) && id_of(row) != id);
    let (ready, unready): (Vec<_>, Vec<_>) = others.partition(|row| row.is_ready());
    let needed = majority(ready.len() + unready.len() + 1 - removed);
    let count = format!("{} other {} ready", ready.len(), if ready.len() == 1 { "voter is" } else { "voters are" });
    if ready.len() < needed {
        let causes: String = not_ready(unready).map(|(name, reason)| format!("; {name}: {reason}")).collect();
        return Err(format!("{name} cannot {verb}: {count}, but a majority is {needed}{causes}"));
    }
    if let Some(link) = broken_link(&ready).filter(|_| largest_group(&ready, are_linked) < needed) {
        return Err(format!("{name} cannot {verb}: {count}, but {link}"));
    }
    Ok(format!("{name} can {verb}: {count}, and a majority is {needed}"))
}

/// The names of the members on which a yes depends, by what was not checked there.
#[derive(Default)]
struct Gaps {
    start: BTreeSet<String>,
    data: BTreeSet<String>,
    links: BTreeSet<String>,
}

impl Gaps {
    /// A member that has failed already has nothing to lose by a restart.
    fn add_start(&mut self, row: &MemberReadiness) {
        if row.is_ready() && !row.has_parsed_start_files {
            self.start.insert(name_in(row));
        }
    }

    /// Adds nothing if the other voters have a majority that is checked in full.
    fn add_rest_without(&mut self, members: &[MemberReadiness], id: u64) {
        let voters = || members.iter().filter(|row| is_voter(row));
        let ready: Vec<&MemberReadiness> = voters().filter(|row| row.is_ready() && id_of(row) != id).collect();
        let (reporting, silent): (Vec<&MemberReadiness>, Vec<_>) =
            ready.iter().partition(|row| row.reported_all_checks());
        if largest_group(&reporting, are_proven_linked) >= majority(voters().count()) {
            return;
        }
        self.data.extend(silent.into_iter().map(name_in));
        let has_unproven_link =
            |one: &MemberReadiness| ready.iter().any(|other| are_linked(one, other) && !are_proven_linked(one, other));
        self.links.extend(ready.iter().copied().filter(|one| has_unproven_link(one)).map(name_in));
    }

    fn judge(self, yes: String, doubt: &str, unchecked: Unchecked<'_>) -> Verdict {
        let kinds = [
            ("the files for the next start of", self.start),
            ("damage and free space on", self.data),
            ("large writes between", self.links),
        ];
        let kinds = kinds.into_iter().filter(|(_, names)| !names.is_empty());
        let gaps: Vec<String> =
            kinds.map(|(what, names)| format!("{what} {}", Vec::from_iter(names).join(", "))).collect();
        let gaps = gaps.join("; ");
        match unchecked {
            _ if gaps.is_empty() => Verdict::Safe(yes),
            Unchecked::Allow => Verdict::Safe(format!("{yes}; not checked: {gaps}")),
            Unchecked::Refuse(next_step) => Verdict::Uncertain(format!(
                "{doubt}. Not checked: {gaps}. Members of etcd and of Quorate up to 0.4.0 can't check this, and a slow disk or \
                 link may need another attempt. {next_step}"
            )),
        }
    }
}

/// Why the member would not work again after a restart, if a reason is known. For example, a member may work only over
/// connections that are already open. That is no obstacle if the member has already failed: it has nothing to lose, and
/// a restart may fix it.
fn restart_obstacle(members: &[MemberReadiness], row: &MemberReadiness) -> Option<String> {
    if let Some(obstacle) = row.known_start_obstacle() {
        return Some(obstacle.to_owned());
    }
    let others = || members.iter().filter(|other| is_voter(other) && other.is_ready() && id_of(other) != id_of(row));
    let is_isolated = others().next().is_some() && others().all(|other| row.disconnected.contains(&id_of(other)));
    (row.is_ready() && is_isolated).then(|| "it could not connect with any other voter again".to_owned())
}

type Link = fn(&MemberReadiness, &MemberReadiness) -> bool;

/// The size of the largest group in which every pair of members is linked.
fn largest_group(rows: &[&MemberReadiness], is_linked: Link) -> usize {
    let Some(position) = rows.iter().position(|one| rows.iter().any(|other| !is_linked(one, other))) else {
        return rows.len();
    };
    let mut others = rows.to_vec();
    let doubtful = others.swap_remove(position);
    let without_it = largest_group(&others, is_linked);
    others.retain(|other| is_linked(doubtful, other));
    if others.len() < without_it { without_it } else { without_it.max(1 + largest_group(&others, is_linked)) }
}

fn find(members: &[MemberReadiness], id: u64) -> Result<&MemberReadiness, String> {
    members.iter().find(|row| id_of(row) == id).ok_or_else(|| format!("{id:x} is not a member"))
}

/// The names of the members that are not ready, each with the reason.
fn not_ready<'a>(rows: impl IntoIterator<Item = &'a MemberReadiness>) -> impl Iterator<Item = (String, &'a str)> {
    rows.into_iter().filter_map(|row| match row.readiness() {
        Readiness::Ready => None,
        Readiness::NotReady(reason) => Some((name_in(row), reason)),
    })
}

fn is_voter(row: &MemberReadiness) -> bool {
    row.member.as_ref().is_some_and(|member| !member.is_learner)
}

/// Whether each has received the largest write from the other.
fn are_proven_linked(one: &MemberReadiness, other: &MemberReadiness) -> bool {
    let is_proven = one.proven_links.contains(&id_of(other)) && other.proven_links.contains(&id_of(one));
    id_of(one) == id_of(other) || (is_proven && are_linked(one, other))
}

fn are_linked(one: &MemberReadiness, other: &MemberReadiness) -> bool {
    !one.disconnected.contains(&id_of(other)) && !other.disconnected.contains(&id_of(one))
}

/// Names two of these members that have no connection.
fn broken_link(rows: &[&MemberReadiness]) -> Option<String> {
    rows.iter().find_map(|one| {
        let other = rows.iter().find(|other| !are_linked(one, other))?;
        Some(format!("{} and {} have no connection with each other that works", name_in(one), name_in(other)))
    })
}

fn id_of(row: &MemberReadiness) -> u64 {
    row.member.as_ref().map_or(0, |member| member.id)
}

fn name_in(row: &MemberReadiness) -> String {
    row.member.as_ref().map(name_of).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STRICT: Unchecked<'_> = Unchecked::Refuse("Ask.");

    fn can_stop(members: &[MemberReadiness], id: u64) -> Result<(), String> {
        super::can_stop(members, id, STRICT).require_safe()
    }

    fn can_restart_one_by_one(members: &[MemberReadiness]) -> Result<(), String> {
        super::can_restart_one_by_one(members, STRICT).require_safe()
    }

    /// The voters m1, m2 and so on, and one learner.
    fn rows(voters: u64, down: &[u64], broken: &[(u64, u64)]) -> Vec<MemberReadiness> {
        let row = |id: u64| MemberReadiness {
            member: Some(Member { id, name: format!("m{id}"), is_learner: id > voters, ..Member::default() }),
            error: if down.contains(&id) { "down" } else { "" }.to_owned(),
            disconnected: broken.iter().filter(|(from, _)| *from == id).map(|(_, to)| *to).collect(),
            tells_all: true,
            has_parsed_start_files: true,
            proven_links: (1..=voters + 1).filter(|to| !broken.contains(&(id, *to))).collect(),
            ..MemberReadiness::default()
        };
        (1..=voters + 1).map(row).collect()
    }

    #[test]
    fn a_member_can_go_if_the_ready_others_are_a_majority() {
        let verdicts = |voters, down: &[u64], id| {
            let rows = rows(voters, down, &[]);
            (can_stop(&rows, id).is_ok(), can_remove(&rows, id).is_ok())
        };
        assert_eq!(
            [verdicts(3, &[], 1), verdicts(3, &[2], 2), verdicts(3, &[2], 4), verdicts(5, &[2], 1)],
            [(true, true); 4]
        );
        assert_eq!([verdicts(3, &[2], 1), verdicts(1, &[], 1), verdicts(3, &[], 9)], [(false, false); 3]);
        assert_eq!([verdicts(2, &[], 1), verdicts(4, &[2], 1)], [(false, true); 2]);
    }

    #[test]
    fn voters_without_a_link_are_no_majority() {
        let (three, five) = (rows(3, &[], &[(2, 3)]), rows(5, &[5], &[(2, 3)]));
        let refusal =
            "m1 cannot stop: 2 other voters are ready, but m2 and m3 have no connection with each other that works";
        assert_eq!(can_stop(&three, 1), Err(refusal.to_owned()));
        assert_eq!([1, 2, 3].map(|id| can_remove(&three, id).is_ok()), [false, true, true]);
        assert_eq!([1, 2].map(|id| can_stop(&five, id).is_ok()), [false, true], "m4 may have the shortest log");
        let can_stay = |kept: [u64; 2]| can_stay(&five, |member| kept.contains(&member.id)).is_ok();
        assert_eq!([[1, 2], [2, 3], [1, 5]].map(can_stay), [true, false, false]);
        assert_eq!(can_restart_one_by_one(&three), Err(refusal.to_owned()));
        assert_eq!(
            [1, 2, 5].map(|voters| can_restart_one_by_one(&rows(voters, &[], &[(2, 3)]))),
            [Ok(()), Ok(()), Ok(())]
        );
    }

    /// Tries each set of broken links, and then each set of failures.
    #[test]
    fn the_tolerated_failures_are_the_most_that_always_leave_a_linked_majority() {
        for voters in 1..=5_u64 {
            let pairs: Vec<_> = (1..=voters).flat_map(|one| (1..one).map(move |other| (one, other))).collect();
            let has = |set: u32, id: u64| set >> (id - 1) & 1 == 1;
            let sets = || 0..1_u32 << voters;
            for choice in 0..1_u32 << pairs.len() {
                let chosen = pairs.iter().zip(1..).filter(|(_, number)| has(choice, *number));
                let broken: Vec<(u64, u64)> = chosen.map(|(pair, _)| *pair).collect();
                let is_quorum = |set: &u32| {
                    2 * u64::from(set.count_ones()) > voters
                        && !broken.iter().any(|(a, b)| has(*set, *a) && has(*set, *b))
                };
                let commits_without = |failed: u32| sets().filter(is_quorum).any(|quorum| quorum & failed == 0);
                let fewest_fatal =
                    sets().filter(|failed| !commits_without(*failed)).map(u32::count_ones).min().unwrap();
                let rows = rows(voters, &[], &broken);
                assert_eq!(failures_tolerated(&rows), (fewest_fatal as usize).checked_sub(1), "{voters}: {broken:?}");
                for id in 1..=voters {
                    assert_eq!(can_lose(&rows, id).is_ok(), commits_without(1 << (id - 1)), "m{id}: {broken:?}");
                }
            }
        }
    }

    #[test]
    fn a_member_that_would_not_come_back_cannot_stop() {
        let mut blocked = rows(3, &[], &[]);
        "it lacks a file".clone_into(&mut blocked[0].start_obstacle);
        let refusal = "m1 cannot stop: the cluster could do without it, but it lacks a file";
        assert_eq!(can_stop(&blocked, 1), Err(refusal.to_owned()));
        assert!(can_stop(&blocked, 2).is_ok() && can_lose(&blocked, 1).is_ok());
        assert_eq!(can_restart_one_by_one(&blocked), Err("m1 cannot stop: it lacks a file".to_owned()));
        let isolated = |down: &[u64]| can_stop(&rows(3, down, &[(1, 2), (1, 3)]), 1).is_ok();
        assert_eq!([isolated(&[]), isolated(&[1])], [false, true]);
        assert!(
            can_stop(&rows(3, &[], &[(2, 1), (3, 1)]), 1).is_ok(),
            "a restart may correct the address at which it listens"
        );
    }

    #[test]
    fn what_was_not_checked_is_refused_unless_that_is_allowed() {
        let mut rows = rows(3, &[], &[]);
        rows[1] = MemberReadiness::new(rows[1].member.clone().unwrap(), Readiness::Ready);
        let gaps = "damage and free space on m2; large writes between m2, m3";
        let Verdict::Uncertain(refusal) = super::can_stop(&rows, 1, STRICT) else { panic!("something is unchecked") };
        assert!(
            refusal.starts_with(&format!("it is not certain that m1 can stop. Not checked: {gaps}. ")),
            "{refusal}"
        );
        assert!(refusal.ends_with(" Ask."), "{refusal}");
        let verdict = format!("m1 can stop: 2 other voters are ready, and a majority is 2; not checked: {gaps}");
        assert_eq!(super::can_stop(&rows, 1, Unchecked::Allow), Verdict::Safe(verdict));
        assert!(can_stop(&rows, 2).unwrap_err().contains("Not checked: the files for the next start of m2. "));
        assert!(
            can_restart_one_by_one(&rows).is_err() && super::can_restart_one_by_one(&rows, Unchecked::Allow).is_safe()
        );
        rows[2].set_readiness(Readiness::NotReady("down"));
        std::assert_matches!(super::can_stop(&rows, 1, Unchecked::Allow), Verdict::Unsafe(_));
    }

    #[test]
    fn a_link_needs_a_proof_in_both_directions_unless_a_majority_can_do_without_it() {
        let verdict = |voters| {
            let mut rows = rows(voters, &[], &[]);
            rows[1].proven_links.retain(|to| *to != 3);
            super::can_stop(&rows, 1, STRICT)
        };
        assert!(verdict(3).require_safe().unwrap_err().contains("Not checked: large writes between m2, m3. "));
        assert_eq!(verdict(5), Verdict::Safe("m1 can stop: 4 other voters are ready, and a majority is 3".to_owned()));
    }

    #[test]
    fn only_a_failed_voter_beyond_the_size_is_awaited() {
        let awaits = |voters, down: &[u64], size| awaits_removal(&rows(voters, down, &[]), size);
        assert_eq!([awaits(4, &[1], 3), awaits(6, &[1], 5)], [true; 2]);
        assert_eq!([awaits(4, &[], 3), awaits(3, &[1], 3), awaits(2, &[], 3), awaits(2, &[], 1)], [false; 4]);
    }
}
