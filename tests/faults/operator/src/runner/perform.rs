//! Passes each action to the backend, and enters it in the record.

use std::time::Duration;

use super::{Runner, SETTLE_MAX};
use crate::action::{Action, Command, DiskChange, Flags, Loss, Machine, Machines, Program, Signal, Source};
use crate::backend::{Observation, Outcome, Setup, StartMode};
use crate::checks::Failure;
use crate::record::{Disk, Harm, Inheritance, MachineRecord, Process};

/// The operator waits this long for a member that can take a command.
const RETRY_FOR: Duration = Duration::from_secs(5);

/// A member applies entries before its commit index is durable, and `--force-new-cluster` drops all beyond that index.
const COMMIT_INDEX_DURABLE_AFTER: Duration = Duration::from_secs(2);

impl Runner<'_> {
    pub(super) fn perform(&mut self, action: &Action) -> Result<(), Failure> {
        self.note(action);
        self.record.track_forced_cluster(action);
        let has_begun = !self.record.programs.is_empty();
        match action {
            Action::Start(machine) => self.start(*machine),
            Action::Bootstrap(..) | Action::Ipv6(_) if has_begun => {}
            Action::Bootstrap(program, machines) => self.bootstrap(*program, machines),
            Action::Force(machine) => self.force(*machine)?,
            Action::Signal(signal, machine) => {
                self.count_signal(*machine, *signal);
                self.signal(*machine, *signal);
            }
            Action::Flags(machine, flags) => self.record.machine(*machine).flags = flags.clone(),
            Action::ClusterSize(size) => self.record.cluster_size = *size,
            Action::MoveArchive => self.backend.move_archive(),
            Action::Upgrade(machine) => self.record.machine(*machine).program = Program::Current,
            Action::Downgrade(machine) => self.record.machine(*machine).program = Program::Previous,
            Action::Rename(machine, host) => self.record.machine(*machine).host = *host,
            Action::Disk(change) => self.change_disk(change)?,
            Action::Dns(machines) => self.list(machines),
            Action::Ipv6(machines) => {
                self.record.network.ipv6 = machines.clone();
                self.backend.set_network(&self.record.network);
            }
            Action::Partition(machines) => self.partition(Loss::All, machines),
            Action::Impair(loss, machines) => self.partition(*loss, machines),
            Action::FollowDoctor => self.follow_doctor()?,
            Action::Command(command) => self.command(command)?,
            Action::Wait(millis) => return self.wait_until(Duration::from_millis(*millis), |_| false).map(drop),
            Action::Settle => return self.settle(),
        }
        self.changed_at = self.now();
        self.record.clusters.values_mut().for_each(|cluster| cluster.additions.clear());
        Ok(())
    }

    pub(super) fn start(&mut self, machine: Machine) {
        self.start_in_mode(machine, StartMode::Join { cluster_size: self.record.cluster_size });
    }

    fn start_in_mode(&mut self, machine: Machine, mode: StartMode) {
        let now = self.now();
        let record = self.record.machine(machine);
        if record.process.is_some() {
            return;
        }
        // Other programs keep their defaults: what their flags do to each other is not the fault of this one.
        let flags = if record.program == Program::Current { record.flags.clone() } else { Flags::new() };
        let setup = Setup { program: record.program, host: record.host, mode, flags };
        // etcd runs with any directory, and nothing tells a twin that its copy is not the original.
        let can_tell = |host: Machine| host != setup.host && !setup.program.is_etcd();
        let duplicated = record.disk.owner.clone().filter(|owner| owner.machine != machine && !can_tell(owner.host));
        record.disk.first_started_at.get_or_insert(now);
        record.process = Some(Process {
            setup: setup.clone(),
            started_at: now,
            is_frozen: false,
            observation: Observation::Waiting,
            answers_since: None,
            ready_since: None,
        });
        if let Some(owner) = duplicated {
            self.record.duplicate(owner.cluster, owner.revision);
        }
        if setup.host != machine {
            self.record.count("twin started");
        }
        let has_other_flags =
            |other: &MachineRecord| other.process.as_ref().is_some_and(|it| it.setup.flags != setup.flags);
        if !self.record.select(has_other_flags).is_empty() {
            self.record.count("flags differ");
        }
        self.record.programs.insert(setup.program);
        self.backend.start(machine, &setup);
    }

    fn bootstrap(&mut self, program: Program, machines: &Machines) {
        for machine in machines {
            self.record.machine(*machine).program = program;
            if program.is_etcd() {
                self.start_in_mode(*machine, StartMode::Bootstrap(machines.clone()));
            } else {
                self.start(*machine);
            }
        }
    }

    fn force(&mut self, machine: Machine) -> Result<(), Failure> {
        let stops_cleanly = self.record.machines[&machine].state().is_some();
        self.signal(machine, Signal::Stop);
        self.look()?;
        let own = self.record.machines[&machine].disk.owner.clone();
        let Some(owner) = own.filter(|owner| owner.host == machine) else { return Ok(()) };
        let may_have_data = |other: &MachineRecord| {
            other.has_data_of(owner.cluster) || (other.disk.owner.is_none() && other.disk.first_started_at.is_some())
        };
        if self.record.select(may_have_data).len() > 1 {
            self.record.harms.insert(Harm::Forked);
        }
        if let Some(cluster) = self.record.clusters.get_mut(&owner.cluster) {
            cluster.rewind(owner.revision);
            if !stops_cleanly {
                let heard_at = cluster.heard_at.get(&owner.id).copied().unwrap_or_default();
                cluster.writes.keep_sent_before(heard_at.saturating_sub(COMMIT_INDEX_DURABLE_AFTER));
            }
        }
        self.start_in_mode(machine, StartMode::ForceNewCluster);
        let is_alone =
            |runner: &mut Self| runner.record.machines[&machine].state().is_some_and(|it| it.members.len() == 1);
        if self.wait_until(SETTLE_MAX, is_alone)? {
            self.record.count("new cluster forced");
        } else {
            // Nobody knows how far it got.
            self.record.harms.insert(Harm::Forked);
        }
        self.signal(machine, Signal::Stop);
        self.start(machine);
        Ok(())
    }

    fn count_signal(&mut self, machine: Machine, signal: Signal) {
        match signal {
            _ if self.record.machines[&machine].process.is_none() => {}
            Signal::Kill => self.record.count("killed"),
            Signal::Freeze => self.record.count("frozen"),
            Signal::Stop | Signal::Thaw => {}
        }
    }

    pub(super) fn signal(&mut self, machine: Machine, signal: Signal) {
        let record = self.record.machine(machine);
        let Some(was_frozen) = record.process.as_ref().map(|process| process.is_frozen) else { return };
        let signal = match (signal, was_frozen) {
            (Signal::Freeze, true) | (Signal::Thaw, false) => return,
            (Signal::Stop, true) => Signal::Kill,
            _ => signal,
        };
        record.disturb();
        match (signal, &mut record.process) {
            (Signal::Freeze | Signal::Thaw, Some(process)) => {
                process.is_frozen = signal == Signal::Freeze;
                process.observation = Observation::Waiting;
            }
            _ => record.process = None,
        }
        self.summaries.remove(&machine);
        self.backend.signal(machine, signal);
    }

    fn change_disk(&mut self, change: &DiskChange) -> Result<(), Failure> {
        let is_possible = match change {
            DiskChange::Clone { .. } | DiskChange::Swap(..) => change.machines().len() == 2,
            DiskChange::RollBack(machine) => self.record.machines[machine].backup.is_some(),
            DiskChange::Restore(source, machines) => {
                !machines.is_empty() && (*source == Source::Staging || self.record.snapshot.is_some())
            }
            DiskChange::Damage(machine, _) => self.record.can_repair(*machine),
            DiskChange::Wipe(_) | DiskChange::Backup(_) => true,
        };
        if !is_possible {
            return Ok(());
        }
        // The record should know what the directories hold.
        if self.record.looked_at < self.now() {
            self.look()?;
        }
        change.machines().into_iter().for_each(|machine| self.signal(machine, Signal::Kill));
        self.backend.change_disk(change);
        self.record_disk_change(change);
        Ok(())
    }

    fn record_disk_change(&mut self, change: &DiskChange) {
        let disk_of = |machine: &Machine| self.record.machines[machine].disk.clone();
        let (event, attached) = match change {
            DiskChange::Wipe(machine) => ("wiped", vec![(*machine, Disk::default())]),
            DiskChange::Damage(..) => return self.record.count("file damaged"),
            DiskChange::Clone { from, to } => ("cloned", vec![(*to, disk_of(from))]),
            DiskChange::Swap(first, second) => ("swapped", vec![(*first, disk_of(second)), (*second, disk_of(first))]),
            DiskChange::Backup(machine) => {
                let backup = disk_of(machine);
                self.record.machine(*machine).backup = Some(backup);
                return;
            }
            DiskChange::RollBack(machine) => {
                let backup = self.record.machines[machine].backup.clone().unwrap_or_default();
                self.record.roll_back(&backup);
                ("rolled back", vec![(*machine, backup)])
            }
            DiskChange::Restore(source, machines) => {
                let restored = match source {
                    Source::Saved => self.record.snapshot.clone(),
                    Source::Staging => Some(Inheritance { sizes: [1].into(), ..Inheritance::default() }),
                };
                let disk = Disk { restored, ..Disk::default() };
                ("snapshot restored", machines.iter().map(|machine| (*machine, disk.clone())).collect())
            }
        };
        let attached_at = self.now();
        for (machine, disk) in attached {
            let record = self.record.machine(machine);
            record.disk = Disk { attached_at, ..disk };
            if !matches!(change, DiskChange::RollBack(_)) {
                record.program = Program::Current;
            }
        }
        self.record.count(event);
    }

    fn list(&mut self, machines: &Machines) {
        if !self.record.clusters.is_empty() && *machines != self.record.network.listed {
            self.record.count("DNS changed");
        }
        self.record.network.listed = machines.clone();
        self.backend.set_network(&self.record.network);
        let now = self.now();
        for (machine, record) in &mut self.record.machines {
            record.listed_since = record.listed_since.or(Some(now)).filter(|_| machines.contains(machine));
        }
    }

    fn partition(&mut self, loss: Loss, machines: &Machines) {
        if *machines == self.record.network.cut_off && loss == self.record.network.loss {
            return;
        }
        if !machines.is_empty() {
            self.record.count(if loss == Loss::All { "partition" } else { "some packets lost" });
        }
        self.record.network.loss = loss;
        self.record.network.cut_off = machines.clone();
        self.record.machines.values_mut().for_each(MachineRecord::disturb);
        self.backend.set_network(&self.record.network);
    }

    fn command(&mut self, command: &Command) -> Result<(), Failure> {
        let is_suitable = |record: &MachineRecord| {
            let is_voter = record.state().is_some_and(|state| state.voters().contains(&state.id));
            record.is_listed() && record.is_ready() && is_voter
        };
        self.look()?;
        if self.record.select(is_suitable).is_empty() {
            self.wait_until(RETRY_FOR, |runner| !runner.record.select(is_suitable).is_empty())?;
        }
        let candidates: Vec<Machine> = self.record.select(is_suitable).into_iter().collect();
        if candidates.is_empty() {
            self.note("    no member is ready for it");
            return Ok(());
        }
        // Any choice will do that varies between commands and repeats in a replay.
        let via = candidates[self.trace.len() % candidates.len()];
        let Some(state) = self.record.machines[&via].state().cloned() else { return Ok(()) };
        let outcome = self.backend.command(via, command);
        self.note(format_args!("    through machine {via}: {outcome:?}"));
        self.record.note_command(&state, command, outcome, self.backend.now());
        if outcome == Outcome::Done {
            self.record.count(event_of(command));
        }
        Ok(())
    }
}

fn event_of(command: &Command) -> &'static str {
    match command {
        Command::SetSize(_) => "size set",
        Command::Pause => "autopilot paused",
        Command::Resume => "autopilot resumed",
        Command::Remove(_) => "member removed by hand",
        Command::SaveSnapshot => "snapshot saved",
        Command::DeleteAll => "keys deleted",
        Command::CopyKeys { .. } => "keys copied",
    }
}
