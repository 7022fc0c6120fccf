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
        return Ok(format!("{name} can {verb}: {count}, and a majority is {needed}"));
    }
    let cause = |(other, error): (&Member, &str)| format!("; {}: {error}", name_of(other));
    let causes: String = others().filter(|(_, error)| !error.is_empty()).map(cause).collect();
    Err(format!("{name} cannot {verb}: {count}, but a majority is {needed}{causes}"))
}
