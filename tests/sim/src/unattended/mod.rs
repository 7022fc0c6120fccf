//! A cluster that runs itself. Machines have `--join` and `--autopilot`; beside the usual faults they lose their disks,
//! stay away for long, or die and are followed by new ones. Nobody changes the members by hand.

mod machine;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::machine::Machine;
use crate::member::Lifecycle;
use crate::options::Options;
use crate::rng::Rng;
use crate::simulation::{SimEvent, Simulation};

/// What many seeds must have had.
pub const UNATTENDED_EVENTS: [&str; 10] = [
    "founded",
    "agreed again",
    "disk lost",
    "machine lost",
    "removed its earlier member",
    "joined",
    "set its data aside",
    "lost voter replaced",
    "majority lost",
    "whole again",
];

const TICK: Duration = Duration::from_millis(50);
const DEAD_AFTER: Duration = Duration::from_secs(6);
/// The time to return to the size. A stalled disk and the wait for a hand-over take a minute each.
const RECOVERY_MAX: Duration = Duration::from_secs(240);
/// No change can take a loss into account that is more recent.
const UNNOTICED_FOR: Duration = Duration::from_secs(4);

struct Site {
    sim: Simulation,
    rng: Rng,
    size: usize,
    machines: Vec<Machine>,
    cluster_id: Option<u64>,
    /// When members have lost their disks.
    lost: BTreeMap<u64, Duration>,
    /// As of the last event.
    voters: BTreeSet<u64>,
    counts: BTreeMap<&'static str, u64>,
}

/// Returns how often each of [`UNATTENDED_EVENTS`] has happened. Panics if a check fails.
pub fn run_unattended(seed: u64) -> BTreeMap<&'static str, u64> {
    let (sim, mut rng) = (Simulation::new(Options::unattended(seed)), Rng::new(!seed));
    let (size, spares) = ([3, 3, 3, 5][rng.index(4)], rng.index(3));
    let (machines, lost, voters, counts) = Default::default();
    let mut site = Site { sim, rng, size, machines, cluster_id: None, lost, voters, counts };
    (0..size + spares).for_each(|_| site.add_machine());
    while site.now() < site.sim.options.faults_for {
        site.tick();
        site.fault(seed.is_multiple_of(8));
    }
    site.sim.end_faults();
    site.recover();
    site.counts
}

impl Site {
    fn now(&self) -> Duration {
        self.sim.schedule.now()
    }

    fn count(&mut self, event: &'static str) {
        assert!(UNATTENDED_EVENTS.contains(&event));
        *self.counts.entry(event).or_default() += 1;
    }

    fn tick(&mut self) {
        let end = self.now() + TICK;
        self.sim.schedule.at(end, SimEvent::Idle);
        while self.now() < end && self.sim.step_once() {
            self.check_voters();
        }
        (0..self.machines.len()).for_each(|machine| self.run_machine(machine));
    }

    fn has_majority(voters: &BTreeSet<u64>, is_lost: impl Fn(&u64) -> bool) -> bool {
        2 * voters.iter().filter(|id| !is_lost(id)).count() > voters.len()
    }

    /// No change costs the majority, and only a member that has lost its disk goes below the size.
    fn check_voters(&mut self) {
        let members = &self.sim.consensus.model.members;
        if members.voters().eq(self.voters.iter().copied()) {
            return;
        }
        let before = std::mem::replace(&mut self.voters, members.voters().collect());
        let proposed = self.sim.consensus.last_change_written_at;
        let is_lost = |id: &u64| self.lost.get(id).is_some_and(|at| *at + UNNOTICED_FOR < proposed);
        let is_kept = !Self::has_majority(&before, is_lost) || Self::has_majority(&self.voters, is_lost);
        assert!(is_kept, "the change from {before:x?} to {:x?} has cost the majority", self.voters);
        for removed in &before - &self.voters {
            let name = &self.sim.hosts[self.sim.host_by_id[&removed]].name;
            let is_gone = self.machines.iter().any(|machine| machine.joiner.name == *name && machine.is_gone);
            let has_asked = self.machines.iter().any(|machine| machine.removals.contains(&removed));
            assert!(self.voters.len() >= self.size || has_asked, "{name} was removed below the size");
            if is_gone && !has_asked {
                self.count("lost voter replaced");
            }
        }
    }

    /// A reckless run also takes the disks of a majority, though never the last one.
    fn fault(&mut self, is_reckless: bool) {
        let number = self.rng.index(self.machines.len());
        if !self.rng.permille(if self.cluster_id.is_none() { 30 } else { 8 }) || self.machines[number].is_gone {
            return;
        }
        let own = self.member_of(number);
        let is_affordable = Self::has_majority(&self.voters, |id| self.lost.contains_key(id) || Some(*id) == own);
        let survives = |(other, machine): (usize, &Machine)| other != number && machine.host.is_some();
        let has_survivor = self.machines.iter().enumerate().any(survives);
        let may_lose = self.cluster_id.is_none() || (has_survivor && (is_affordable || is_reckless));
        match self.rng.below(10) {
            0..5 if may_lose => {
                self.lose_disk(number);
                self.count("disk lost");
            }
            5..7 if may_lose && !self.voters.is_empty() => {
                self.lose_disk(number);
                self.machines[number].is_gone = true;
                self.add_machine();
                self.count("machine lost");
            }
            _ => match self.machines[number].host {
                Some(host) => self.sim.crash_for(host, true, DEAD_AFTER * 2),
                None => self.restart_joiner(number),
            },
        }
    }

    /// Whether the voters with disks are a majority, also in the lists of members that lag behind the last change.
    fn can_recover(&self) -> bool {
        let running = self.sim.members().filter_map(|host| self.sim.hosts[host].running.as_ref());
        let lists =
            running.map(|running| running.booted.reader.view().members().voters().map(|voter| voter.id).collect());
        let is_lost = |id: &u64| {
            self.lost.contains_key(id) || self.sim.hosts[self.sim.host_by_id[id]].lifecycle != Lifecycle::Active
        };
        lists.chain([self.voters.clone()]).all(|voters| voters.is_empty() || Self::has_majority(&voters, is_lost))
    }

    fn is_whole(&self) -> bool {
        let hosts = || self.sim.members().map(|host| &self.sim.hosts[host]);
        let highest = hosts().filter(|host| self.voters.contains(&host.id)).map(|host| host.autopilot.priority).max();
        self.voters.len() == self.size
            && hosts().all(|host| host.running.is_some() && host.sync_stalled_until < self.now())
            && self.sim.current_leader().map(|leader| self.sim.hosts[leader].autopilot.priority) == highest
            && self.machines.iter().all(Machine::is_at_rest)
    }

    fn recover(&mut self) {
        let (deadline, mut whole_since) = (self.now() + RECOVERY_MAX, self.now());
        while self.now() < whole_since + Duration::from_secs(3) {
            self.tick();
            if !self.is_whole() {
                whole_since = self.now();
            }
            if self.now() > deadline {
                assert!(!self.can_recover(), "the cluster has not returned to its size:\n{}", self.describe());
                return self.count("majority lost");
            }
        }
        // Compares the members with each other, and with all that was acknowledged.
        self.sim.finish();
        self.count("whole again");
    }
}
