//! Carries out the operator's actions in the simulated world, and reports what its machines say.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use autopilot::stored;
use datadir::boot::{BootedMember, InitialMember};
use datadir::restore::{self, Bump, RestoreOptions};
use disk::{Disk, Open};
use node::Event;
use operator::{
    Backend, ClientEvent, Command, DiskChange, Machine, Machines, MemberState, Network, Observation, Outcome, Setup,
    Signal, Source,
};

use super::clients::ALL_KEYS;
use super::flags;
use super::requests::{NO_MEMBER, Response};
use super::tasks::Tasks;
use super::world::{DATA_DIR, Directory, Pid, Process, STAGING, World, host_of, name_of, peer_url};
use crate::operator::Change;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A service manager kills a server that takes longer to stop.
const STOP_MAX: Duration = Duration::from_secs(20);
const STAGING_START_MAX: Duration = Duration::from_secs(20);
/// This many of a thousand kills are power failures.
const POWER_FAILURE_PERMILLE: u64 = 400;

pub struct SimulatedMachines {
    pub tasks: Tasks,
    backups: BTreeMap<Machine, Directory>,
    saved_snapshot: Vec<u8>,
}

impl SimulatedMachines {
    pub fn new(seed: u64) -> SimulatedMachines {
        let tasks = Tasks::new(World::new(seed));
        tasks.spawn(None, tasks.clone().run_clients());
        SimulatedMachines { tasks, backups: BTreeMap::new(), saved_snapshot: Vec::new() }
    }

    fn pid(&self, machine: Machine) -> Response<Pid> {
        Ok(self.tasks.world().processes.get(&machine).ok_or(NO_MEMBER)?.pid)
    }

    /// Returns whether the condition came true in time.
    fn wait_until(&self, limit: Duration, is_met: impl Fn() -> bool) -> bool {
        let deadline = self.now() + limit;
        while !is_met() && self.now() < deadline {
            self.tasks.block_on(self.tasks.sleep(POLL_INTERVAL));
        }
        is_met()
    }

    fn stop(&self, pid: Pid) {
        let is_member = self.tasks.world().member(pid).map(|member| member.is_published = false).is_some();
        if is_member {
            self.tasks.world().notify(pid, Event::Stop);
            self.wait_until(STOP_MAX, || self.tasks.world().member(pid).is_none());
        }
        self.tasks.world().kill(pid.machine);
    }

    /// Runs the staging cluster just for as long as it is read.
    fn read_staging<T>(&self, is_paused: bool, read: impl AsyncFnOnce(Pid) -> Response<T>) -> T {
        let tasks = &self.tasks;
        let config = flags::config_of(&flags::joining_setup(STAGING, 1));
        let pid = tasks.start_server(STAGING, STAGING, Rc::new(config));
        let is_founded = self.wait_until(STAGING_START_MAX, || tasks.stored(pid).is_ok_and(|it| it.size.is_some()));
        assert!(is_founded, "the staging cluster has not started: {:?}", tasks.world().log(STAGING));
        let result = tasks.block_on(async {
            tasks.put(pid, "/staging".into(), "value".into(), 0).await?;
            tasks.change_settings(pid, |stored| stored.is_paused = is_paused).await?;
            read(pid).await
        });
        tasks.world().kill(STAGING);
        result.expect("the staging cluster has no faults")
    }

    fn restore(&self, database: &[u8], machines: &Machines) {
        let mut world = self.tasks.world();
        let member = |machine: &Machine| InitialMember { name: name_of(*machine), peer_urls: vec![peer_url(*machine)] };
        let token = format!("restored-{:x}", world.rng.next_u64());
        for machine in machines {
            let directory = Directory::empty(world.rng.next_u64());
            let snapshot = Path::new("/snapshot.db");
            let file = directory.disk.open(snapshot, Open::CreateNew { mode: 0o600 });
            file.and_then(|file| file.write_all_at(0, database)).expect("a disk without faults");
            let options = RestoreOptions {
                disk: Arc::new(directory.disk.clone()),
                snapshot: snapshot.into(),
                data_dir: DATA_DIR.into(),
                wal_dir: None,
                name: name_of(*machine),
                initial_cluster: machines.iter().map(member).collect(),
                initial_cluster_token: token.clone(),
                peer_urls: vec![peer_url(*machine)],
                skip_hash_check: true,
                bump: Bump::None,
            };
            restore::restore(&options).expect("a saved snapshot can be restored");
            world.directories.insert(*machine, directory);
        }
    }

    fn run_command(&mut self, via: Machine, command: &Command) -> Response<()> {
        let tasks = &self.tasks;
        let pid = self.pid(via)?;
        match command {
            Command::SetSize(size) => {
                let view = tasks.block_on(tasks.current_view(pid, super::requests::REQUEST_TIMEOUT))?;
                let voters: Vec<u64> = view.members().voters().map(|voter| voter.id).collect();
                tasks.block_on(tasks.change_settings(pid, |stored| stored.resize(*size, voters.clone())))
            }
            Command::Pause => tasks.block_on(tasks.change_settings(pid, |stored| stored.is_paused = true)),
            Command::Resume => tasks.block_on(tasks.change_settings(pid, |stored| stored.is_paused = false)),
            Command::Remove(host) => {
                let named = tasks.members(pid)?.into_iter().find(|member| host_of(&member.peer_urls[0]) == *host);
                tasks.block_on(tasks.change_members(pid, Change::Remove(named.ok_or(NO_MEMBER)?.id))).map(drop)
            }
            Command::SaveSnapshot => {
                self.saved_snapshot = tasks.block_on(tasks.save_snapshot(pid))?;
                Ok(())
            }
            Command::DeleteAll => tasks.block_on(tasks.delete_all(pid)),
            Command::CopyKeys { tool, is_paused } => {
                let keys =
                    self.read_staging(*is_paused, async |staging| tasks.range(staging, ALL_KEYS, ALL_KEYS).await);
                tasks.block_on(tasks.copy_keys(pid, keys.kvs, *tool))
            }
        }
    }
}

impl Drop for SimulatedMachines {
    fn drop(&mut self) {
        self.tasks.end_all();
    }
}

impl Backend for SimulatedMachines {
    fn now(&self) -> Duration {
        self.tasks.now()
    }

    fn wait(&mut self, duration: Duration) {
        self.tasks.block_on(self.tasks.sleep(duration));
    }

    fn start(&mut self, machine: Machine, setup: &Setup) {
        self.tasks.start_server(machine, setup.host, Rc::new(flags::config_of(setup)));
    }

    fn signal(&mut self, machine: Machine, signal: Signal) {
        self.tasks.world().begin_losses();
        if let (Signal::Stop, Ok(pid)) = (signal, self.pid(machine)) {
            self.stop(pid);
        }
        let mut world = self.tasks.world();
        match signal {
            Signal::Freeze => world.freeze(machine),
            Signal::Thaw => world.thaw(machine),
            Signal::Kill if world.rng.permille(POWER_FAILURE_PERMILLE) => world.cut_power(machine),
            Signal::Kill | Signal::Stop => world.kill(machine),
        }
        if matches!(signal, Signal::Kill | Signal::Stop) {
            world.exits.remove(&machine);
        }
    }

    fn change_disk(&mut self, change: &DiskChange) {
        let copy_of = |machine: &Machine| {
            let seed = self.tasks.world().rng.next_u64();
            self.tasks.world().directory(*machine).copy(seed)
        };
        let seed = self.tasks.world().rng.next_u64();
        let attached = match change {
            DiskChange::Wipe(machine) => vec![(*machine, Directory::empty(seed))],
            DiskChange::Damage(..) => panic!("only `sim --damage` simulates repairs"),
            DiskChange::Clone { from, to } => vec![(*to, copy_of(from))],
            DiskChange::Swap(first, second) => vec![(*first, copy_of(second)), (*second, copy_of(first))],
            DiskChange::RollBack(machine) => vec![(*machine, self.backups[machine].copy(seed))],
            DiskChange::Backup(machine) => return drop(self.backups.insert(*machine, copy_of(machine))),
            DiskChange::Restore(Source::Saved, machines) => return self.restore(&self.saved_snapshot, machines),
            DiskChange::Restore(Source::Staging, machines) => {
                let database = self.read_staging(true, async |staging| self.tasks.save_snapshot(staging).await);
                return self.restore(&database, machines);
            }
        };
        self.tasks.world().directories.extend(attached);
    }

    fn set_network(&mut self, network: &Network) {
        let mut world = self.tasks.world();
        world.network = network.clone();
        world.begin_losses();
    }

    fn command(&mut self, via: Machine, command: &Command) -> Outcome {
        if self.run_command(via, command).is_ok() { Outcome::Done } else { Outcome::Unknown }
    }

    fn observe(&mut self) -> BTreeMap<Machine, Observation> {
        let world = self.tasks.world();
        let running = world.processes.iter().map(|(machine, process)| (*machine, observe(process)));
        running.chain(world.exits.clone()).collect()
    }

    fn take_client_events(&mut self) -> Vec<ClientEvent> {
        std::mem::take(&mut self.tasks.world().client_events)
    }

    fn read_keys(&mut self, via: Machine) -> Option<BTreeSet<u64>> {
        self.tasks.block_on(self.tasks.written_keys(self.pid(via).ok()?)).ok()
    }

    fn messages(&mut self, machine: Machine) -> String {
        let log = self.tasks.world().log(machine).clone();
        let mut lines: Vec<String> = log.iter().map(|(message, reason)| format!("{message}: {reason}")).collect();
        let report = self.pid(machine).and_then(|pid| self.tasks.own_report(pid)).unwrap_or_default();
        lines.extend(report.status.unwrap_or_default().notes);
        lines.join("\n")
    }
}

fn observe(process: &Process) -> Observation {
    let serving = process.member.as_ref().filter(|member| member.is_published && process.frozen.is_none());
    serving.map_or(Observation::Waiting, |member| {
        Observation::Member(state_of(&member.booted, member.autopilot.is_ready()))
    })
}

fn state_of(booted: &BootedMember, is_ready: bool) -> MemberState {
    let view = booted.reader.view();
    let value = |key| view.kv().get_kv(key, 0).expect("a readable database").map(|pair| pair.value);
    let member = |member: &state::members::Member| {
        (member.id, operator::Member { host: host_of(&member.peer_urls[0]), is_learner: member.is_learner })
    };
    MemberState {
        cluster: booted.cluster_id,
        id: booted.member_id,
        is_ready,
        applied_index: view.applied_entry().index,
        is_consistent: true,
        members: view.members().iter().map(member).collect(),
        revision: view.revision(),
        // `compare` has the hashes.
        hash: None,
        size: value(stored::SIZE).and_then(|text| stored::parse_size(&String::from_utf8_lossy(&text)).ok()),
        is_paused: value(stored::PAUSED).is_some_and(|text| text == "true"),
    }
}
