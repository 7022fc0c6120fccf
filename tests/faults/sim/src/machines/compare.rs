//! Replicated state depends on the log alone: members that have applied the same entries have the same state.

use std::collections::BTreeMap;

use datadir::boot::BootedMember;
use mvcc::HashRule;
use operator::Machine;
use proto::raftpb::Entry;

/// The keys are hashed at multiples of this index. All else is compared at every index.
const HASH_EVERY: u64 = 16;

#[derive(Default)]
pub struct Comparison {
    clusters: BTreeMap<u64, History>,
    /// The first difference.
    pub failure: Option<String>,
    pub comparisons: u64,
}

#[derive(Default)]
struct History {
    /// The term and checksum of the entry at each index.
    entries: BTreeMap<u64, (u64, u32)>,
    /// The first index at which members have applied different entries. Some actions of the operator lead to that, and
    /// the runner's checks know which.
    forked_at: Option<u64>,
    states: BTreeMap<u64, (Machine, String)>,
}

impl Comparison {
    pub fn note_entry(&mut self, cluster: u64, entry: &Entry) {
        let history = self.clusters.entry(cluster).or_default();
        let summary = (entry.term, crc32c::crc32c(&entry.data));
        if *history.entries.entry(entry.index).or_insert(summary) != summary {
            history.forked_at = Some(history.forked_at.unwrap_or(u64::MAX).min(entry.index));
        }
    }

    pub fn note_state(&mut self, machine: Machine, booted: &BootedMember) {
        let history = self.clusters.entry(booted.cluster_id).or_default();
        let index = booted.applier.applied_index();
        // A restarted member replays entries that its database already contains.
        let is_replaying = booted.reader.view().kv().applied().index != index;
        let has_forked = history.forked_at.is_some_and(|fork| fork <= index);
        if is_replaying || has_forked || self.failure.is_some() {
            return;
        }
        let state = state_text(booted, index);
        let Some((first, expected)) = history.states.get(&index) else {
            history.states.insert(index, (machine, state));
            return;
        };
        self.comparisons += 1;
        if *expected != state {
            let cluster = booted.cluster_id;
            self.failure =
                Some(format!("cluster {cluster:x}, index {index}:\n  m{first}: {expected}\n  m{machine}: {state}"));
        }
    }
}

fn state_text(booted: &BootedMember, index: u64) -> String {
    let view = booted.reader.view();
    let hash =
        index.is_multiple_of(HASH_EVERY).then(|| view.hash_kv(0, HashRule::V3_7).expect("a readable database").hash);
    let members: Vec<_> = view.members().iter().map(|member| (member.id, member.is_learner, &member.name)).collect();
    let leases: Vec<_> = view.leases().iter().map(|lease| (lease.id, lease.ttl_secs, &lease.keys)).collect();
    format!(
        "members {members:x?} revision {} compacted {} hash {hash:x?} leases {leases:?} alarms {:?} version {:?}",
        view.revision(),
        view.compact_revision(),
        view.alarms().all(),
        view.versions().cluster,
    )
}
