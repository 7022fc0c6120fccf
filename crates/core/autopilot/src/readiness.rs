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
    let all = || members.iter().filter_map(|row| Some((row.member.as_ref()?, row.error.as_str())));
    let (member, _) = all().find(|(member, _)| member.id == id).ok_or_else(|| format!("{id:x} is not a member"))?;
    let name = name_of(member);
    if member.is_learner {
        return Ok(format!("{name} can {verb}: it is a learner"));
    }
    let others = || all().filter(|(other, _)| !other.is_learner && other.id != id);
    let ready = others().filter(|(_, error)| error.is_empty()).count();
    let needed = majority(others().count() + 1 - removed);
    let count = format!("{ready} other {} ready", if ready == 1 { "voter is" } else { "voters are" });
    if ready >= needed {
        let voters: Vec<&MemberReadiness> = ready_voters(members).filter(|row| id_of(row) != id).collect();
        let can_lead = |row: &&MemberReadiness| voters.iter().filter(|other| are_linked(row, other)).count() >= needed;
        if let Some(link) = broken_link(&voters).filter(|_| !voters.iter().any(can_lead)) {
            return Err(format!("{name} cannot {verb}: {count}, but {link}"));
        }
        return Ok(format!("{name} can {verb}: {count}, and a majority is {needed}"));
    }
    let cause = |(other, error): (&Member, &str)| format!("; {}: {error}", name_of(other));
    let causes: String = others().filter(|(_, error)| !error.is_empty()).map(cause).collect();
    Err(format!("{name} cannot {verb}: {count}, but a majority is {needed}{causes}"))
}

fn ready_voters(members: &[MemberReadiness]) -> impl Iterator<Item = &MemberReadiness> {
    members.iter().filter(|row| row.error.is_empty() && row.member.as_ref().is_some_and(|member| !member.is_learner))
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
