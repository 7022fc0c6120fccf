//! Whether a cluster can do without a member now. Either result is a sentence with the reason.

use proto::etcdserverpb::Member;
use proto::quoratepb::MemberReadiness;

use crate::{majority, name_of};

pub fn can_stop(members: &[MemberReadiness], id: u64) -> Result<String, String> {
    check(members, id, "stop", 0)
}

pub fn can_remove(members: &[MemberReadiness], id: u64) -> Result<String, String> {
    check(members, id, "be removed", 1)
}

/// Whether the voters that are to stay are all ready and connected with each other. Otherwise the autopilot would take one
/// of them for the surplus, while the others are being removed.
pub fn can_stay(members: &[MemberReadiness], stays: impl Fn(&Member) -> bool) -> Result<(), String> {
    let is_staying =
        |row: &&MemberReadiness| row.member.as_ref().is_some_and(|member| !member.is_learner && stays(member));
    let voters: Vec<&MemberReadiness> = members.iter().filter(is_staying).collect();
    match voters.iter().find(|row| !row.error.is_empty()) {
        Some(row) => Err(format!("{} is to stay, but is not ready: {}", name_in(row), row.error)),
        None => broken_link(&voters).map_or(Ok(()), Err),
    }
}

fn check(members: &[MemberReadiness], id: u64, verb: &str, removed: usize) -> Result<String, String> {
    let row = members.iter().find(|row| id_of(row) == id).ok_or_else(|| format!("{id:x} is not a member"))?;
    let name = name_in(row);
    if !is_voter(row) {
        return Ok(format!("{name} can {verb}: it is a learner"));
    }
    let others = members.iter().filter(|row| is_voter(row) && id_of(row) != id);
    let (ready, unready): (Vec<_>, Vec<_>) = others.partition(|row| row.error.is_empty());
    let needed = majority(ready.len() + unready.len() + 1 - removed);
    let count = format!("{} other {} ready", ready.len(), if ready.len() == 1 { "voter is" } else { "voters are" });
    if ready.len() < needed {
        let causes: String = unready.iter().map(|row| format!("; {}: {}", name_in(row), row.error)).collect();
        return Err(format!("{name} cannot {verb}: {count}, but a majority is {needed}{causes}"));
    }
    let one_can_lead = |is_linked: fn(&MemberReadiness, &MemberReadiness) -> bool| {
        ready.iter().any(|leader| ready.iter().filter(|other| is_linked(leader, other)).count() >= needed)
    };
    if let Some(link) = broken_link(&ready).filter(|_| !one_can_lead(are_linked)) {
        return Err(format!("{name} cannot {verb}: {count}, but {link}"));
    }
    let unchecked =
        if one_can_lead(are_known_linked) { "" } else { "; their connections with each other were not checked" };
    Ok(format!("{name} can {verb}: {count}, and a majority is {needed}{unchecked}"))
}

fn is_voter(row: &MemberReadiness) -> bool {
    row.member.as_ref().is_some_and(|member| !member.is_learner)
}

fn are_known_linked(one: &MemberReadiness, other: &MemberReadiness) -> bool {
    let is_known = one.tells_links || other.tells_links || id_of(one) == id_of(other);
    is_known && are_linked(one, other)
}

fn are_linked(one: &MemberReadiness, other: &MemberReadiness) -> bool {
    !one.disconnected.contains(&id_of(other)) && !other.disconnected.contains(&id_of(one))
}

/// Names two of these members that have no connection.
fn broken_link(rows: &[&MemberReadiness]) -> Option<String> {
    rows.iter().find_map(|one| {
        let other = rows.iter().find(|other| !are_linked(one, other))?;
        Some(format!("{} and {} have no connection with each other", name_in(one), name_in(other)))
    })
}

fn id_of(row: &MemberReadiness) -> u64 {
    row.member.as_ref().map_or(0, |member| member.id)
}

fn name_in(row: &MemberReadiness) -> String {
    row.member.as_ref().map(name_of).unwrap_or_default()
}
