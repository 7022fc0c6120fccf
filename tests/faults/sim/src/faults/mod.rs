//! The faults of a run and their schedule.

pub mod damage;
mod disk;
mod process_end;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use node::{Event, Proposal, ProposalKind};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest, RequestHeader};

use crate::event_counts::EventKind;
use crate::options::InjectedBug;
use crate::simulation::{SimEvent, Simulation};

/// The longest stall of a disk.
const LONG_STALL: Duration = Duration::from_mins(1);
/// The syncs of a slow disk take up to three election timeouts.
const SYNC_MILLIS_MAX: u64 = 3000;
/// The value size of puts that flood a stalled disk.
const FLOOD_BYTES: usize = 4 << 10;

impl Simulation {
    /// Triggers a fault and schedules the next one.
    pub fn fault(&mut self) {
        if self.faults_over {
            return;
        }
        let gap_max = self.options.fault_gap_max.as_millis() as u64;
        let next = Duration::from_millis(self.rng.between(50, gap_max.max(51)));
        self.schedule.after(next, SimEvent::Fault);
        let living: Vec<usize> = (0..self.hosts.len()).filter(|member| self.hosts[*member].running.is_some()).collect();
        let Some(member) = living.get(self.rng.below_usize(living.len().max(1))).copied() else { return };
        if self.options.differing_hosts > 0 && self.rng.permille(300) {
            return self.make_data_differ(member);
        }
        if member < self.options.damaged_hosts && self.rng.permille(700) {
            return self.damage_file(member);
        }
        if self.options.slow_disks && self.rng.permille(250) {
            return self.change_disk_speed(member);
        }
        if self.rng.permille(120) {
            return self.machine_fault(member);
        }
        if self.options.injected_bug == Some(InjectedBug::RevokesAfterPause) && self.rng.permille(400) {
            return self.pause(self.current_leader().unwrap_or(member));
        }
        // Few failed syncs are followed by a restart and then by the loss of the cache.
        if self.options.injected_bug == Some(InjectedBug::TrustsPageCache) && self.rng.permille(600) {
            return self.inject_disk_fault(member);
        }
        match self.rng.below(100) {
            0..18 => self.crash(member, false),
            18..34 => self.crash(member, true),
            // A cut between the database and its checksums would hide the damage, like two faults at once.
            34..45 if self.hosts[member].damage.is_in_staged_database => {}
            34..45 => {
                let operations = self.rng.below(60);
                self.hosts[member].disk.cut_after(operations);
            }
            45..50 => living.into_iter().for_each(|member| self.crash(member, true)),
            50..65 => self.partition(),
            65..72 => self.pause(member),
            72..75 => {
                let leader = self.current_leader();
                self.pause(leader.unwrap_or(member));
            }
            75..80 => self.stall(member),
            80..92 if self.options.disk_faults => self.inject_disk_fault(member),
            80..92 => self.stall(member),
            92..96 => self.handle(member, Event::Stop),
            _ => self.network.heal(),
        }
    }

    /// A fault of the machine rather than the process.
    fn machine_fault(&mut self, member: usize) {
        if self.options.clock_jumps && self.rng.permille(600) {
            self.hosts[member].clock_offset_ms = self.rng.between(0, 40_000) as i64 - 20_000;
            self.statistics.counts.one(EventKind::ClockJump);
        } else {
            self.evict(member);
        }
    }

    fn pause(&mut self, member: usize) {
        let shortest = if self.options.injected_bug == Some(InjectedBug::RevokesAfterPause) { 5000 } else { 100 };
        let pause = Duration::from_millis(self.rng.between(shortest, 6000));
        let until = self.schedule.now() + pause;
        self.hosts[member].paused_until = Some(until);
        self.statistics.counts.one(EventKind::Pause);
        let status = self.hosts[member].running.as_ref().map(|running| running.booted.node.status().role);
        self.statistics.counts.add(EventKind::LeaderPaused, u64::from(status == Some(node::Role::Leader)));
        if self.options.injected_bug == Some(InjectedBug::RevokesAfterPause) {
            self.schedule.at(until, SimEvent::RevokeUnconfirmed { member });
        }
    }

    /// Gives one disk, or all, a new speed. It lasts until the next such fault.
    fn change_disk_speed(&mut self, member: usize) {
        let sync_time = Duration::from_millis(self.rng.below(SYNC_MILLIS_MAX) >> self.rng.below(4));
        let is_shared = self.rng.permille(500);
        for (index, host) in self.hosts.iter_mut().enumerate() {
            host.sync_time = if is_shared || index == member { sync_time } else { Duration::ZERO };
        }
    }

    fn stall(&mut self, member: usize) {
        let long = self.rng.permille(200) && self.options.differing_hosts == 0;
        let stall = if long { LONG_STALL } else { Duration::from_millis(self.rng.between(50, 3000)) };
        self.hosts[member].sync_stalled_until = self.schedule.now() + stall;
        if long {
            self.schedule.after(Duration::ZERO, SimEvent::Flood { member, left: 1000 });
        }
    }

    fn partition(&mut self) {
        let members = self.hosts.len();
        let group: BTreeSet<usize> = (0..members).filter(|_| self.rng.permille(400)).collect();
        let one_way = self.rng.permille(300);
        self.network.split(&group, members, one_way);
        // some firewalls refuse connections instead of dropping packets
        if !one_way && group.len().is_multiple_of(2) {
            (0..members).for_each(|member| self.refuse_connections(member));
        }
        let heal = Duration::from_millis(self.rng.between(200, 5000));
        self.schedule.after(heal, SimEvent::Heal);
    }

    /// Sends many proposals without waiting for responses while the disk hangs.
    pub fn flood(&mut self, member: usize, left: u32) {
        if left == 0 {
            return;
        }
        self.schedule.after(Duration::from_millis(50), SimEvent::Flood { member, left: left - 1 });
        let Some(running) = &self.hosts[member].running else { return };
        if self.hosts[member].is_paused(self.schedule.now()) {
            return;
        }
        let ticket = running.booted.ids.next();
        let key = format!("flood-{}", left % 4);
        let put = PutRequest { key: key.into(), value: vec![b'f'; FLOOD_BYTES].into(), ..PutRequest::default() };
        let header = Some(RequestHeader { id: ticket, ..RequestHeader::default() });
        let request = InternalRaftRequest { header, put: Some(put), ..InternalRaftRequest::default() };
        let data = Bytes::from(request.encode_to_vec());
        self.handle(member, Event::Propose(Proposal { ticket, data, kind: ProposalKind::Client }));
    }

    /// No more faults from here on.
    pub fn end_faults(&mut self) {
        self.faults_over = true;
        self.network.heal();
        self.network.loss_permille = 0;
        self.network.duplicate_permille = 0;
        for member in 0..self.hosts.len() {
            self.hosts[member].paused_until = None;
            self.hosts[member].sync_time = Duration::ZERO;
            self.hosts[member].clock_offset_ms = 0;
            self.hosts[member].downgrade_to = None;
            if self.hosts[member].disk.is_cut() {
                self.crash(member, true);
            }
            self.end_if_misled(member);
            self.heal_disk(member);
        }
        self.schedule.after(Duration::ZERO, SimEvent::Disarm);
    }
}
