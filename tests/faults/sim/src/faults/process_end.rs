//! The end of a member's process: crash, clean shutdown, or removal.

use std::collections::BTreeMap;
use std::time::Duration;

use node::Event;

use crate::event_counts::EventKind;
use crate::member::{Lifecycle, Running};
use crate::options::InjectedBug;
use crate::simulation::{Requester, SimEvent, Simulation};

impl Simulation {
    /// Kills a member's process; with `power`, also cuts the power of its machine. It restarts some time later.
    pub fn crash(&mut self, member: usize, power: bool) {
        let delay = if self.rng.permille(200) { self.rng.between(1000, 6000) } else { self.rng.between(5, 500) };
        self.crash_for(member, power, Duration::from_millis(delay));
    }

    /// Like [`Simulation::crash`], with a given delay until the restart.
    pub fn crash_for(&mut self, member: usize, power: bool, delay: Duration) {
        self.end_process(member, power);
        if !power {
            self.refuse_connections(member);
        }
        self.statistics.crashes += 1;
        self.statistics.power_losses += u64::from(power);
        if power && self.options.injected_bug == Some(InjectedBug::StaleConsistentIndex) {
            self.lower_consistent_index(member);
        }
        self.schedule.after(delay, SimEvent::Restart { member });
    }

    /// Ends the process. Its volatile state is lost.
    pub fn end_process(&mut self, member: usize, power: bool) {
        let host = &mut self.hosts[member];
        let running = host.running.take();
        host.disk = if power { host.disk.power_loss() } else { host.disk.kill() };
        host.incarnation += 1;
        host.damage.is_in_staged_database = false;
        // injected errors end with the process, but a full disk stays full
        host.has_injected_fault = host.disk_is_limited;
        self.notify_peers(member);
        self.fail_requests(running.map(|running| running.waiting).unwrap_or_default());
    }

    /// Lets the peers of a member notice, or wrongly assume, that its process has ended.
    pub fn refuse_connections(&mut self, member: usize) {
        if !self.options.refused_connections {
            return;
        }
        let id = self.hosts[member].id;
        for peer in (0..self.hosts.len()).filter(|peer| *peer != member) {
            self.statistics.counts.one(EventKind::ConnectionRefused);
            self.schedule.after(self.network.delay_max / 2, SimEvent::ConnectionRefused { member: peer, peer: id });
        }
    }

    fn notify_peers(&mut self, member: usize) {
        let id = self.hosts[member].id;
        for peer in (0..self.hosts.len()).filter(|peer| *peer != member) {
            self.handle(peer, Event::PeerActivity { peer: id, connected: false });
            self.handle(peer, Event::PeerStream { peer: id, opened_by: None });
        }
    }

    /// Fails the requests that were waiting for the member.
    fn fail_requests(&mut self, waiting: BTreeMap<u64, Requester>) {
        for requester in waiting.into_values() {
            match requester {
                Requester::Client { client, op } | Requester::KeepAlive { client, op, .. } => {
                    self.client_request_lost(client, op)
                }
                Requester::Operator => self.operator_request_lost(),
                Requester::Scenario => {}
            }
        }
    }

    /// Injected bug: sets the database's consistent index to an older value.
    fn lower_consistent_index(&mut self, member: usize) {
        let disk: std::sync::Arc<dyn disk::Disk> = std::sync::Arc::new(self.hosts[member].disk.clone());
        let path = std::path::Path::new("/data/member/snap/db");
        if !disk.exists(path).unwrap_or(false) {
            return;
        }
        let Ok(mut store) = mvcc::Store::open(disk, path, mvcc::Options::default()) else { return };
        let applied = store.applied();
        let index = applied.index.saturating_sub(3).max(1);
        store.offline().force_applied(mvcc::EntryId { index, term: applied.term });
        if let Some(job) = store.seal(u64::MAX) {
            let committed = job.run().expect("a disk that works");
            store.committed(committed);
        }
    }

    pub fn stopped_as_removed(&mut self, member: usize) {
        let host = &self.hosts[member];
        assert_ne!(host.lifecycle, Lifecycle::Active, "{} was never removed", host.name);
        self.retire(member);
    }

    /// Ends a clean shutdown, after all loops have ended. The member restarts some time later.
    pub fn stopped(&mut self, member: usize) {
        let Some(Running { booted, waiting, .. }) = self.hosts[member].running.take() else { return };
        let has_failed = booted.log_writer.close().is_err();
        assert!(!has_failed || self.hosts[member].disk_may_fail(), "only a power cut keeps the log from closing");
        self.end_process(member, has_failed);
        self.fail_requests(waiting);
        self.schedule.after(Duration::from_millis(self.rng.between(5, 500)), SimEvent::Restart { member });
    }

    /// Switches off a removed member and deletes its disk.
    pub fn retire(&mut self, member: usize) {
        if self.hosts[member].lifecycle != Lifecycle::Removed {
            return;
        }
        self.end_process(member, true);
        self.count_disk(member);
        let host = &mut self.hosts[member];
        host.lifecycle = Lifecycle::Retired;
        host.disk = disk::MemDisk::new(0);
    }
}
