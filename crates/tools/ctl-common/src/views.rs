//! Chooses among the views that several members have of the cluster's readiness.
//!
//! A single view is not enough. A member counts the members that it can't reach as failed, although it may be the
//! broken one itself. And a view that is made for a member of etcd, or by one of release 0.4.0, lacks some of the checks.

use proto::quoratepb::{MemberReadiness, ReadinessResponse};

/// Whether no other member can know more.
pub fn is_complete(view: &ReadinessResponse) -> bool {
    own_row(view).is_some_and(|own| own.has_parsed_start_files)
        && view.members.iter().all(|row| row.is_ready() || row.reported_all_checks())
}

/// Combines the views. An informed view calls a member ready only on evidence, so the view with the most ready members
/// is the best. But each member knows best whether it would start again, so that part comes from its own view.
pub fn combine(first: ReadinessResponse, others: impl Iterator<Item = ReadinessResponse>) -> Vec<MemberReadiness> {
    let others: Vec<ReadinessResponse> = others.filter(is_informed).collect();
    let worth = |view: &&ReadinessResponse| {
        let count = |is_counted: fn(&&MemberReadiness) -> bool| view.members.iter().filter(is_counted).count();
        let checks = (count(|row| row.reported_all_checks()), count(|row| row.has_parsed_start_files));
        (is_informed(view), count(|row| row.is_ready()), checks)
    };
    let views = || others.iter().chain([&first]);
    let mut rows = views().max_by_key(worth).unwrap_or(&first).members.clone();
    for own in views().filter_map(own_row) {
        let same = rows.iter_mut().filter(|row| id_of(row) == id_of(own) && !row.reported_all_checks());
        same.for_each(|row| row.start_obstacle.clone_from(&own.start_obstacle));
    }
    rows
}

/// Whether the view comes from a member of Quorate, which has probed the disks.
pub fn is_informed(view: &ReadinessResponse) -> bool {
    own_row(view).is_some()
}

/// The row in which a member of Quorate describes itself.
fn own_row(view: &ReadinessResponse) -> Option<&MemberReadiness> {
    let id = view.header?.member_id;
    view.members.iter().find(|row| id_of(row) == Some(id) && row.reported_all_checks())
}

fn id_of(row: &MemberReadiness) -> Option<u64> {
    row.member.as_ref().map(|member| member.id)
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::{Member, ResponseHeader};

    use super::*;

    /// The view of one of the members 1 to 3, who has heard nothing from the silent ones.
    fn view(member_id: u64, silent: &[u64]) -> ReadinessResponse {
        let row = |id| MemberReadiness {
            member: Some(Member { id, ..Member::default() }),
            error: if silent.contains(&id) { "silent" } else { "" }.to_owned(),
            tells_all: !silent.contains(&id),
            has_parsed_start_files: !silent.contains(&id),
            ..MemberReadiness::default()
        };
        let header = Some(ResponseHeader { member_id, ..ResponseHeader::default() });
        ReadinessResponse { header, members: (1..=3).map(row).collect() }
    }

    #[test]
    fn the_best_view_keeps_what_an_isolated_member_says_of_its_start() {
        let mut isolated = view(1, &[2, 3]);
        "it lacks a file".clone_into(&mut isolated.members[0].start_obstacle);
        assert!(!is_complete(&isolated));
        let rows = combine(isolated, [view(2, &[1])].into_iter());
        let seen = Vec::from_iter(rows.iter().map(|row| (&row.error[..], &row.start_obstacle[..])));
        assert_eq!(seen, [("silent", "it lacks a file"), ("", ""), ("", "")]);
    }

    #[test]
    fn an_informed_view_beats_a_more_hopeful_one() {
        let mut hopeful = view(1, &[]);
        hopeful.members.iter_mut().for_each(|row| row.tells_all = false);
        assert_eq!([&hopeful, &view(1, &[])].map(is_complete), [false, true]);
        assert_eq!(combine(hopeful, [view(2, &[3])].into_iter()), view(2, &[3]).members);
    }

    #[test]
    fn a_view_with_the_proofs_beats_one_of_a_release_that_drops_them() {
        let mut earlier = view(1, &[]);
        earlier.members.iter_mut().for_each(|row| row.has_parsed_start_files = false);
        assert!(!is_complete(&earlier));
        assert_eq!(combine(earlier, [view(2, &[])].into_iter()), view(2, &[]).members);
    }
}
