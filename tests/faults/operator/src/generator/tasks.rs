//! What operators do to clusters. Each task has a careful way and careless ones, and knows of no fault of the product.

use super::Plan;
use crate::action::{Action, Command, DiskChange, MACHINES_MAX, Machine, Machines, Signal, Source, Tool};

pub(super) struct Task {
    pub name: &'static str,
    /// Tasks with many variants are chosen more often.
    pub weight: usize,
    pub plan: fn(&mut Plan),
}

pub(super) const TASKS: [Task; 18] = [
    Task { name: "flags", weight: 3, plan: change_flags },
    Task { name: "spares", weight: 3, plan: add_spares },
    Task { name: "scale up", weight: 2, plan: scale_up },
    Task { name: "scale down", weight: 1, plan: scale_down },
    Task { name: "remove", weight: 1, plan: remove_member },
    Task { name: "replace", weight: 2, plan: replace_machine },
    Task { name: "wipe", weight: 3, plan: wipe },
    Task { name: "clone", weight: 1, plan: clone_machine },
    Task { name: "swap", weight: 1, plan: swap_disks },
    Task { name: "roll back", weight: 1, plan: roll_back },
    Task { name: "twin", weight: 3, plan: start_twin },
    Task { name: "dns", weight: 2, plan: change_dns },
    Task { name: "redeploy", weight: 4, plan: redeploy },
    Task { name: "pause", weight: 1, plan: pause_autopilot },
    Task { name: "copy keys", weight: 2, plan: copy_keys },
    Task { name: "delete keys", weight: 2, plan: delete_keys },
    Task { name: "restore", weight: 2, plan: restore },
    Task { name: "force", weight: 1, plan: force_new_cluster },
];

/// Moves some or all members to the current release.
pub(super) fn upgrade(plan: &mut Plan) {
    let count = plan.rng.between_usize(0, plan.running.len());
    for machine in plan.rng.some(&plan.running, count) {
        plan.push(Action::Upgrade(machine));
        restart_with_other_flags(plan, machine);
    }
    if count == 0 {
        add_spares(plan);
    }
}

/// A rolling restart, which may end halfway.
fn change_flags(plan: &mut Plan) {
    let count = plan.rng.between_usize(1, plan.running.len());
    for machine in plan.rng.some(&plan.running, count) {
        restart_with_other_flags(plan, machine);
    }
}

fn restart_with_other_flags(plan: &mut Plan, machine: Machine) {
    let flags = plan.draw_flags();
    plan.push(Action::Flags(machine, flags));
    plan.push(Action::Signal(Signal::Stop, machine));
    plan.start(machine);
    plan.pause_for_a_while();
}

pub(super) fn add_spares(plan: &mut Plan) {
    let count = plan.rng.between_usize(1, 3);
    add_machines(plan, count);
}

fn add_machines(plan: &mut Plan, count: usize) {
    let added = plan.new_machines(count);
    if plan.rng.percent(60) {
        plan.list_also(&added);
    }
    plan.provision(&added);
}

fn scale_up(plan: &mut Plan) {
    plan.size = (plan.size + plan.rng.between_usize(1, 2)).min(5);
    let missing = plan.size.saturating_sub(plan.running.len());
    let is_size_first = plan.rng.percent(50);
    if !is_size_first {
        add_machines(plan, missing);
        plan.pause_for_a_while();
    }
    set_size(plan);
    if is_size_first {
        add_machines(plan, missing);
    }
}

/// The careless operator switches machines off without a look at which ones the autopilot has removed.
fn scale_down(plan: &mut Plan) {
    plan.size = plan.size.saturating_sub(plan.rng.between_usize(1, 2)).max(1);
    set_size(plan);
    plan.wait(0, 12_000);
    if plan.rng.percent(60) {
        let surplus: Machines = plan.running.iter().skip(plan.size).copied().collect();
        retire(plan, &surplus);
    }
}

fn set_size(plan: &mut Plan) {
    plan.push(Action::Command(Command::SetSize(plan.size)));
    if plan.rng.percent(50) {
        plan.push(Action::ClusterSize(plan.size));
    }
}

/// Stops machines for good, but never the last one.
fn retire(plan: &mut Plan, machines: &Machines) {
    if plan.running.is_subset(machines) {
        return;
    }
    stop(plan, machines);
    if plan.rng.percent(60) {
        plan.list(&plan.listed - machines);
    }
}

fn stop(plan: &mut Plan, machines: &Machines) {
    let signal = plan.rng.pick(&[Signal::Stop, Signal::Kill]);
    for machine in machines {
        plan.running.remove(machine);
        plan.push(Action::Signal(signal, *machine));
    }
}

fn remove_member(plan: &mut Plan) {
    let machine = plan.any_running();
    plan.push(Action::Command(Command::Remove(machine)));
    if plan.rng.percent(40) {
        retire(plan, &[machine].into());
    }
}

/// The machine that was given up may come back.
fn replace_machine(plan: &mut Plan) {
    let machine = plan.any_running();
    add_machines(plan, 1);
    plan.wait(0, 3000);
    retire(plan, &[machine].into());
    plan.wait(5000, 11_000);
    if plan.rng.percent(50) {
        plan.start(machine);
    }
}

fn wipe(plan: &mut Plan) {
    let count = plan.rng.pick(&[1, 1, 1, 2, 3]);
    let is_rolling = plan.rng.percent(60);
    for machine in plan.rng.some(&plan.running, count) {
        plan.push(Action::Disk(DiskChange::Wipe(machine)));
        plan.start(machine);
        if is_rolling {
            plan.pause_for_a_while();
        }
    }
}

/// Makes a new machine from the image of a member, or repairs a member with the files of another one.
fn clone_machine(plan: &mut Plan) {
    let from = plan.any_running();
    let to = plan.rng.between_usize(1, plan.used.len() + 1).min(MACHINES_MAX.into()) as Machine;
    plan.push(Action::Disk(DiskChange::Clone { from, to }));
    plan.start(from);
    plan.start(to);
}

/// Attaches two volumes to the wrong machines, and may notice it.
fn swap_disks(plan: &mut Plan) {
    let first = plan.any_running();
    let second = plan.rng.one(&plan.used);
    for _ in 0..plan.rng.pick(&[1, 2, 2]) {
        plan.push(Action::Disk(DiskChange::Swap(first, second)));
        plan.start(first);
        plan.start(second);
        plan.wait(1000, 5000);
    }
}

fn roll_back(plan: &mut Plan) {
    let machine = plan.any_running();
    plan.push(Action::Disk(DiskChange::Backup(machine)));
    plan.start(machine);
    plan.push(Action::Settle);
    plan.push(Action::Disk(DiskChange::RollBack(machine)));
    plan.start(machine);
}

/// Starts a second machine with the host name of a member, and perhaps with a copy of its disk.
fn start_twin(plan: &mut Plan) {
    let original = plan.any_running();
    let Some(twin) = plan.new_machines(1).pop_first() else { return };
    plan.push(Action::Rename(twin, original));
    if plan.rng.percent(20) {
        plan.push(Action::Disk(DiskChange::Clone { from: original, to: twin }));
        plan.start(original);
    }
    if plan.rng.percent(30) {
        plan.list_also(&[twin].into());
    }
    plan.wait(3000, 7000);
    plan.provision(&[twin].into());
    plan.wait(2000, 8000);
    if plan.rng.percent(50) {
        retire(plan, &[twin].into());
    }
}

/// Lets the name lead to too few machines, to stopped ones, or to addresses at which nothing has ever run.
fn change_dns(plan: &mut Plan) {
    let candidates = match plan.rng.between_usize(1, 3) {
        1 => plan.running.clone(),
        2 => plan.used.clone(),
        _ => (1..=MACHINES_MAX).collect(),
    };
    let count = plan.rng.between_usize(0, candidates.len());
    let listed = plan.rng.some(&candidates, count);
    plan.list(listed);
}

/// Installs the cluster again, on old or new machines and with any size. What is left of the old one may return.
fn redeploy(plan: &mut Plan) {
    let old = plan.running.clone();
    let size = plan.rng.pick(&[1, 1, 3]);
    let mut new = if plan.rng.percent(60) { plan.new_machines(size) } else { Machines::new() };
    if new.len() < size {
        new = (1..=size as Machine).collect();
    }
    if plan.rng.percent(65) {
        stop(plan, &old);
    }
    for machine in &new & &plan.used {
        plan.push(Action::Disk(DiskChange::Wipe(machine)));
    }
    plan.size = size;
    plan.push(Action::ClusterSize(size));
    plan.move_archive();
    if plan.rng.percent(50) {
        plan.list(new.clone());
    } else {
        plan.list_also(&new);
    }
    plan.provision(&new);
    plan.push(Action::Settle);
    if plan.rng.percent(75) {
        bring_back(plan, &old);
    }
}

fn bring_back(plan: &mut Plan, machines: &Machines) {
    plan.list_also(machines);
    machines.iter().for_each(|machine| plan.start(*machine));
}

/// The operator may forget to resume.
fn pause_autopilot(plan: &mut Plan) {
    plan.push(Action::Command(Command::Pause));
    if plan.rng.percent(40) {
        wipe(plan);
        plan.push(Action::Command(Command::Resume));
    }
}

fn copy_keys(plan: &mut Plan) {
    let tool = plan.rng.pick(&[Tool::Mirror, Tool::EtcdMirror, Tool::EtcdMirror, Tool::Import]);
    let is_paused = plan.rng.percent(30);
    plan.push(Action::Command(Command::CopyKeys { tool, is_paused }));
    plan.wait(0, 9000);
}

fn delete_keys(plan: &mut Plan) {
    plan.push(Action::Command(Command::DeleteAll));
}

/// Restores a snapshot on some or all machines. The others keep their data, or are wiped to join.
fn restore(plan: &mut Plan) {
    let source = plan.rng.pick(&[Source::Saved, Source::Staging]);
    if source == Source::Saved {
        plan.push(Action::Command(Command::SaveSnapshot));
        plan.wait(0, 2000);
    }
    let count = plan.rng.pick(&[1, 3]);
    let restored = plan.rng.some(&plan.running, count);
    let others = &plan.running - &restored;
    plan.push(Action::Disk(DiskChange::Restore(source, restored.clone())));
    plan.move_archive();
    if plan.rng.percent(50) {
        others.iter().for_each(|machine| plan.push(Action::Disk(DiskChange::Wipe(*machine))));
    }
    restored.iter().chain(&others).for_each(|machine| plan.start(*machine));
}

/// The manual says to wipe all other members first.
fn force_new_cluster(plan: &mut Plan) {
    let survivor = plan.any_running();
    let others = &plan.running - &[survivor].into();
    if plan.rng.percent(60) {
        others.iter().for_each(|machine| plan.push(Action::Disk(DiskChange::Wipe(*machine))));
    }
    plan.push(Action::Force(survivor));
    others.iter().for_each(|machine| plan.start(*machine));
}
