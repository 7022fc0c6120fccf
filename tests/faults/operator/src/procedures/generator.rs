//! Composes procedures from a seed.
//!
//! The procedures follow the public manuals and scripts of the products that they name, and vary what those leave to
//! the operator. Each begins with all members running, and ends with a `Write` at all members.

use rng::Rng;

use super::step::{Disk, Identity, Launch, Manner, Part, Placement, Restore, Source, Step, Tools};
use super::text::LAYOUTS;
use crate::action::{Machine, Machines};

/// A procedure, with its weights for one member and for three.
type Row = (fn(&mut Plan), usize, usize);

const PROCEDURES: [Row; 15] = [
    (roll_back_upgrade, 3, 2),
    (restore_nightly_copy, 5, 2),
    (put_back_a_part, 3, 2),
    (delete_a_part, 3, 2),
    (restore_everywhere, 4, 3),
    (restore_one_and_rejoin, 2, 2),
    (restore_from_database, 2, 1),
    (force_new_cluster, 2, 2),
    (replace_member, 0, 2),
    (borrow_database, 0, 3),
    (run_etcd_in_between, 2, 2),
    (maintain_offline, 2, 1),
    (rename_directories, 2, 1),
    (run_out_of_disk, 2, 2),
    (return_after_downtime, 0, 3),
];

pub fn generate(seed: u64) -> Vec<Step> {
    let mut rng = Rng(seed);
    let has_three = rng.percent(40);
    let all = if has_three { Machines::from([1, 2, 3]) } else { Machines::from([1]) };
    let mut plan = Plan { rng, all, steps: Vec::new() };
    plan.steps.extend(has_three.then_some(Step::ThreeMembers));
    // The layouts take turns, so that a few seeds cover all of them.
    plan.add(Step::Layout(LAYOUTS[(seed % LAYOUTS.len() as u64) as usize].0));
    if plan.rng.percent(40) {
        plan.add(Step::FrequentSnapshots);
    }
    plan.write();
    let weighted = |&(procedure, one, three): &Row| vec![procedure; if has_three { three } else { one }];
    let choices: Vec<fn(&mut Plan)> = PROCEDURES.iter().flat_map(weighted).collect();
    for _ in 0..plan.rng.between_usize(2, if has_three { 2 } else { 4 }) {
        plan.rng.pick(&choices)(&mut plan);
    }
    // What a procedure leaves behind may only show at the next start.
    if plan.rng.percent(40) {
        plan.halt(&plan.all.clone());
        plan.resume(&plan.all.clone());
    }
    plan.steps
}

struct Plan {
    rng: Rng,
    all: Machines,
    steps: Vec<Step>,
}

impl Plan {
    fn add(&mut self, step: Step) {
        self.steps.push(step);
    }

    fn write(&mut self) {
        let count = self.rng.pick(&[1, 3, 12]);
        self.add(Step::Write(count));
    }

    fn maybe_flush(&mut self) {
        if self.rng.percent(60) {
            self.add(Step::Flush);
        }
    }

    fn halt(&mut self, machines: &Machines) {
        let step = if self.rng.percent(75) { Step::Stop } else { Step::Kill };
        self.add(step(machines.clone()));
    }

    fn resume(&mut self, machines: &Machines) {
        self.add(Step::Start(machines.clone(), Launch::Usual));
        self.write();
    }

    fn one(&mut self) -> Machine {
        self.rng.one(&self.all)
    }

    fn one_or_all(&mut self) -> Machines {
        if self.rng.percent(50) { self.all.clone() } else { [self.one()].into() }
    }

    fn tools(&mut self) -> Tools {
        self.rng.pick(&[Tools::Ours, Tools::Ours, Tools::Etcd])
    }

    fn manner(&mut self) -> Manner {
        self.rng.pick(&[Manner::Replace, Manner::Refill, Manner::Overwrite])
    }

    fn delete(&mut self, machines: &Machines, parts: Vec<Part>) {
        let manner = self.rng.pick(&[Manner::Replace, Manner::Refill]);
        self.add(Step::Delete(machines.clone(), parts, manner));
    }

    /// Many scripts know only the two directories of etcd.
    fn whole_or_known_parts(&mut self) -> Vec<Part> {
        self.rng.pick(&[vec![Part::All], vec![Part::Member], vec![Part::Snap, Part::Log], vec![Part::Snap, Part::Log]])
    }

    fn put_back(&mut self, machines: &Machines) {
        let (parts, manner) = (self.whole_or_known_parts(), self.manner());
        self.add(Step::PutBack(machines.clone(), parts, manner));
    }

    fn save(&mut self) {
        let step = Step::Save(self.one(), self.tools());
        self.add(step);
        if self.rng.percent(30) {
            let tools = self.tools();
            self.add(Step::Inspect(tools));
        }
    }

    /// k3s and rke2 rename the old directory, kubespray and Bitnami delete it, and other scripts restore elsewhere.
    fn restore(&mut self, machines: &Machines, source: Source) {
        let is_direct = source != Source::InPlace && self.rng.percent(30);
        if is_direct && self.rng.percent(50) {
            self.add(Step::MoveAway(machines.clone()));
        } else if is_direct {
            self.add(Step::Delete(machines.clone(), vec![Part::All], Manner::Replace));
        }
        let placement = if is_direct { Placement::Direct } else { Placement::Copied(self.manner()) };
        let identity = self.rng.pick(&[Identity::SameToken, Identity::SameToken, Identity::NewToken, Identity::Bumped]);
        let tools = self.tools();
        self.add(Step::Restore(machines.clone(), Restore { source, identity, placement, tools }));
    }

    fn rejoin(&mut self, machine: Machine) {
        let parts = self.whole_or_known_parts();
        self.delete(&[machine].into(), parts);
        self.add(Step::Rejoin(machine));
        self.add(Step::Write(1));
    }

    fn rejoin_all_but(&mut self, survivor: Machine) {
        for machine in self.all.clone().into_iter().filter(|machine| *machine != survivor) {
            self.rejoin(machine);
        }
    }

    /// Copies the members while they are stopped, or while they run without writes.
    fn back_up(&mut self, machines: &Machines) {
        let is_cold = self.rng.percent(60);
        if is_cold {
            self.halt(machines);
        }
        self.add(Step::Copy(machines.clone(), vec![Part::All]));
        if is_cold {
            self.add(Step::Start(machines.clone(), Launch::Usual));
        }
        self.write();
    }
}

/// kubeadm copies the directory before an upgrade, and copies it back if the upgrade fails.
fn roll_back_upgrade(plan: &mut Plan) {
    let machines = plan.one_or_all();
    plan.back_up(&machines);
    plan.halt(&machines);
    plan.put_back(&machines);
    plan.resume(&machines);
}

/// `cp`, `tar` and `rsync` read the files in any order, while clients write.
fn restore_nightly_copy(plan: &mut Plan) {
    let machines = plan.one_or_all();
    for part in plan.rng.shuffled([Part::Snap, Part::Log, Part::Rest]) {
        plan.add(Step::Copy(machines.clone(), vec![part]));
        if part == Part::Snap && plan.rng.percent(25) {
            plan.steps.extend([Step::Write(1), Step::Flush, Step::Write(1), Step::Flush]);
            plan.add(Step::Copy(machines.clone(), vec![Part::Pages]));
        }
        plan.add(Step::Write(1));
        plan.maybe_flush();
    }
    plan.halt(&plan.all.clone());
    if plan.rng.percent(50) {
        plan.add(Step::MoveAway(machines.clone()));
    }
    plan.put_back(&machines);
    plan.resume(&plan.all.clone());
}

fn put_back_a_part(plan: &mut Plan) {
    let machines = Machines::from([plan.one()]);
    plan.back_up(&machines);
    plan.halt(&machines);
    let (part, manner) = (plan.rng.pick(&[Part::Db, Part::Db, Part::Snap, Part::Log, Part::Rest]), plan.manner());
    plan.add(Step::PutBack(machines.clone(), vec![part], manner));
    plan.resume(&machines);
}

fn delete_a_part(plan: &mut Plan) {
    let machines = plan.one_or_all();
    plan.halt(&machines);
    let parts = match plan.rng.percent(40) {
        true => plan.whole_or_known_parts(),
        false => vec![plan.rng.pick(&[Part::Db, Part::Snap, Part::Log, Part::Rest])],
    };
    plan.delete(&machines, parts);
    plan.resume(&machines);
}

/// etcd's own manual, kubeadm clusters and Bitnami restore one snapshot on every machine.
fn restore_everywhere(plan: &mut Plan) {
    let all = plan.all.clone();
    plan.save();
    plan.write();
    plan.halt(&all);
    plan.restore(&all, Source::Saved);
    // Some scripts take only `member/snap` from the restored directory.
    if plan.all.len() == 1 && plan.rng.percent(20) {
        plan.add(Step::Delete(all.clone(), vec![Part::Log], Manner::Replace));
    }
    plan.resume(&all);
}

/// k3s, rke2, OpenShift and kubespray restore on one machine. The others lose their files and join it.
fn restore_one_and_rejoin(plan: &mut Plan) {
    let survivor = plan.one();
    plan.save();
    plan.write();
    plan.halt(&plan.all.clone());
    plan.restore(&[survivor].into(), Source::Saved);
    plan.resume(&[survivor].into());
    plan.rejoin_all_but(survivor);
}

/// Talos restores from `member/snap/db` if no snapshot can be saved.
fn restore_from_database(plan: &mut Plan) {
    let all = plan.all.clone();
    let source = plan.rng.pick(&[Source::Copied, Source::InPlace]);
    plan.maybe_flush();
    if source == Source::Copied {
        let part = plan.rng.pick(&[Part::Db, Part::All]);
        plan.add(Step::Copy([1].into(), vec![part]));
        plan.write();
    }
    plan.halt(&all);
    plan.restore(&all, source);
    plan.resume(&all);
}

/// The cluster reset of k3s and rke2, and OpenShift's way after a lost majority, on the member's files or on a copy.
fn force_new_cluster(plan: &mut Plan) {
    let survivor = plan.one();
    let machines = Machines::from([survivor]);
    let uses_copy = plan.rng.percent(50);
    if uses_copy {
        plan.back_up(&machines);
    }
    plan.halt(&plan.all.clone());
    if uses_copy {
        plan.put_back(&machines);
    }
    plan.steps.extend([Step::Start(machines.clone(), Launch::Forced), Step::Write(1), Step::Stop(machines.clone())]);
    plan.resume(&machines);
    plan.rejoin_all_but(survivor);
}

/// Bitnami, kubespray and OpenShift remove a broken member, and add it again without its files.
fn replace_member(plan: &mut Plan) {
    let machine = plan.one();
    plan.halt(&[machine].into());
    plan.write();
    plan.rejoin(machine);
}

/// A member whose database is broken gets that of another one.
fn borrow_database(plan: &mut Plan) {
    let order = plan.rng.shuffled(plan.all.clone());
    let (donor, broken) = (order[0], order[1]);
    plan.halt(&[broken].into());
    plan.add(Step::Zero(broken));
    plan.write();
    let stops_donor = plan.rng.percent(60);
    plan.add(if stops_donor { Step::Stop([donor].into()) } else { Step::Flush });
    let manner = plan.manner();
    plan.add(Step::Borrow(donor, broken, manner));
    plan.resume(&[donor, broken].into());
}

/// Somebody goes back to etcd for a while, and perhaps carries out another procedure meanwhile.
fn run_etcd_in_between(plan: &mut Plan) {
    let machines = plan.one_or_all();
    let rolls_back = plan.rng.percent(30);
    plan.halt(&machines);
    if rolls_back {
        plan.add(Step::Copy(machines.clone(), vec![Part::All]));
    }
    plan.add(Step::Start(machines.clone(), Launch::Etcd));
    plan.write();
    plan.halt(&machines);
    if rolls_back {
        plan.put_back(&machines);
    }
    plan.resume(&machines);
}

fn maintain_offline(plan: &mut Plan) {
    let machines = plan.one_or_all();
    plan.halt(&machines);
    let tools = plan.tools();
    plan.add(Step::Defragment(machines.clone(), tools));
    plan.resume(&machines);
}

/// OpenShift and k3s move directories aside, and people do so before they notice that the member still runs.
fn rename_directories(plan: &mut Plan) {
    let machines = plan.one_or_all();
    if plan.rng.percent(30) {
        plan.add(Step::Relocate(machines.clone()));
    } else {
        let pause = Step::Wait(plan.rng.pick(&[0, 2500]));
        plan.steps.extend([Step::MoveAway(machines.clone()), pause, Step::TryWrite, Step::MoveBack(machines.clone())]);
    }
    plan.resume(&machines);
}

fn run_out_of_disk(plan: &mut Plan) {
    let machines = plan.one_or_all();
    let disk = plan.rng.pick(&[Disk::Full, Disk::Full, Disk::Tight, Disk::ReadOnly]);
    plan.add(Step::Disk(machines.clone(), disk));
    if plan.rng.percent(50) {
        plan.halt(&machines);
    }
    plan.add(Step::Start(machines.clone(), Launch::Usual));
    plan.add(if disk == Disk::Tight { Step::Write(12) } else { Step::TryWrite });
    plan.add(Step::Disk(machines.clone(), Disk::Sound));
    plan.resume(&machines);
}

/// A member is down for so long that it may need a snapshot. Its disk is nearly full, or has changed a bit meanwhile.
fn return_after_downtime(plan: &mut Plan) {
    let machine = plan.one();
    let machines = Machines::from([machine]);
    plan.steps.extend([Step::Stop(machines.clone()), Step::Write(30)]);
    if plan.rng.percent(50) {
        // The pause lets the scrub find the bit.
        plan.steps.extend([
            Step::Flip(machine),
            Step::Start(machines, Launch::Usual),
            Step::Write(1),
            Step::Wait(4000),
        ]);
        plan.write();
    } else {
        plan.add(Step::Disk(machines.clone(), Disk::Tight));
        plan.resume(&machines);
        plan.add(Step::Disk(machines, Disk::Sound));
    }
}
