//! How commands and destructive actions change what a cluster has promised.

use std::time::Duration;

use super::{ClusterRecord, Disk, Harm, Inheritance, MachineRecord, Record};
use crate::action::{Action, Command, Machine, Program};
use crate::backend::{MemberState, Outcome};

impl Record {
    /// `via` is the state of the member that got the command, from just before.
    pub fn note_command(&mut self, via: &MemberState, command: &Command, outcome: Outcome, now: Duration) {
        let changes_keys = matches!(command, Command::DeleteAll | Command::CopyKeys { .. });
        let has_etcd_member = !self.select(|record| record.program.is_etcd()).is_empty();
        let has_etcd_process =
            self.machines.values().any(|record| record.runs(Program::Etcd35) || record.runs(Program::Etcd37));
        if changes_keys && (has_etcd_member || has_etcd_process) {
            self.harms.insert(Harm::SettingsExposed);
        }
        let Some(cluster) = self.clusters.get_mut(&via.cluster) else { return };
        match command {
            Command::SetSize(size) => {
                cluster.sizes.set(*size, outcome);
                cluster.has_stored_size |= outcome == Outcome::Done;
                cluster.size_asked_min = Some(cluster.size_asked_min.map_or(*size, |lowest| lowest.min(*size)));
            }
            Command::Pause => cluster.pauses.set(true, outcome),
            Command::Resume => cluster.pauses.set(false, outcome),
            Command::Remove(host) => {
                let named = via.members.iter().filter(|(_, member)| member.host == *host);
                cluster.removals.extend(named.map(|(id, _)| *id));
            }
            Command::SaveSnapshot if outcome == Outcome::Done => {
                let mut writes = cluster.writes.clone();
                writes.keep_up_to(via.revision);
                // The snapshot may have a copied size that the leader has not corrected yet.
                let mut sizes = cluster.sizes.values();
                sizes.extend(via.size);
                self.snapshot = Some(Inheritance { writes, sizes });
            }
            Command::DeleteAll => cluster.writes.note_deletion(now, outcome),
            Command::SaveSnapshot | Command::CopyKeys { .. } => {}
        }
    }

    /// Keeps `ids_before_force` up to date. It is called before the action.
    pub fn track_forced_cluster(&mut self, action: &Action) {
        let may_change_members = match action {
            Action::Start(machine) => !self.ids_before_force.contains_key(machine),
            Action::Disk(_) | Action::Command(_) | Action::FollowDoctor | Action::Force(_) | Action::Rename(..) => true,
            _ => false,
        };
        if may_change_members {
            self.ids_before_force.clear();
        }
        if matches!(action, Action::Force(_)) && self.is_plain_cluster() {
            let ids = self.machines.iter().filter_map(|(machine, record)| Some((*machine, record.state()?.id)));
            self.ids_before_force = ids.collect();
        }
    }

    /// Whether this machine may repair itself, from another voter that has had checksums since it founded the only
    /// cluster. With repairs off, a damaged member may exit, and no majority is promised.
    pub fn can_repair(&self, damaged: Machine) -> bool {
        let is_turned_off =
            |record: &MachineRecord| record.flags.get("auto-repair").is_some_and(|value| value == "false");
        if self.machines.get(&damaged).is_some_and(is_turned_off) {
            return false;
        }
        let is_donor = |(machine, record): (&Machine, &MachineRecord)| {
            let is_founder = |state: &MemberState| state.voters().contains(&state.id) && state.voters().len() >= 3;
            *machine != damaged
                && *machine <= 3
                && record.state().is_some_and(|state| is_founder(state) && !state.is_paused)
        };
        let all_are_current = self.programs.iter().all(|program| *program == Program::Current);
        all_are_current && self.clusters.len() == 1 && self.harms.is_empty() && self.machines.iter().any(is_donor)
    }

    /// Whether all running servers are ready voters of the only cluster, and no removal can be under way.
    fn is_plain_cluster(&self) -> bool {
        let is_untouched = |cluster: &ClusterRecord| cluster.size_asked_min.is_none() && cluster.removals.is_empty();
        let is_odd = |record: &MachineRecord| record.process.is_some() && !record.is_ready();
        let has_one_cluster = self.clusters.len() == 1 && self.clusters.values().all(is_untouched);
        let all_are_current = self.programs.iter().all(|program| *program == Program::Current);
        has_one_cluster && all_are_current && self.harms.is_empty() && self.select(is_odd).is_empty()
    }

    /// Notes that a copy of a member runs on another machine, and has at least this revision.
    pub fn duplicate(&mut self, cluster: u64, revision: i64) {
        self.harms.insert(Harm::Duplicated);
        if let Some(cluster) = self.clusters.get_mut(&cluster) {
            cluster.writes.keep_up_to(revision);
        }
    }

    /// Notes that a machine gets this older copy of its directory.
    pub fn roll_back(&mut self, backup: &Disk) {
        // A copy from before the first start is just an empty directory.
        if backup.first_started_at.is_none() && backup.restored.is_none() {
            return;
        }
        self.harms.insert(Harm::RolledBack);
        for (id, cluster) in &mut self.clusters {
            match &backup.owner {
                Some(owner) if owner.cluster == *id => cluster.writes.keep_up_to(owner.revision),
                Some(_) => {}
                None => cluster.writes.keep_up_to(0),
            }
        }
    }
}

impl ClusterRecord {
    /// Notes that the cluster goes on from one member, which has at least this revision.
    pub fn rewind(&mut self, revision: i64) {
        self.writes.keep_up_to(revision);
        self.leases.clear();
        self.removals.extend(self.latest.members.keys());
        self.latest.applied_index = 0;
        // The member may have missed the last commands.
        self.sizes.doubt_all();
        self.pauses.doubt_all();
    }
}
