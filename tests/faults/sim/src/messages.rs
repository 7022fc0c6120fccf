//! Communication between members: messages, snapshots with their databases, versions.

use std::time::Duration;

use autopilot::links::{LinkCheck, LinkReports};
use node::{Event, IncomingDb, ReadySnapshot, SnapshotTo, VersionReport};
use proto::raftpb::{Message, MessageType};

use crate::member::Lifecycle;
use crate::simulation::{SimEvent, Simulation};

/// The delay until a member learns that it was removed.
const REMOVAL_NOTICE_DELAY: Duration = Duration::from_millis(100);

impl Simulation {
    pub fn report_versions(&mut self, member: usize) {
        let reports = (0..self.hosts.len())
            .filter(|peer| *peer != member)
            .map(|peer| VersionReport {
                member: self.hosts[peer].id,
                server: (self.hosts[peer].running.is_some()
                    && self.network.passes(member, peer)
                    && self.network.passes(peer, member))
                .then(|| self.hosts[peer].version()),
            })
            .collect();
        self.handle(member, Event::Versions(reports));
        // As beside members of etcd, so that additions of learners carry no limit and the appliers have to ask.
        let reads_learner_limit = self.hosts.iter().map(|host| (host.id, false)).collect();
        self.handle(member, Event::Compared { standing: Default::default(), reads_learner_limit });
        // In half of the runs, compactions read only what they drop.
        let needs_hashes = self.options.seed.is_multiple_of(2);
        let ids = Vec::from_iter(self.hosts.iter().map(|host| host.id));
        if let Some(running) = &mut self.hosts[member].running {
            ids.into_iter().for_each(|id| running.booted.applier.note_need_for_hashes(id, needs_hashes));
        }
    }

    pub fn check_links(&mut self, member: usize, check: LinkCheck) {
        let reached = |from: usize, id: &u64| self.host_by_id.get(id).copied().filter(|to| self.answers(*to, from));
        let report = |id: &u64| {
            let peer = reached(member, id)?;
            let mut report = self.hosts[peer].running.as_ref()?.booted.node.report();
            report.links.as_mut()?.connected.retain(|other| reached(peer, other).is_some());
            Some((*id, Some(report)))
        };
        let of_candidates = check.candidates.iter().filter_map(report).collect();
        let of_suspects = check.reachable_suspects(&of_candidates).iter().filter_map(report).collect();
        self.handle(member, Event::LinksChecked(Box::new(LinkReports { check, of_candidates, of_suspects })));
    }

    pub fn send(&mut self, from: usize, message: Message) {
        let Some(to) = self.host_by_id.get(&message.to).copied() else { return };
        if !self.network.passes(from, to) || self.hosts[to].running.is_none() {
            return;
        }
        // a duplicate of a forwarded proposal would be a second proposal
        let may_duplicate = message.msg_type != MessageType::MsgProp as i32;
        let sent = self.schedule.now();
        for delay in self.network.arrivals(&mut self.rng, may_duplicate) {
            let mut arrival = sent + delay;
            if self.options.links_keep_order {
                let last = self.network.last_arrivals.entry((from, to)).or_default();
                arrival = arrival.max(*last);
                *last = arrival;
            }
            self.schedule.at(arrival, SimEvent::Deliver { from, to, message: Box::new(message.clone()), sent });
        }
    }

    pub fn deliver(&mut self, from: usize, to: usize, message: Message, sent: Duration) {
        let now = self.schedule.now();
        if self.ignores_removed_sender(to, from) {
            return;
        }
        let host = &self.hosts[to];
        if host.is_paused(now) {
            // some messages wait in buffers, others are lost
            let waits = self.rng.permille(500) || self.options.pauses_lose_nothing;
            if let Some(until) = host.paused_until.filter(|_| waits) {
                self.schedule.at(until, SimEvent::Deliver { from, to, message: Box::new(message), sent });
            }
            return;
        }
        let sender = self.hosts[from].id;
        let last_contact = self.hosts[to].last_contact.entry(sender).or_default();
        *last_contact = sent.max(*last_contact);
        self.handle(to, Event::Step(Box::new(message)));
    }

    /// A member that knows about the sender's removal ignores its messages and notifies it.
    fn ignores_removed_sender(&mut self, to: usize, from: usize) -> bool {
        let id = self.hosts[from].id;
        let knows = |running: &crate::member::Running| running.booted.reader.view().members().is_removed(id);
        if self.hosts[from].lifecycle == Lifecycle::Active || !self.hosts[to].running.as_ref().is_some_and(knows) {
            return false;
        }
        if self.network.passes(to, from) {
            self.schedule.after(REMOVAL_NOTICE_DELAY, SimEvent::RemovalNotice { member: from });
        }
        true
    }

    pub fn send_snapshot(&mut self, from: usize, snapshot: ReadySnapshot) {
        if let SnapshotTo::Repair(receiver, record) = &snapshot.to {
            return self.transfer_for_repair(from, *receiver as usize, record, &snapshot.source);
        }
        let SnapshotTo::Peer(message) = snapshot.to else {
            if let Some(archiver) = self.hosts[from].running.as_mut().and_then(|running| running.archiver.as_mut()) {
                archiver.snapshot = Some(snapshot.source);
            }
            return;
        };
        let peer = message.to;
        let Some(to) = self.host_by_id.get(&peer).copied() else {
            return self.handle(from, Event::SnapshotReport { peer, failed: true });
        };
        if self.integrity_facts(from).is_some_and(|facts| integrity::is_refuted(&facts)) {
            let report = SimEvent::SnapshotReport { from, peer, failed: true };
            return self.schedule.after(self.network.delay_max, report);
        }
        let mut db = Vec::new();
        let mut chunks = snapshot.source.stream();
        loop {
            match chunks.next_chunk() {
                Ok(Some(chunk)) => db.extend_from_slice(&chunk),
                Ok(None) => break,
                Err(error) if self.hosts[from].explains(&error) => {
                    return self.handle(from, Event::SnapshotReport { peer, failed: true });
                }
                Err(_) => return self.disk_failed(from),
            }
        }
        self.statistics.snapshots_sent += 1;
        let delay = self.network.delay_max * 3 + self.options.transfer_time;
        let lost = !self.network.passes(from, to) || self.rng.permille(self.network.loss_permille * 3);
        if lost || (self.compares_data && !self.admits_snapshot(to, from)) {
            let lifecycle = SimEvent::SnapshotReport { from, peer: message.to, failed: true };
            self.schedule.after(delay, lifecycle);
        } else {
            let admitted_by = self.compares_data.then_some(self.hosts[to].incarnation);
            self.schedule.after(delay, SimEvent::DeliverSnapshot { from, to, message, db, admitted_by });
        }
    }

    pub fn read_log(&mut self, member: usize, mut read: node::LogRead) {
        if self.closing {
            // In the small batches of the simulation, the entries of a flood take one round trip each.
            read.bytes = 256 << 10;
        }
        let Some(running) = &mut self.hosts[member].running else { return };
        let event = running.booted.log_reader.read(read);
        self.statistics.counts.one(crate::event_counts::EventKind::BacklogRead);
        self.handle(member, event);
    }

    pub fn deliver_snapshot(&mut self, from: usize, to: usize, message: Message, db: &[u8], admitted_by: Option<u32>) {
        let peer = message.to;
        let is_admitted = admitted_by.is_none_or(|incarnation| incarnation == self.hosts[to].incarnation);
        let awake = self.hosts[to].running.is_some() && !self.hosts[to].is_paused(self.schedule.now());
        let received =
            awake && is_admitted && !self.ignores_removed_sender(to, from) && self.receive_db(to, &message, db);
        self.schedule.after(self.network.delay_max, SimEvent::SnapshotReport { from, peer, failed: !received });
        if received {
            self.hosts[to].data.note_arrival();
            self.handle(to, Event::Step(Box::new(message)));
        }
    }

    fn receive_db(&mut self, to: usize, message: &Message, db: &[u8]) -> bool {
        let index = message.snapshot.as_ref().and_then(|s| s.metadata.as_ref()).map_or(0, |m| m.index);
        let Some(running) = &self.hosts[to].running else { return false };
        let arrivals = &running.booted.snapshot_receiver;
        let done = arrivals
            .begin(index)
            .and_then(|mut receiving| receiving.write(db).map(|()| receiving))
            .and_then(IncomingDb::finish);
        if done.is_ok() {
            arrivals.claims().announce(index);
        }
        // otherwise too many databases wait already, and the sender will retry
        if let Err(error) = &done
            && self.hosts[to].disk_may_fail()
            && error.kind() != std::io::ErrorKind::ResourceBusy
        {
            self.disk_failed(to);
        }
        done.is_ok()
    }
}
