//! Data that is damaged, deleted or different, and what has been checked.

use std::collections::BTreeSet;

use integrity::repair::can_donate;
use proto::quoratepb::{Finding, IntegrityFacts};

use crate::cluster::Cluster;
use crate::finding::{Parts, count, critical, shown, span, warning};

const COMPARE_SNAPSHOTS: &str = "If it stays unknown which member is right, save a snapshot of each, compare their keys, and \
                                 restore the cluster from the right one (docs/restore.md).";

fn all<'a>(cluster: &Cluster<'a>) -> impl Iterator<Item = &'a IntegrityFacts> {
    cluster.reporting().filter_map(|facts| facts.integrity.as_ref())
}

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    for facts in all(cluster) {
        let finding = if !facts.lost_directory.is_empty() {
            Some(lost(cluster, facts))
        } else if !facts.damage.is_empty() {
            Some(damaged(cluster, facts))
        } else {
            None
        };
        let of_log = (!facts.log_damage.is_empty()).then(|| damaged_log(cluster, facts));
        let of_history = (!facts.diverged.is_empty()).then(|| diverged(cluster, facts));
        findings.extend(finding.into_iter().chain(of_log).chain(of_history).map(|finding| finding.of(facts.id)));
    }
    let outvoted: BTreeSet<u64> = all(cluster).flat_map(|facts| &facts.outvoted_ids).copied().collect();
    let is_undamaged = |id: &u64| cluster.integrity_of(*id).is_none_or(integrity::is_undamaged);
    findings.extend(outvoted.into_iter().filter(is_undamaged).map(|id| differing(cluster, id).of(id)));
    findings.extend(all(cluster).find(|facts| facts.disputed).map(|facts| disputed(cluster, facts)));
    if findings.iter().all(|finding| finding.kind != "data-differs") {
        findings.extend(lower_revision(cluster).or_else(|| different_hashes(cluster)));
    }
}

/// Finds a member whose revision is too low. A member that has applied a new write must also have every revision that
/// the others had before. This check needs no digest, so it also works for members that run etcd.
fn lower_revision(cluster: &Cluster<'_>) -> Option<Finding> {
    let told = cluster.reporting().filter_map(|facts| Some((facts.store.as_ref()?.revision, facts.id)));
    let (highest, witness) = told.max()?;
    let lowest =
        cluster.endpoint_checks.iter().filter(|check| check.revision > 0).min_by_key(|check| check.revision)?;
    (lowest.revision < highest).then(|| {
        let name = cluster.name(lowest.member_id);
        critical("data-differs", "Members have different revisions")
            .because(format!(
                "{name} is at revision {} after a new write, but {} was at {highest} before that.",
                lowest.revision,
                cluster.name(witness)
            ))
            .so("Clients get different answers from different members.")
            .remedy(COMPARE_SNAPSHOTS)
    })
}

/// A hash covers the history since the last compaction, so only those with the same history can be compared.
fn different_hashes(cluster: &Cluster<'_>) -> Option<Finding> {
    let hashes = || cluster.endpoint_checks.iter().filter_map(|check| Some((check.member_id, check.hash.as_ref()?)));
    let mut pairs = hashes().flat_map(|one| hashes().map(move |other| (one, other)));
    let ((one, _), (other, _)) = pairs
        .find(|((_, one), (_, other))| one.compact_revision == other.compact_revision && one.hash != other.hash)?;
    let finding = critical("data-differs", "Members have different keys at the same revision")
        .because(format!("The hashes of {} and {} differ.", cluster.name(one), cluster.name(other)))
        .so("Clients get different answers from different members.");
    Some(
        finding
            .remedy(format!("{COMPARE_SNAPSHOTS} The hashes of all members:"))
            .run("etcdctl endpoint hashkv --cluster"),
    )
}

/// A sentence about hashes that could not be compared.
pub(crate) fn unchecked(cluster: &Cluster<'_>) -> Option<String> {
    let hashes = || cluster.endpoint_checks.iter().filter_map(|check| check.hash);
    let compactions: BTreeSet<i64> = hashes().map(|hash| hash.compact_revision).collect();
    // At the revision of a compaction, a member that has not restarted since then returns the hash from before the
    // compaction.
    let reason = if hashes().any(|hash| hash.compact_revision == hash.hash_revision) {
        "that needs a write after the last compaction"
    } else {
        "they have compacted at different revisions; unless a compaction has just run, their data differs"
    };
    (compactions.len() > 1).then(|| format!("whether the members have the same keys ({reason})"))
}

/// Whether a majority that includes this member has just found its data equal.
pub(crate) fn agrees_with_majority(cluster: &Cluster<'_>, id: u64) -> bool {
    let Some(facts) = cluster.integrity_of(id).filter(|facts| integrity::is_fit(facts)) else { return false };
    let voters = cluster.members.iter().filter(|member| !member.is_learner);
    voters.filter(|voter| voter.id == id || facts.equal_ids.contains(&voter.id)).count() >= cluster.majority()
}

/// Whether this member, or any member if `id` is 0, has just found its data equal to that of all others.
pub(crate) fn is_confirmed_equal(cluster: &Cluster<'_>, id: u64) -> bool {
    let equals_all = |facts: &IntegrityFacts| facts.equal_ids.len() + 1 == cluster.members.len();
    all(cluster).all(integrity::is_fit) && all(cluster).any(|facts| (id == 0 || id == facts.id) && equals_all(facts))
}

fn has_donor(cluster: &Cluster<'_>, id: u64) -> bool {
    all(cluster).any(|facts| facts.id != id && can_donate(facts))
}

fn lost(cluster: &Cluster<'_>, facts: &IntegrityFacts) -> Finding {
    let name = cluster.name(facts.id);
    let finding = critical("directory-lost", format!("The data of {name} was deleted or moved while it runs"))
        .because(format!("{} is gone.", shown(facts.lost_directory.as_bytes())))
        .so("It no longer votes or takes writes. What it has open is lost when it stops.");
    if cluster.can_do_without(facts.id) && !integrity::is_outvoted(facts) && !facts.disputed {
        return finding.remedy(format!(
            "If it was only moved, put it back. The others are a sound majority, so otherwise stop it, and move away what is left of its data directory. Then {}.",
            how_to_replace(cluster, facts.id)
        ));
    }
    let login = if cluster.facts_of(facts.id).is_some_and(|facts| facts.has_users) {
        " Nobody can log in there, so that needs root's client certificate. Without one, copy the deleted files that \
         `ls -l /proc/PID/fd` lists for its process."
    } else {
        ""
    };
    finding.remedy(format!(
        "If it was only moved, put it back. Don't stop it: it may have the last copy. Run `etcdctl snapshot save --consistency=s` with {name} as the only endpoint.{login} \
         Then see docs/recovery.md."
    ))
}

fn damaged(cluster: &Cluster<'_>, facts: &IntegrityFacts) -> Finding {
    let name = cluster.name(facts.id);
    let consequence = if facts.stalled {
        "It applies no more writes, because the next one needs the damaged data. It still votes."
    } else if facts.damage_corrected {
        "It corrects that byte whenever it reads it, but its disk or its memory may be failing."
    } else {
        "Its requests and snapshots fail if they need the damaged data."
    };
    let finding = critical("database-damaged", format!("The database of {name} is damaged"))
        .because(format!("It says: {}.", shown(facts.damage.as_bytes())))
        .so(consequence);
    // A member that has just found the damage has not looked for a donor yet.
    if facts.repairing || facts.wants_repair || (facts.repair_obstacle.is_empty() && has_donor(cluster, facts.id)) {
        return finding.remedy("It is about to repair itself from another member. Check its disk afterwards.");
    }
    let obstacle =
        Some(facts.repair_obstacle.as_str()).filter(|it| !it.is_empty()).unwrap_or("no sound member is known");
    let obstacle = format!("It does not repair itself: {}.", shown(obstacle.as_bytes()));
    // A donor that lags needs a sound leader to catch up.
    let has_sound_leader = cluster.leader.is_some_and(|id| cluster.integrity_of(id).is_none_or(integrity::is_fit));
    let is_current = |donor: &IntegrityFacts| integrity::applied_index(donor) >= integrity::applied_index(facts);
    if all(cluster).any(|donor| can_donate(donor) && (has_sound_leader || is_current(donor))) {
        return finding.remedy(format!("{obstacle} To repair it now:")).run(repair_command(facts.id));
    }
    if cluster.can_do_without(facts.id) {
        return finding.remedy(format!(
            "{obstacle} Stop it, move its data directory away, and {}.",
            how_to_replace(cluster, facts.id)
        ));
    }
    let advice = if facts.damage_corrected {
        "Stop it, and run `etcdutl defrag` on its data directory, which writes the corrected data to a new file."
    } else {
        "Start any member that is down, and delete nothing. If no member is sound and can catch up, first try `etcdctl \
         snapshot save --consistency=s` at each: a deleted file is lost when its member stops. If that fails, run `etcdctl compact \
         --physical` at the current revision, which drops a damaged old value; a current one must be written or deleted first. \
         If a snapshot then works, restart the member. \
         Otherwise stop all, and run `etcdutl recover` with their directories and the archive. It lists what is lost, and \
         saves the rest with --skip-unreadable (docs/recovery.md)."
    };
    finding.remedy(format!("{obstacle} {advice}"))
}

fn repair_command(id: u64) -> String {
    format!("etcdctl member repair {id:x}")
}

fn damaged_log(cluster: &Cluster<'_>, facts: &IntegrityFacts) -> Finding {
    let name = cluster.name(facts.id);
    let finding = warning("log-damaged", format!("The log of {name} is damaged"))
        .because(format!("It says: {}.", shown(facts.log_damage.as_bytes())));
    if facts.log_damage_needed {
        return Finding { critical: true, ..finding }.so("It could not start again now.").remedy(
            "Don't stop it. It makes that part of the log obsolete within seconds, if the cluster has a leader and its own \
             database is sound.",
        );
    }
    finding
        .so("No start needs that segment, but the disk may be failing.")
        .remedy("Check the disk. This finding ends when the member purges the segment.")
}

fn diverged(cluster: &Cluster<'_>, facts: &IntegrityFacts) -> Finding {
    critical("writes-lost", format!("The cluster lacks writes that {} had committed", cluster.name(facts.id)))
        .because(format!(
            "A snapshot from the leader contradicted its database, which it has kept in {}.",
            shown(facts.diverged.join(", ").as_bytes())
        ))
        .so("Acknowledged writes may be gone, as when a majority has started from older copies of its data.")
        .remedy(
            "Restore the file `db` there with `etcdutl snapshot restore --skip-hash-check --bump-revision 0`, and compare its \
             keys with those of the cluster. This finding ends when you move that directory away.",
        )
}

fn differing(cluster: &Cluster<'_>, id: u64) -> Finding {
    let name = cluster.name(id);
    let witness = cluster.integrity_of(id).filter(|facts| !facts.difference.is_empty());
    let witness = witness.or_else(|| all(cluster).find(|facts| facts.differing_ids.contains(&id)));
    let finding = critical("data-differs", format!("The data of {name} differs from that of the majority"))
        .because(witness.map_or("Its hash of a compaction differs.".to_owned(), |facts| evidence(cluster, facts)))
        .so(if cluster.integrity_of(id).is_some_and(|facts| facts.overruled) {
            "It refuses writes and linearizable reads. Its serializable reads and snapshots have its own data."
        } else {
            "Its clients may get other answers than those of the other members."
        });
    if cluster.integrity_of(id).is_some_and(|facts| facts.repairing) {
        return finding.remedy("It is being repaired.");
    }
    let caution = "It may still have the data that you want, for example after a restore, so compare the keys first.";
    if cluster.integrity_of(id).is_some() && has_donor(cluster, id) {
        let remedy = format!("{caution} To give it the data of the majority, and keep its own in its data directory:");
        return finding.remedy(remedy).run(repair_command(id));
    }
    if !cluster.can_do_without(id) {
        return finding.remedy(format!("{caution} Keep it until the others are a majority that works."));
    }
    finding.remedy(format!(
        "{caution} Then save a snapshot of it, stop it, move its data directory away, and {}.",
        how_to_replace(cluster, id)
    ))
}

/// How to replace a member that has no data. Both `--join` and `member replace` create a voter.
pub(crate) fn how_to_replace(cluster: &Cluster<'_>, id: u64) -> &'static str {
    match cluster.is_voter(id) {
        true => "start it with --join, or replace it with `etcdctl member replace`",
        false => "replace it with `etcdctl member remove` and `etcdctl member add --learner`",
    }
}

fn disputed(cluster: &Cluster<'_>, facts: &IntegrityFacts) -> Finding {
    critical("data-differs", "Members have different data, and it is unknown which is right")
        .because(evidence(cluster, facts))
        .so("Clients may get different answers from different members.")
        .remedy(format!("Start any member that is down, so that a majority can decide. {COMPARE_SNAPSHOTS}"))
}

fn evidence(cluster: &Cluster<'_>, facts: &IntegrityFacts) -> String {
    let others = cluster.names(facts.differing_ids.iter().copied());
    format!("{} differs from {others} in {}.", cluster.name(facts.id), shown(facts.difference.as_bytes()))
}

/// One sentence for each member that checks its data.
pub(crate) fn checks(cluster: &Cluster<'_>) -> Vec<String> {
    let mut lines: Vec<String> = all(cluster).map(|facts| checks_of(cluster, facts)).collect();
    lines.sort();
    lines
}

fn checks_of(cluster: &Cluster<'_>, facts: &IntegrityFacts) -> String {
    let compared = [&facts.equal_ids, &facts.equal_keys_ids, &facts.differing_ids];
    let ids = cluster.members.iter().map(|member| member.id);
    let uncompared: Vec<u64> =
        ids.filter(|id| *id != facts.id && !compared.iter().any(|ids| ids.contains(id))).collect();
    let groups = [
        ("equal to", &facts.equal_ids),
        ("at a compaction, equal in its keys to", &facts.equal_keys_ids),
        ("different from", &facts.differing_ids),
        ("not compared with", &uncompared),
    ];
    let mut parts = vec![if facts.verified { "verified" } else { "unverified" }.to_owned()];
    let named = |(words, ids): (&str, &Vec<u64>)| format!("{words} {}", cluster.names(ids.iter().copied()));
    parts.extend(groups.into_iter().filter(|(_, ids)| !ids.is_empty()).map(named));
    let is_sound = integrity::is_undamaged(facts) && facts.log_damage.is_empty();
    let result = if is_sound { "no damage" } else { "damaged" };
    parts.extend(
        (facts.scrubbed_ms_ago >= 0).then(|| format!("scrubbed {} ago, {result}", span(facts.scrubbed_ms_ago))),
    );
    parts.extend((facts.scrub_percent < 100).then(|| format!("scrub at {}%", facts.scrub_percent)));
    let repairs = facts.repairs_in_last_day;
    parts.extend((repairs > 0).then(|| format!("{} in the last day", count(repairs, "repair"))));
    let kept = shown(facts.kept.join(", ").as_bytes());
    parts.extend((!facts.kept.is_empty()).then(|| format!("keeps old data until you delete it: {kept}")));
    format!("{}: {}", cluster.name(facts.id), parts.join("; "))
}
