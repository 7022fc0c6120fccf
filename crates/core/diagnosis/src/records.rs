//! The archive and the audit log.

use proto::quoratepb::{ArchiveStatusResponse, Finding, MemberFacts};
use proto::states::ArchiveProblem;

use crate::cluster::Cluster;
use crate::finding::{Parts, critical, shown, span, warning};

const ARCHIVE_REMEDY: &str =
    "Fix the store, the network to it, or the member's credentials or key. The archive then catches up by itself.";
const LEFT_BEHIND_REMEDY: &str = "Get that member back in touch with a leader. The archive then catches up by itself.";

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    archive(cluster, findings);
    for facts in cluster.reporting().filter(|facts| !facts.audit_error.is_empty()) {
        let finding = critical("audit-failing", format!("{} cannot write its audit log", cluster.name(facts.id)))
            .because(shown(facts.audit_error.as_bytes()))
            .so("Lines wait in memory, and are lost once that is full. With StopWrites, the member refuses changes.")
            .remedy("Make the destination writable again. The waiting lines then follow by themselves.");
        findings.push(finding.of(facts.id));
    }
}

fn archive(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let up = || cluster.reporting().filter(|facts| cluster.is_up(facts.id));
    let statuses = || cluster.reporting().filter_map(|facts| Some((facts.id, facts.archive.as_ref()?)));
    // A member that is cut off counts only if no other one has an archive.
    let Some((id, best)) = statuses().max_by_key(|(id, status)| (cluster.is_up(*id), status.rank())) else {
        return;
    };
    let unsafe_changes = format!("Changes after revision {} may be lost with the cluster.", best.revision);
    match best.problem() {
        Some(ArchiveProblem::Failing(_)) => return findings.push(failure(cluster, id, best, &unsafe_changes)),
        Some(ArchiveProblem::Behind) => {
            let finding = critical("archive-failing", "The archive fails")
                .because(format!("It is {} behind.", span(best.lag_ms)))
                .so(&unsafe_changes);
            return findings.push(finding.remedy(ARCHIVE_REMEDY));
        }
        Some(ArchiveProblem::Incomplete) => {
            let finding = warning("archive-incomplete", "The archive cannot restore the newest state yet")
                .because("Its store was not seen to have a full snapshot and all changes after it.")
                .so(&unsafe_changes);
            findings.push(finding.remedy("Wait for the snapshot:").run("etcdctl archive status --wait 1h"));
        }
        None => {}
    }
    if let Some(facts) = up().find(|facts| facts.archive_lost_objects) {
        let finding = warning("archive-lost", "The store has lost objects of the archive")
            .because(format!("{} has missed some in the last minute; its log names them.", cluster.name(facts.id)))
            .so("A new snapshot repairs the archive, but earlier states may be gone.")
            .remedy("Find what removes them: a lifecycle rule, a job that cleans up, or a share that comes and goes.");
        findings.push(finding);
    }
    // A member that is left behind has a finding of its own.
    let fails = |other: &ArchiveStatusResponse| !other.error.is_empty() && !other.is_left_behind();
    for (id, other) in statuses().filter(|(id, other)| cluster.is_up(*id) && fails(other)) {
        let finding = warning("archive-failing", format!("{} cannot use the archive", cluster.name(id)))
            .because(shown(other.error.as_bytes()))
            .so("It could not take over from the member that writes.");
        findings.push(finding.remedy(ARCHIVE_REMEDY).of(id));
    }
}

/// The finding for the error in the status of the member `id`.
fn failure(cluster: &Cluster<'_>, id: u64, status: &ArchiveStatusResponse, unsafe_changes: &str) -> Finding {
    let name = cluster.name(id);
    match status.error.as_str() {
        _ if status.lacks_v2_keys() => critical("archive-failing", "The archive lacks the keys of the v2 API")
            .because(format!("{name} has keys of the v2 API, and an archive holds only those of the v3 API."))
            .so("A cluster that is restored from the archive would not have them.")
            .remedy("Move them to the v3 API, or delete them. Until then, back them up separately (docs/v2.md)."),
        _ if status.is_not_shared() => {
            let is_writer = |facts: &&MemberFacts| facts.archive.as_ref().is_some_and(|archive| archive.writing);
            let writers = cluster.names(cluster.reporting().filter(is_writer).map(|facts| facts.id));
            critical("archive-failing", "The members don't share the archive")
                .because(format!("Its URL leads to different places. Separate archives are written by {writers}."))
                .so("An archive on a member's disk is lost with that machine, and a restore may read an old one.")
                .remedy("Mount the same network share at that path on all machines, or use object storage.")
        }
        error => critical("archive-failing", "The archive fails")
            .because(format!("On {name}: {}", shown(error.as_bytes())))
            .so(unsafe_changes)
            .remedy(if status.is_left_behind() { LEFT_BEHIND_REMEDY } else { ARCHIVE_REMEDY }),
    }
}
