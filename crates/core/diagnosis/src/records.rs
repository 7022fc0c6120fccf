//! The archive and the audit log.

use proto::quoratepb::{ArchiveStatusResponse, Finding};

use crate::cluster::Cluster;
use crate::finding::{Parts, critical, shown, span, warning};

const ARCHIVE_LAG_MS_MAX: i64 = 60_000;
const ARCHIVE_REMEDY: &str =
    "Fix the store, the network to it, or the member's credentials or key. The archive then catches up by itself.";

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
    let all: Vec<(u64, &ArchiveStatusResponse)> =
        up().filter_map(|facts| Some((facts.id, facts.archive.as_ref()?))).collect();
    // Only the writer knows the current state. If there is no writer, a status with an error is the most informative.
    let Some(&(id, best)) = all.iter().max_by_key(|(_, it)| (it.writing, !it.error.is_empty(), it.revision)) else {
        return;
    };
    let unsafe_changes = format!("Changes after revision {} may be lost with the cluster.", best.revision);
    let failing = |evidence: String| {
        critical("archive-failing", "The archive fails").because(evidence).so(&unsafe_changes).remedy(ARCHIVE_REMEDY)
    };
    if !best.error.is_empty() {
        return findings.push(failing(format!("On {}: {}", cluster.name(id), shown(best.error.as_bytes()))));
    }
    if best.lag_ms > ARCHIVE_LAG_MS_MAX {
        return findings.push(failing(format!("It is {} behind.", span(best.lag_ms))));
    }
    if best.incomplete {
        let finding = warning("archive-incomplete", "The archive cannot restore the newest state yet")
            .because("Its store was not seen to have a full snapshot and all changes after it.")
            .so(&unsafe_changes);
        findings.push(finding.remedy("Wait for the snapshot:").run("etcdctl archive status --wait 1h"));
    }
    if let Some(facts) = up().find(|facts| facts.archive_lost_objects) {
        let finding = warning("archive-lost", "The store has lost objects of the archive")
            .because(format!("{} has missed some in the last minute; its log names them.", cluster.name(facts.id)))
            .so("A new snapshot repairs the archive, but earlier states may be gone.")
            .remedy("Find what removes them: a lifecycle rule, a job that cleans up, or a share that comes and goes.");
        findings.push(finding);
    }
    for (id, other) in all.iter().filter(|(_, other)| !other.error.is_empty()) {
        let finding = warning("archive-failing", format!("{} cannot use the archive", cluster.name(*id)))
            .because(shown(other.error.as_bytes()))
            .so("It could not take over from the member that writes.");
        findings.push(finding.remedy(ARCHIVE_REMEDY).of(*id));
    }
}
