//! The operator's own record: what it did, what it saw, and what follows from both. The checks judge by it.
//!
//! Where the record can't know, it errs towards promising less, so that a slow machine causes no false alarm.

mod cluster;
mod effects;
mod harm;
mod machine;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub(crate) use self::cluster::{ClusterRecord, Inheritance, Write};
pub(crate) use self::harm::{Harm, Promise};
pub(crate) use self::machine::{Disk, MachineRecord, Owner, Process};
use crate::action::{MACHINES_MAX, Machine, Machines, Program};
use crate::backend::{ClientEvent, MemberState, Network, Observation, StartMode};
use crate::events::Counts;

pub(crate) struct Record {
    pub machines: BTreeMap<Machine, MachineRecord>,
    pub clusters: BTreeMap<u64, ClusterRecord>,
    pub network: Network,
    pub cluster_size: usize,
    /// The last snapshot that was saved.
    pub snapshot: Option<Inheritance>,
    pub harms: BTreeSet<Harm>,
    /// The members at the time of a `--force-new-cluster`, for as long as nothing else can have removed them.
    pub ids_before_force: BTreeMap<Machine, u64>,
    /// The programs that were ever started.
    pub programs: BTreeSet<Program>,
    /// When the last look at the machines began.
    pub looked_at: Duration,
    pub counts: Counts,
}

/// One look at all machines.
#[derive(Default)]
pub(crate) struct Look {
    pub began_at: Duration,
    pub ended_at: Duration,
    /// The time without that in which the computer was overloaded.
    pub working_time: Duration,
    pub observations: BTreeMap<Machine, Observation>,
    pub client_events: Vec<ClientEvent>,
}

impl Look {
    pub fn members(&self) -> impl Iterator<Item = (Machine, &MemberState)> {
        self.observations.iter().filter_map(|(machine, observation)| match observation {
            Observation::Member(state) => Some((*machine, state)),
            Observation::Waiting | Observation::Ended | Observation::Crashed(_) => None,
        })
    }

    /// For each cluster, the state of the member that has applied the most.
    pub fn newest(&self) -> BTreeMap<u64, &MemberState> {
        let mut states: Vec<&MemberState> = self.members().map(|(_, state)| state).collect();
        states.retain(|state| !state.members.is_empty());
        states.sort_by_key(|state| state.applied_index);
        states.into_iter().map(|state| (state.cluster, state)).collect()
    }
}

impl Record {
    pub fn new() -> Record {
        let machine = |number| (number, MachineRecord { host: number, ..MachineRecord::default() });
        Record {
            machines: (1..=MACHINES_MAX).map(machine).collect(),
            clusters: BTreeMap::new(),
            network: Network::default(),
            cluster_size: 3,
            snapshot: None,
            harms: BTreeSet::new(),
            ids_before_force: BTreeMap::new(),
            programs: BTreeSet::new(),
            looked_at: Duration::ZERO,
            counts: Counts::new(),
        }
    }

    pub fn count(&mut self, event: &'static str) {
        *self.counts.entry(event).or_default() += 1;
    }

    pub fn promises(&self, promise: Promise) -> bool {
        !self.harms.iter().any(|harm| harm.ends(promise))
    }

    pub fn machine(&mut self, machine: Machine) -> &mut MachineRecord {
        self.machines.get_mut(&machine).expect("actions name only machines that exist")
    }

    pub fn select(&self, is_wanted: impl Fn(&MachineRecord) -> bool) -> Machines {
        self.machines.iter().filter(|(_, record)| is_wanted(record)).map(|(machine, _)| *machine).collect()
    }

    pub fn has_faults(&self) -> bool {
        let is_frozen = |record: &MachineRecord| record.process.as_ref().is_some_and(|process| process.is_frozen);
        !self.network.cut_off.is_empty() || self.machines.values().any(is_frozen)
    }

    /// The machine that has the directory of this member, and on which the member belongs.
    pub fn data_dir_of(&self, cluster: u64, id: u64) -> Option<&MachineRecord> {
        let is_home = |(machine, record): &(&Machine, &MachineRecord)| {
            let is_named_right = record.host == **machine;
            let owner = record.disk.owner.as_ref().filter(|owner| owner.cluster == cluster && owner.id == id);
            is_named_right && owner.is_some_and(|owner| owner.host == **machine)
        };
        self.machines.iter().find(is_home).map(|(_, record)| record)
    }

    /// Whether the members whose machines are `usable` are certainly a majority. That must also hold for the voters of
    /// members that lag, and if a learner that is not usable was promoted after the last look.
    pub fn has_majority(&self, cluster: u64, is_usable: impl Fn(&MachineRecord) -> bool) -> bool {
        let latest = &self.clusters[&cluster].latest;
        let is_present = |id: &u64| self.data_dir_of(cluster, *id).is_some_and(&is_usable);
        let mut at_worst = latest.voters();
        at_worst.extend(latest.members.keys().filter(|id| !is_present(id)));
        let homes = latest.voters().into_iter().filter_map(|id| self.data_dir_of(cluster, id));
        let own_lists = homes.filter_map(|home| Some(&home.disk.owner.as_ref()?.voters));
        let is_majority = |voters: &BTreeSet<u64>| 2 * voters.iter().filter(|id| is_present(id)).count() > voters.len();
        own_lists.chain([&at_worst]).all(is_majority)
    }

    /// The most members of this cluster that `--join` can lead to. A restored one that no look has found counts too.
    pub fn listed_members_at_most(&self, cluster: u64) -> usize {
        let may_belong = |record: &MachineRecord| record.has_data_of(cluster) || record.disk.restored.is_some();
        self.select(|record| record.is_listed() && record.process.is_some() && may_belong(record)).len()
    }

    /// What a cluster that is seen for the first time has from a snapshot.
    pub fn inheritance_of(&self, state: &MemberState) -> Option<&Inheritance> {
        state.members.values().find_map(|member| self.machines.get(&member.host)?.disk.restored.as_ref())
    }

    /// Takes in a look, after the checks have compared it with the record.
    pub fn update(&mut self, look: Look) {
        for state in look.newest().into_values() {
            self.update_cluster(state, &look);
        }
        for (machine, state) in look.members() {
            self.update_disk(machine, state);
            if let Some(cluster) = self.clusters.get_mut(&state.cluster) {
                cluster.heard_at.insert(state.id, look.ended_at);
            }
        }
        if look.newest().len() > 1 {
            self.count("two clusters answer");
        }
        for event in &look.client_events {
            self.note_client_event(event);
        }
        let is_connected = self.network.cut_off.is_empty();
        for (machine, observation) in look.observations {
            let Some(process) = &mut self.machine(machine).process else { continue };
            let answers = matches!(observation, Observation::Member(_));
            let is_ready = matches!(&observation, Observation::Member(state) if state.is_ready);
            process.answers_since = process.answers_since.or(Some(look.ended_at)).filter(|_| answers && is_connected);
            process.ready_since = process.ready_since.or(Some(look.ended_at)).filter(|_| is_ready);
            process.observation = observation;
        }
        self.looked_at = look.began_at;
    }

    fn update_cluster(&mut self, state: &MemberState, look: &Look) {
        if !self.clusters.contains_key(&state.cluster) {
            self.add_cluster(state);
        }
        let flag_sizes = self.cluster_size_flags();
        let cluster = self.clusters.get_mut(&state.cluster).expect("it was just added");
        if state.applied_index < cluster.latest.applied_index {
            return;
        }
        let voters_before = cluster.latest.voters();
        let voters = state.voters();
        if !cluster.has_stored_size {
            // A leader stores its flag, but never less than the voters.
            for flag_size in flag_sizes {
                cluster.sizes.allow(flag_size.max(voters.len()));
                cluster.sizes.allow(flag_size.max(voters_before.len()));
            }
            cluster.has_stored_size = state.size.is_some_and(|size| cluster.sizes.values().contains(&size));
        }
        for (id, member) in &state.members {
            if let Entry::Vacant(unknown) = cluster.heard_at.entry(*id) {
                unknown.insert(look.ended_at);
                *cluster.additions.entry(member.host).or_default() += 1;
            }
        }
        cluster.latest = state.clone();
        voters.difference(&voters_before).for_each(|_| self.count("voter added"));
        voters_before.difference(&voters).for_each(|_| self.count("voter removed"));
    }

    fn add_cluster(&mut self, state: &MemberState) {
        let mut cluster = ClusterRecord { latest: state.clone(), ..ClusterRecord::default() };
        cluster.pauses.allow(false);
        if let Some(inheritance) = self.inheritance_of(state).cloned() {
            let size_min = self.cluster_size_flags().into_iter().min().unwrap_or(0).max(state.voters().len());
            inheritance.sizes.iter().for_each(|size| cluster.sizes.allow(size_min.max(*size)));
            cluster.writes = inheritance.writes;
            cluster.pauses.allow(true);
            self.count("cluster restored");
        } else {
            cluster.sizes.allow(state.voters().len());
            self.count("cluster founded");
        }
        self.clusters.insert(state.cluster, cluster);
    }

    /// The values of `--cluster-size` among the running servers.
    fn cluster_size_flags(&self) -> BTreeSet<usize> {
        let flag = |record: &MachineRecord| match record.process.as_ref()?.setup.mode {
            StartMode::Join { cluster_size } => Some(cluster_size),
            StartMode::Bootstrap(_) | StartMode::ForceNewCluster => None,
        };
        self.machines.values().filter_map(flag).collect()
    }

    fn update_disk(&mut self, machine: Machine, state: &MemberState) {
        let record = self.machine(machine);
        let Some(host) = record.process.as_ref().map(|process| process.setup.host) else { return };
        let known = record.disk.owner.take().filter(|owner| owner.cluster == state.cluster && owner.id == state.id);
        let mut owner = known.unwrap_or(Owner {
            cluster: state.cluster,
            id: state.id,
            machine,
            host,
            revision: 0,
            voters: BTreeSet::new(),
        });
        owner.revision = state.revision;
        owner.voters = state.voters();
        let is_misplaced = state.members.get(&state.id).is_some_and(|member| member.host != host);
        let is_duplicate = owner.machine != machine || is_misplaced;
        record.disk.owner = Some(owner);
        record.disk.restored = None;
        if is_duplicate {
            self.duplicate(state.cluster, state.revision);
        }
    }

    fn note_client_event(&mut self, event: &ClientEvent) {
        // A cluster that no look has found yet has promised nothing.
        match *event {
            ClientEvent::Written { cluster, key, revision, sent_at } => {
                let is_promised = self.promises(Promise::OneHistory);
                let Some(cluster) = self.clusters.get_mut(&cluster).filter(|_| is_promised) else { return };
                cluster.writes.add(key, Write { revision, sent_at });
                self.count("write acknowledged");
            }
            ClientEvent::Renewed { cluster, lease, sent_at } => {
                let Some(cluster) = self.clusters.get_mut(&cluster) else { return };
                cluster.leases.insert(lease, sent_at);
                self.count("lease renewed");
            }
            ClientEvent::Expired { .. } => {}
            ClientEvent::LookedUp { .. } => self.count("instance looked up"),
        }
    }
}
