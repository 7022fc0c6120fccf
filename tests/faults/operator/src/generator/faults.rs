//! Puts partitions, pauses and kills between any two actions, also in the middle of a task.

use rng::Rng;

use crate::action::{Action, DiskChange, Loss, Machine, Machines, Signal};

/// Inserts faults at or after the position `first`. Each ends a few actions later.
pub(super) fn insert(actions: &mut Vec<Action>, first: usize, machines: &Machines, rng: &mut Rng) {
    for _ in 0..rng.pick(&[0, 0, 1, 1, 2, 4]) {
        let position = rng.between_usize(first, actions.len());
        let Some(victim) = recently_started(&actions[..position], rng) else { continue };
        let (begin, end) = match rng.between_usize(1, 3) {
            1 => {
                let others = rng.between_usize(0, 2);
                let mut side = rng.some(machines, others);
                side.insert(victim);
                (Action::Partition(side), Action::Partition(Machines::new()))
            }
            2 => (Action::Signal(Signal::Freeze, victim), Action::Signal(Signal::Thaw, victim)),
            _ => (Action::Signal(Signal::Kill, victim), Action::Start(victim)),
        };
        // The longest time exceeds `DEAD_AFTER`, so that the autopilot acts.
        let lasting = Action::Wait(rng.pick(&[0, 500, 2500, 8000]));
        let delay = Action::Wait(100 * rng.between_usize(0, 12) as u64);
        let end_position = (position + rng.between_usize(0, 5)).min(actions.len());
        actions.splice(end_position..end_position, [lasting, end]);
        actions.splice(position..position, [delay, begin]);
    }
}

/// A fault that lasts until `doctor` must have noticed it. The operator then follows its advice.
pub(super) fn insert_consultation(actions: &mut Vec<Action>, first: usize, machines: &Machines, rng: &mut Rng) {
    if rng.percent(50) {
        return;
    }
    // Half of them meet a cluster that is whole, and the others whatever the tasks have made of it.
    let position = if rng.percent(50) { first } else { rng.between_usize(first, actions.len()) };
    let Some(victim) = recently_started(&actions[..position], rng) else { return };
    let others = rng.between_usize(0, 1);
    let mut side = rng.some(machines, others);
    side.insert(victim);
    let (begin, end) = match rng.pick(&[
        None,
        Some(Loss::All),
        Some(Loss::Inbound),
        Some(Loss::Outbound),
        Some(Loss::Large),
        Some(Loss::Large),
    ]) {
        Some(loss) => (Action::Impair(loss, side), Action::Partition(Machines::new())),
        None => (Action::Signal(Signal::Freeze, victim), Action::Signal(Signal::Thaw, victim)),
    };
    actions.splice(position..position, [begin, Action::Wait(21_000), Action::FollowDoctor, end, Action::Settle]);
}

/// Damages files of one or two members. With three members, one stays sound.
pub(super) fn insert_damage(actions: &mut Vec<Action>, position: usize, rng: &mut Rng) {
    let count = rng.pick(&[0, 1, 1, 2]);
    let victims = rng.some(&[1, 2, 3].into(), count);
    let mut damage =
        |machine: &Machine| Action::Disk(DiskChange::Damage(*machine, rng.between_usize(0, 999_999) as u64));
    let mut steps: Vec<Action> = victims.iter().map(&mut damage).collect();
    steps.extend(victims.iter().map(|machine| Action::Start(*machine)));
    // The first scrub begins a second after a start.
    steps.extend([Action::Wait(4000), Action::Settle].into_iter().filter(|_| count > 0));
    actions.splice(position..position, steps);
}

/// Prefers the machine that was started last, since it is most likely in the middle of something.
fn recently_started(actions: &[Action], rng: &mut Rng) -> Option<Machine> {
    let mut started = Vec::new();
    for action in actions {
        match action {
            Action::Start(machine) => started.push(*machine),
            Action::Bootstrap(_, machines) => started.extend(machines),
            _ => {}
        }
    }
    let last = *started.last()?;
    Some(if rng.percent(35) { last } else { rng.pick(&started) })
}
