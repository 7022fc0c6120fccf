//! Other tasks of the operator: frees space, disarms alarms, raises CORRUPT alarms, and downgrades the cluster member
//! by member, or cancels the downgrade.

use std::time::Duration;

use node::Event;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, InternalRaftRequest};
use proto::membershippb::DowngradeInfoSetRequest;
use state::Version;

use crate::event_counts::EventKind;
use crate::simulation::{SimEvent, Simulation};

/// The interval for disarming the remaining alarms at the end of a run.
const DISARM_EVERY: Duration = Duration::from_millis(500);

impl Simulation {
    pub fn operator_maintains(&mut self) {
        match self.operator.rng.below(10) {
            0..2 if self.consensus.model.is_on(AlarmType::Nospace) => self.operator_frees_space(),
            2..5 if self.options.corrupt_alarms => self.operator_raises_corrupt(),
            2..7 if !self.consensus.model.alarms.is_empty() => self.operator_disarms(),
            _ if self.options.downgrades => self.operator_downgrades(),
            _ => {}
        }
    }

    fn any_running(&mut self) -> Option<usize> {
        let running: Vec<usize> = self.members().filter(|member| self.hosts[*member].running.is_some()).collect();
        running.get(self.operator.rng.below_usize(running.len().max(1))).copied()
    }

    fn operator_proposes(&mut self, request: InternalRaftRequest) {
        let Some(member) = self.any_running() else { return };
        if let Some(ticket) = self.operator_ticket(member) {
            self.propose(member, ticket, request);
        }
    }

    /// Compacts all revisions and defragments all members.
    fn operator_frees_space(&mut self) {
        let compaction = Some(CompactionRequest { revision: self.consensus.model.revision, physical: false });
        self.operator_proposes(InternalRaftRequest { compaction, ..InternalRaftRequest::default() });
        let members: Vec<usize> = self.members().collect();
        members.into_iter().for_each(|member| self.defragment(member));
    }

    fn operator_raises_corrupt(&mut self) {
        let members: Vec<u64> = self.consensus.model.members.current.keys().copied().collect();
        let (Some(at), Some(member)) = (self.any_running(), members.first().copied()) else { return };
        self.handle(at, Event::RaiseCorrupt { member });
    }

    fn operator_disarms(&mut self) {
        if let Some(request) = self.disarming() {
            self.operator_proposes(request);
        }
    }

    /// Disarms one alarm, CORRUPT first.
    fn disarming(&self) -> Option<InternalRaftRequest> {
        let (alarm, member_id) = self.consensus.model.alarms.last().copied()?;
        let alarm = Some(AlarmRequest { action: AlarmAction::Deactivate as i32, member_id, alarm });
        Some(InternalRaftRequest { alarm, ..InternalRaftRequest::default() })
    }

    /// Disarms CORRUPT alarms at the end, because the cluster could not settle otherwise.
    pub fn disarm_remaining(&mut self) {
        if self.closing && !self.consensus.model.is_on(AlarmType::Corrupt) {
            return;
        }
        self.schedule.after(DISARM_EVERY, SimEvent::Disarm);
        if self.consensus.model.is_on(AlarmType::Corrupt)
            && let (Some(request), Some(member)) = (self.disarming(), self.current_leader())
            && let Some(running) = &self.hosts[member].running
        {
            let ticket = running.booted.ids.next();
            self.propose(member, ticket, request);
        }
    }

    /// The next step of a downgrade: enable it, restart a member with the older version, or cancel it.
    fn operator_downgrades(&mut self) {
        let Some(leader) = self.current_leader() else { return };
        let Some(running) = &self.hosts[leader].running else { return };
        let versions = running.booted.reader.view().versions();
        let Some(cluster) = versions.cluster else { return };
        match versions.downgrade.target {
            None => {
                let Some(target) = cluster.one_minor_down() else { return };
                if versions.check_downgrade(target).is_ok() && self.operator.rng.permille(700) {
                    self.operator_sets_downgrade(true, target.to_string());
                }
            }
            Some(_) if self.operator.rng.permille(80) => {
                self.statistics.counts.one(EventKind::DowngradeCancelled);
                self.operator_sets_downgrade(false, String::new());
            }
            Some(target) if cluster == target => self.operator_downgrades_member(target),
            Some(target) if self.operator.rng.permille(100) => self.operator_downgrades_member_early(target),
            Some(_) => {}
        }
    }

    fn operator_sets_downgrade(&mut self, enabled: bool, ver: String) {
        let downgrade_info_set = Some(DowngradeInfoSetRequest { enabled, ver });
        self.operator_proposes(InternalRaftRequest { downgrade_info_set, ..InternalRaftRequest::default() });
    }

    /// Restarts a member as an older release, if that can read its storage.
    fn operator_downgrades_member(&mut self, target: Version) {
        let is_ready = |member: &usize| {
            let host = &self.hosts[*member];
            let storage = host.running.as_ref().map(|running| running.booted.reader.view().versions().storage);
            host.compat.minor_line() > target && host.downgrade_to.is_none() && storage == Some(Some(target))
        };
        let Some(member) = self.members().find(is_ready) else { return };
        self.hosts[member].downgrade_to = Some(target);
        self.handle(member, Event::Stop);
    }

    /// Restarts a member as the older release before the cluster is downgraded. It must refuse to start.
    fn operator_downgrades_member_early(&mut self, target: Version) {
        let Some(member) = self.any_running().filter(|member| self.hosts[*member].compat.minor_line() > target) else {
            return;
        };
        self.hosts[member].downgrade_to = Some(target);
        self.hosts[member].downgrades_early = true;
        self.handle(member, Event::Stop);
    }
}
