//! Makes a list of actions from a seed.
//!
//! This is swarm testing: a seed enables only a few tasks, kinds of faults and flags, so that these meet each other
//! often. The list is made before it runs, from what the operator believes, and so it is the same for each run.

mod faults;
mod tasks;

use rng::Rng;

use self::tasks::TASKS;
use crate::action::{Action, DiskChange, Flags, MACHINES_MAX, Machine, Machines, Program, Signal};

/// What a backend can do, beyond the actions that all must support.
#[derive(Clone, Debug, Default)]
pub struct Abilities {
    /// The flags that may vary, each with values that are harmless on their own.
    pub flags: Vec<(String, Vec<String>)>,
    /// The programs other than the current one.
    pub programs: Vec<Program>,
    /// The names of tasks that the generator must leave out.
    pub unsupported_tasks: Vec<&'static str>,
    /// Whether its servers repair themselves after [`DiskChange::Damage`].
    pub can_damage: bool,
    /// Whether it can run `etcdctl doctor`, and drop only some packets.
    pub has_doctor: bool,
    /// Whether its servers share an archive.
    pub has_archive: bool,
}

impl Abilities {
    pub(crate) fn supports(&self, task: &str) -> bool {
        !self.unsupported_tasks.contains(&task)
    }

    #[cfg(test)]
    pub(crate) fn sample() -> Abilities {
        let flag = |name: &str| (name.to_owned(), vec!["2".to_owned(), "3".to_owned()]);
        let programs = vec![Program::Previous, Program::Etcd35, Program::Etcd37];
        Abilities {
            flags: vec![flag("a"), flag("b")],
            programs,
            unsupported_tasks: Vec::new(),
            can_damage: true,
            has_doctor: true,
            has_archive: true,
        }
    }
}

/// The actions so far, and the state that the operator expects after them.
struct Plan {
    rng: Rng,
    /// Flags have their own numbers, so that a new flag changes no other choice of a seed.
    flags_rng: Rng,
    actions: Vec<Action>,
    size: usize,
    /// The machines that should run. There is at least one.
    running: Machines,
    listed: Machines,
    /// The machines that were ever started.
    used: Machines,
    /// The flags that vary in this run.
    flags: Vec<(String, Vec<String>)>,
    has_archive: bool,
}

pub fn generate(seed: u64, abilities: &Abilities) -> Vec<Action> {
    for name in &abilities.unsupported_tasks {
        assert!(TASKS.iter().any(|task| task.name == *name), "there is no task {name:?}");
    }
    let mut plan = Plan::new(seed, abilities);
    let is_mixed = !abilities.programs.is_empty() && plan.rng.percent(25);
    let program = if is_mixed { plan.rng.pick(&abilities.programs) } else { Program::Current };
    plan.deploy(program);
    let deployed_len = plan.actions.len();
    if is_mixed {
        tasks::upgrade(&mut plan);
    }

    let supported = TASKS.iter().filter(|task| abilities.supports(task.name));
    let weighted: Vec<_> = supported.flat_map(|task| std::iter::repeat_n(task, task.weight)).collect();
    let enabled: Vec<_> = (0..plan.rng.between_usize(2, 3)).map(|_| plan.rng.pick(&weighted)).collect();
    let mut chosen = enabled.clone();
    chosen.extend((0..plan.rng.between_usize(0, 2)).map(|_| plan.rng.pick(&enabled)));
    for task in plan.rng.shuffled(chosen) {
        (task.plan)(&mut plan);
        plan.pause_for_a_while();
    }

    // Mostly the first cluster may form in peace, since all else needs it.
    let first_fault = if plan.rng.percent(15) { 1 } else { deployed_len };
    faults::insert(&mut plan.actions, first_fault, &plan.used, &mut plan.rng);
    if abilities.has_doctor && first_fault == deployed_len {
        faults::insert_consultation(&mut plan.actions, deployed_len, &plan.used, &mut Rng(seed.rotate_left(16)));
    }
    if abilities.can_damage && first_fault == deployed_len {
        faults::insert_damage(&mut plan.actions, deployed_len, &mut Rng(seed.rotate_left(32)));
    }
    plan.actions
}

impl Plan {
    fn new(seed: u64, abilities: &Abilities) -> Plan {
        let mut rng = Rng(seed);
        let size = rng.pick(&[1, 3, 3, 3, 3, 3, 3, 5]);
        let share_percent = rng.pick(&[0, 25, 75, 100]);
        let mut flags_rng = Rng(!seed);
        let flags = abilities.flags.iter().filter(|_| flags_rng.percent(share_percent)).cloned().collect();
        let first: Machines = (1..=size as Machine).collect();
        Plan {
            rng,
            flags_rng,
            actions: Vec::new(),
            size,
            running: first.clone(),
            listed: first.clone(),
            used: first,
            flags,
            has_archive: abilities.has_archive,
        }
    }

    /// Founds the first cluster.
    fn deploy(&mut self, program: Program) {
        let first = self.running.clone();
        let ipv6 = match self.rng.between_usize(1, 4) {
            1 => first.clone(),
            2 => self.unused(),
            3 => self.rng.some(&(1..=MACHINES_MAX).collect(), 4),
            _ => Machines::new(),
        };
        self.push(Action::Ipv6(ipv6));
        self.push(Action::ClusterSize(self.size));
        self.push(Action::Dns(first.clone()));
        if program == Program::Current {
            self.provision(&first);
            self.interrupt_founding();
        } else {
            self.push(Action::Bootstrap(program, first));
        }
        self.push(Action::Settle);
        if self.rng.percent(25) {
            tasks::add_spares(self);
            self.push(Action::Settle);
        }
    }

    fn interrupt_founding(&mut self) {
        for _ in 0..self.rng.pick(&[0, 0, 0, 0, 0, 1, 2, 3]) {
            let machine = self.any_running();
            let loses_disk = self.rng.percent(50);
            self.wait(0, 800);
            self.push(if loses_disk {
                Action::Disk(DiskChange::Wipe(machine))
            } else {
                Action::Signal(Signal::Kill, machine)
            });
            self.start(machine);
        }
    }

    fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    fn unused(&self) -> Machines {
        (1..=MACHINES_MAX).filter(|machine| !self.used.contains(machine)).collect()
    }

    /// At most `count` machines that were never started.
    fn new_machines(&mut self, count: usize) -> Machines {
        self.unused().into_iter().take(count).collect()
    }

    fn any_running(&mut self) -> Machine {
        self.rng.one(&self.running)
    }

    fn draw_flags(&mut self) -> Flags {
        let mut drawn = Flags::new();
        for (name, values) in &self.flags {
            if self.flags_rng.percent(70) {
                drawn.insert(name.clone(), self.flags_rng.pick(values));
            }
        }
        drawn
    }

    fn start(&mut self, machine: Machine) {
        self.running.insert(machine);
        self.used.insert(machine);
        self.push(Action::Start(machine));
    }

    /// Starts machines whose configuration may differ from that of the others.
    fn provision(&mut self, machines: &Machines) {
        for machine in self.rng.shuffled(machines) {
            if !self.flags.is_empty() && self.rng.percent(75) {
                let flags = self.draw_flags();
                self.push(Action::Flags(*machine, flags));
            }
            self.start(*machine);
        }
    }

    /// The manual says to give each new or restored cluster an archive of its own. Members found no cluster if their archive has
    /// data, so only this lets the other safeguards against a second cluster show.
    fn move_archive(&mut self) {
        if self.has_archive && self.flags_rng.percent(75) {
            self.push(Action::MoveArchive);
        }
    }

    fn list(&mut self, machines: Machines) {
        self.listed = machines.clone();
        self.push(Action::Dns(machines));
    }

    fn list_also(&mut self, machines: &Machines) {
        self.list(&self.listed | machines);
    }

    /// A careful operator waits for the result, and a careless one doesn't.
    fn pause_for_a_while(&mut self) {
        let action = if self.rng.percent(75) { Action::Settle } else { Action::Wait(self.millis(0, 3000)) };
        self.push(action);
    }

    fn millis(&mut self, from: usize, to: usize) -> u64 {
        100 * self.rng.between_usize(from / 100, to / 100) as u64
    }

    fn wait(&mut self, millis_from: usize, millis_to: usize) {
        let millis = self.millis(millis_from, millis_to);
        self.push(Action::Wait(millis));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::format_actions;

    fn text_of_many_seeds(abilities: &Abilities) -> String {
        (0..300).map(|seed| format_actions(&generate(seed, abilities)) + "; ").collect()
    }

    #[test]
    fn the_seeds_have_every_kind_of_action() {
        let text = text_of_many_seeds(&Abilities::sample());
        let kinds = "start, bootstrap previous, bootstrap etcd-3.5, bootstrap etcd-3.7, force, stop, kill, freeze, \
            thaw, flags, cluster-size, move-archive, upgrade, rename, wipe, damage, clone, swap, backup, roll-back, restore saved, \
            restore staging, dns, ipv6, partition, impair large, impair inbound, follow-doctor, set-size, pause, resume, remove, save, delete-all, copy mirror, \
            copy etcd-mirror, copy import, wait, settle";
        for kind in kinds.split(", ") {
            assert!(text.contains(&format!("; {kind}")), "{kind}");
        }
    }

    #[test]
    fn what_a_backend_lacks_is_left_out() {
        let text = text_of_many_seeds(&Abilities { unsupported_tasks: vec!["twin", "force"], ..Abilities::default() });
        for kind in ["rename", "force", "bootstrap", "move-archive", "="] {
            assert!(!text.contains(kind), "{kind}");
        }
    }
}
