//! Alarms, the size of the database, and the disks.

use proto::etcdserverpb::AlarmType;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{DiskFacts, Finding, MemberFacts, StoreFacts};

use crate::cluster::Cluster;
use crate::finding::{Parts, count, critical, shown, size, span, warning};
use crate::{damage, members};

const QUOTA_WARNING_PERCENT: i64 = 80;
/// What counts as the quota of a store that has none.
const QUOTA_BYTES_ASSUMED: i64 = 2 << 30;
/// Quorate counts at most this many bytes of free pages towards the quota.
const SPARE_BYTES_COUNTED: i64 = 1 << 20;
/// What the database needs for a key, beyond the bytes of the key and its value.
const RECORD_OVERHEAD_BYTES: i64 = 56;
/// Less is not worth a defragmentation.
const UNUSED_BYTES_MIN: i64 = 100 << 20;
/// The log takes its space in files of 64 MB, one of them in advance.
const FREE_BYTES_MIN: i64 = 256 << 20;
const SLOW_SYNCS_MIN: i64 = 3;
const STALLED_MS_MIN: i64 = 3000;
pub(crate) const SLOW_DISK_REMEDY: &str =
    "Find what else uses that disk, or give the log a disk of its own with --wal-dir.";
const DISARM: &str = "etcdctl alarm disarm";

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    findings.extend(cluster.alarms(AlarmType::Corrupt).map(|alarm| corrupt(cluster, alarm.member_id)));
    let stores = || {
        cluster
            .reporting()
            .filter(|facts| cluster.is_up(facts.id))
            .filter_map(|facts| Some((facts, facts.store.as_ref()?)))
    };
    let is_full = cluster.alarms(AlarmType::Nospace).next().is_some();
    // A Quorate learner raises no alarm until it is promoted. Only a learner on trial is not expected to be promoted.
    let can_stop_writes = |facts: &MemberFacts| is_full || !members::is_on_trial(cluster, facts.id);
    let spaces =
        stores().filter(|(facts, _)| can_stop_writes(facts)).map(|(facts, store)| Space { cluster, facts, store });
    if let Some(space) = spaces.max_by_key(|space| (space.percent(), space.facts.detail())) {
        let finding = if is_full { Some(space.full()) } else { space.low() };
        findings.extend(
            finding.or_else(|| space.uncompacted()).or_else(|| stores().find_map(|each| unused(cluster, each))),
        );
    }
    for (id, disk) in cluster.reporting().filter_map(|facts| Some((facts.id, facts.disk.as_ref()?))) {
        let name = cluster.name(id);
        findings.extend(
            [slow_disk(&name, disk), full_disk(&name, disk), no_inodes(&name, disk)]
                .into_iter()
                .flatten()
                .map(|found| found.of(id)),
        );
    }
}

pub(crate) fn is_near_quota(cluster: &Cluster<'_>, id: u64) -> bool {
    let space = cluster.facts_of(id).and_then(|facts| Some(Space { cluster, facts, store: facts.store.as_ref()? }));
    space.is_some_and(|space| space.percent() > QUOTA_WARNING_PERCENT)
}

fn corrupt(cluster: &Cluster<'_>, id: u64) -> Finding {
    let is_member = cluster.members.iter().any(|member| member.id == id);
    let name = if id == 0 { "a member".to_owned() } else { cluster.name(id) };
    let finding = critical("corrupt", format!("The data of {name} differs from the others (alarm CORRUPT)"))
        .of(id)
        .because("The members have compared the hashes of their keys.")
        .so("The cluster refuses all requests for keys.");
    match id {
        _ if !cluster.can_commit() => finding.remedy("That can be fixed once the cluster has a majority that works."),
        _ if damage::is_confirmed_equal(cluster, id) => {
            finding.remedy("The data of that member now equals that of all others, so lift the alarm:").run(DISARM)
        }
        _ if damage::agrees_with_majority(cluster, id) => finding.remedy(
            "Don't remove that member: its data equals that of a majority. Repair or replace the member that differs, and \
             then lift the alarm with `etcdctl alarm disarm`.",
        ),
        1.. if !is_member => finding.remedy("That member has been removed, so lift the alarm:").run(DISARM),
        // The alarm proves nothing: a damaged etcd leader blames a healthy member.
        _ => finding
            .remedy(
                "Compare the hashes at one revision. If a majority has the same, stop the other member, move its data \
                 directory away, replace it, and lift the alarm. If not, keep all, and see docs/recovery.md. The hashes:",
            )
            .run("etcdctl endpoint hashkv --cluster"),
    }
}

/// The store that is closest to its quota.
struct Space<'a> {
    cluster: &'a Cluster<'a>,
    facts: &'a MemberFacts,
    store: &'a StoreFacts,
}

impl Space<'_> {
    /// What the quota counts. That is the whole file in etcd, and in Quorate if the disk is nearly full.
    fn counted_bytes(&self) -> i64 {
        let StoreFacts { file_bytes, used_bytes, .. } = *self.store;
        let counts_free_pages =
            self.facts.quorate_version.is_empty() || self.facts.disk.as_ref().is_some_and(is_nearly_full);
        if counts_free_pages { file_bytes } else { file_bytes.min(used_bytes.saturating_add(SPARE_BYTES_COUNTED)) }
    }

    fn percent(&self) -> i64 {
        self.percent_of_quota(self.counted_bytes())
    }

    fn percent_of_quota(&self, bytes: i64) -> i64 {
        bytes.saturating_mul(100).checked_div(self.store.quota_bytes).unwrap_or(0)
    }

    fn history_bytes(&self) -> Option<i64> {
        self.store.history.first().map(|total| total.history_bytes)
    }

    fn evidence(&self) -> String {
        let StoreFacts { quota_bytes, history, .. } = self.store;
        let mut text =
            format!("The database of {} has {}", self.cluster.name(self.facts.id), size(self.counted_bytes()));
        text += &if *quota_bytes > 0 { format!(", and its quota is {}.", size(*quota_bytes)) } else { ".".to_owned() };
        text.extend(self.history_bytes().map(|bytes| format!(" Earlier revisions take {}", size(bytes))));
        text.extend(
            history.get(1).map(|row| format!(", {} of it under {}", size(row.history_bytes), shown(&row.prefix))),
        );
        text + if history.is_empty() { "" } else { "." }
    }

    /// Whether a compaction frees at least a tenth, or nobody can tell. Quorate doesn't count the history of a small store.
    fn has_history(&self) -> bool {
        let may_have = self.facts.detail() < Detail::All || self.percent() > QUOTA_WARNING_PERCENT;
        self.history_bytes().map_or(may_have, |history| 10 * history >= self.counted_bytes())
    }

    /// Whether the database would be small enough after a compaction and a defragmentation, or nobody can tell.
    fn can_shrink(&self) -> bool {
        let Some(total) = self.store.history.first() else { return true };
        // Pages in use may be mostly empty. After a defragmentation, they are at least half full.
        let packed_bytes_max =
            total.keys.saturating_mul(RECORD_OVERHEAD_BYTES).saturating_add(total.bytes).saturating_mul(2);
        let unpacked_bytes = self.store.used_bytes - total.history_bytes;
        // If there are no keys, their size says nothing about what fills the pages.
        let file_bytes = if total.keys > 0 { packed_bytes_max.min(unpacked_bytes) } else { unpacked_bytes };
        self.percent_of_quota(file_bytes) <= QUOTA_WARNING_PERCENT
    }

    fn is_whole(&self) -> bool {
        self.cluster.members.iter().all(|member| !member.is_learner && self.cluster.is_up(member.id))
    }

    fn shrink(&self, mut finding: Finding) -> Finding {
        // Each member refuses a revision that it doesn't have yet.
        let up = self.cluster.reporting().filter(|facts| self.cluster.is_up(facts.id));
        let revision = up.filter_map(|facts| facts.store.as_ref()).map(|store| store.revision).min().unwrap_or(0);
        if self.has_history() && revision > self.store.compact_revision {
            finding = finding.run(format!("etcdctl compaction --physical {revision}"));
        }
        finding.run(if self.is_whole() { "etcdctl defrag --cluster" } else { "etcdctl defrag" })
    }

    fn make_room(&self, finding: Finding) -> Finding {
        let finding = finding.because(self.evidence());
        if !self.cluster.can_commit() {
            return finding.remedy("Room can be made once the cluster has a majority that works.");
        }
        if !self.can_shrink() {
            let remedy = "Present keys fill it. Raise --quota-backend-bytes on all members, or delete keys; then run this \
                          check again. The largest prefixes:";
            return finding.remedy(remedy).run("etcdctl usage --depth 2");
        }
        let again = if self.is_whole() { "" } else { "Not all members are reached, so check again afterwards. " };
        let remedy = match self.has_history() {
            true if self.history_bytes().is_none() => {
                "It is not known how much is history. If dropping it frees too little, delete keys, or raise \
                 --quota-backend-bytes on all members. Watchers that are behind must read their keys again after this:"
            }
            true => "Drop the history; watchers that are behind must then read their keys again:",
            false => "Free the unused part of the file:",
        };
        self.shrink(finding.remedy(format!("{again}{remedy}")))
    }

    fn full(&self) -> Finding {
        let finding = critical("no-space", "The database is full (alarm NOSPACE)")
            .so("The cluster accepts only reads and deletions.");
        let has_room = self.percent() <= QUOTA_WARNING_PERCENT && !self.has_history();
        match self.cluster.can_commit() {
            true if has_room => {
                finding.because(self.evidence()).remedy("There is room again, so lift the alarm:").run(DISARM)
            }
            true if self.can_shrink() => self.make_room(finding).run(DISARM),
            _ => self.make_room(finding),
        }
    }

    fn low(&self) -> Option<Finding> {
        let title = format!("The database takes {} % of its quota", self.percent());
        let finding = warning("space-low", title).so("At the quota the cluster stops accepting writes.");
        (self.percent() > QUOTA_WARNING_PERCENT).then(|| self.make_room(finding))
    }

    fn uncompacted(&self) -> Option<Finding> {
        let quota = Some(self.store.quota_bytes).filter(|bytes| *bytes > 0).unwrap_or(QUOTA_BYTES_ASSUMED);
        let is_cared_for =
            self.cluster.reporting().filter_map(|facts| facts.store.as_ref()).any(|store| store.gets_compacted);
        if is_cared_for || self.history_bytes()? < quota / 4 {
            return None;
        }
        let finding = warning("no-compaction", "Nothing compacts the history")
            .because(format!("No compaction was seen in the last hour, and none is automatic. {}", self.evidence()))
            .so("The database grows until it is full.");
        let remedy = "Start all members with --auto-compaction-retention=1h.";
        Some(match self.cluster.can_commit() {
            true => self.shrink(finding.remedy(format!("{remedy} To drop the history now:"))),
            false => finding.remedy(remedy),
        })
    }
}

fn unused(cluster: &Cluster<'_>, (facts, store): (&MemberFacts, &StoreFacts)) -> Option<Finding> {
    let unused = store.file_bytes - store.used_bytes;
    // In Quorate, free pages don't count towards the quota, and they let a member keep writing if the disk is full.
    (facts.quorate_version.is_empty() && unused > store.used_bytes.max(UNUSED_BYTES_MIN)).then(|| {
        warning("space-unused", format!("Most of the database file of {} is unused", cluster.name(facts.id)))
            .of(facts.id)
            .because(format!("{} of {} are free.", size(unused), size(store.file_bytes)))
            .so("They count for the quota, and make snapshots larger.")
            .remedy("Defragment it. A member of etcd serves no requests meanwhile:")
            .run("etcdctl defrag --cluster")
    })
}

pub(crate) fn hangs(disk: &DiskFacts) -> bool {
    disk.stalled_ms >= STALLED_MS_MIN || disk.commit_ms >= crate::timeline::millis(crate::timeline::COMMIT_HANG_MIN)
}

fn slow_disk(name: &str, disk: &DiskFacts) -> Option<Finding> {
    let finding = if disk.stalled_ms >= STALLED_MS_MIN {
        critical("disk-slow", format!("The disk of {name} hangs"))
            .because(format!("No sync of its log has ended for {}, although entries wait.", span(disk.stalled_ms)))
    } else if hangs(disk) {
        critical("disk-slow", format!("The disk of {name} hangs"))
            .because(format!("A write of its database has not ended for {}.", span(disk.commit_ms)))
    } else if disk.slow_syncs >= SLOW_SYNCS_MIN && 4 * disk.slow_syncs >= disk.syncs {
        let syncs = count(disk.syncs, "sync");
        warning("disk-slow", format!("The disk of {name} is slow"))
            .because(format!("{} of its log's {syncs} in the last ten seconds took more than 100 ms.", disk.slow_syncs))
    } else {
        return None;
    };
    Some(
        finding
            .so("Writes wait for the disks of a majority, and calls to this member for its own.")
            .remedy(SLOW_DISK_REMEDY),
    )
}

fn is_nearly_full(disk: &DiskFacts) -> bool {
    !disk.path.is_empty() && disk.free_bytes < FREE_BYTES_MIN
}

fn full_disk(name: &str, disk: &DiskFacts) -> Option<Finding> {
    is_nearly_full(disk).then(|| {
        critical("disk-full", format!("The disk of {name} is nearly full"))
            .because(format!("{} has {} free.", shown(disk.path.as_bytes()), size(disk.free_bytes)))
            .so("The member stops when it can't write.")
            .remedy("Enlarge the disk, or remove other files from it. Delete nothing in the data directory.")
    })
}

fn no_inodes(name: &str, disk: &DiskFacts) -> Option<Finding> {
    (!disk.path_without_inodes.is_empty()).then(|| {
        critical("disk-full", format!("The disk of {name} has no room for more files"))
            .because(format!("{} has almost no free inodes.", shown(disk.path_without_inodes.as_bytes())))
            .so("The member stops when it can't create the next file of its log, or a snapshot.")
            .remedy(
                "Remove other files from that disk; `du --inodes` finds them. Delete nothing in the data directory.",
            )
    })
}
