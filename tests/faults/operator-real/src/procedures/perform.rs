//! Performs the steps that change files, run tools, or start and stop members.

use std::time::Duration;

use operator::procedures::{Disk, Identity, Manner, Part, Placement, Restore, Source, Step, Tools};
use operator::{Machine, Machines, Program, Signal};

use super::cluster::{Cluster, Host};
use super::files::Tree;
use super::service::OBSOLETE_VALUE;
use super::{Problem, check};
use crate::BoxError;
use crate::tools::poll;

impl Cluster<'_> {
    /// Returns whether the step had all of its effect.
    pub fn perform(&mut self, step: &Step) -> Result<bool, Problem> {
        match step {
            Step::ThreeMembers | Step::Layout(_) | Step::FrequentSnapshots => {}
            Step::Write(_) | Step::TryWrite | Step::Flush => {
                unreachable!("the run knows the keys, and performs {step}")
            }
            Step::Wait(millis) => std::thread::sleep(Duration::from_millis((*millis).into())),
            Step::Start(machines, launch) => {
                let stopped = &self.existing(machines) - &self.running();
                stopped.iter().try_for_each(|machine| self.start(*machine, *launch))?;
            }
            Step::Stop(machines) => self.halt(&self.existing(machines), Signal::Stop)?,
            Step::Kill(machines) => self.halt(&self.existing(machines), Signal::Kill)?,
            Step::Rejoin(machine) if self.hosts.contains_key(machine) => self.rejoin(*machine)?,
            Step::Copy(machines, parts) => {
                let copy = |host: &Host, part| host.tree.copy_script(&host.backup, part, Manner::Replace);
                return self.on_each(machines, |host| for_parts(parts, |part| copy(host, part)));
            }
            Step::PutBack(machines, parts, manner) => {
                let copy = |host: &Host, part| host.backup.copy_script(&host.tree, part, *manner);
                return self.on_each_stopped(machines, |host| for_parts(parts, |part| copy(host, part)));
            }
            Step::Delete(machines, parts, manner) => {
                let delete = |host: &Host| for_parts(parts, |part| host.tree.delete_script(part, *manner));
                return self.on_each_stopped(machines, delete);
            }
            Step::Borrow(from, to, manner) if self.hosts.contains_key(from) => {
                let donor = self.hosts[from].tree.clone();
                return self.on_each_stopped(&[*to].into(), |host| donor.copy_script(&host.tree, Part::Db, *manner));
            }
            Step::Zero(machine) => {
                let zero = |host: &Host| format!("head -c 65536 /dev/zero > {}", host.tree.db());
                return self.on_each_stopped(&[*machine].into(), zero);
            }
            Step::Flip(machine) if self.hosts.contains_key(machine) => {
                self.halt(&[*machine].into(), Signal::Stop)?;
                return Ok(self.hosts[machine].tree.flip_bit_in(OBSOLETE_VALUE)?);
            }
            Step::Save(machine, tools) if self.hosts.contains_key(machine) => {
                self.await_service()?;
                let save = format!("etcdctl --endpoints={} snapshot save saved/db", self.address(*machine));
                self.run_tool(*tools, &format!("mkdir -p saved && {save} && sha256sum saved/db > saved/checksums"))?;
            }
            Step::Inspect(tools) => {
                // etcd's `hashkv` writes to the database itself, so the tools get a copy of the directory.
                let beside = "$(ls -A seen; cat seen/checksums | cksum)";
                let look = "etcdutl snapshot status seen/db && etcdutl hashkv seen/db";
                let compare = format!(r#"[ "$before" = "{beside}" ] || {{ echo other files have changed; exit 1; }}"#);
                self.run_tool(*tools, &format!("rm -rf seen; copy saved seen; before={beside}; {look} && {compare}"))?;
            }
            Step::Restore(machines, restore) => {
                let machines = self.existing(machines);
                let Some(first) = machines.first() else { return Ok(false) };
                self.halt(&machines, Signal::Stop)?;
                self.restore(&machines, *first, *restore)?;
            }
            Step::Defragment(machines, tools) => {
                for machine in self.existing(machines) {
                    self.halt(&[machine].into(), Signal::Stop)?;
                    self.run_tool(*tools, &format!("etcdutl defrag --data-dir={}", self.hosts[&machine].tree.data))?;
                }
            }
            Step::MoveAway(machines) => return self.rename_each(machines, Self::move_away),
            Step::MoveBack(machines) => return self.rename_each(machines, Self::move_back),
            Step::Relocate(machines) => return self.rename_each(machines, Self::relocate),
            // The kernel keeps a file system writable while a file is open for writing.
            Step::Disk(machines, Disk::ReadOnly) => {
                return self.on_each_stopped(machines, |host| host.disks.change_script(Disk::ReadOnly));
            }
            Step::Disk(machines, disk) => return self.on_each(machines, |host| host.disks.change_script(*disk)),
            Step::Rejoin(_) | Step::Borrow(..) | Step::Flip(_) | Step::Save(..) => return Ok(false),
        }
        Ok(true)
    }

    /// Returns whether the database file of each running member has come to that member's revision. The bytes of a key would
    /// not show that, since they are written before their commit ends.
    pub fn flush(&self) -> bool {
        self.running().into_iter().all(|machine| {
            let Some(header) = self.connect(machine).status().and_then(|status| status.header) else { return false };
            let revision = header.revision;
            let db = self.hosts[&machine].tree.db();
            let script = format!(
                "cp {db} flushed.db && etcdutl snapshot status -w json flushed.db | grep -q '\"revision\":{revision},'"
            );
            poll(self.step_timeout(), || matches!(self.shell.run(&script, &self.tools(Program::Etcd37)), Ok(None)))
        })
    }

    /// Restores on stopped machines. `origin` has the database, unless the source is the saved snapshot.
    pub fn restore(&mut self, machines: &Machines, origin: Machine, restore: Restore) -> Result<(), Problem> {
        let source = match restore.source {
            Source::Saved => "saved/db".to_owned(),
            Source::Copied => format!("{} --skip-hash-check", self.hosts[&origin].backup.db()),
            Source::InPlace => format!("{} --skip-hash-check", self.hosts[&origin].tree.db()),
        };
        self.restore_from(machines, &source, restore)
    }

    /// `source` is the file with its flags, in the place of that of `restore`.
    pub fn restore_from(&mut self, machines: &Machines, source: &str, restore: Restore) -> Result<(), Problem> {
        if restore.identity != Identity::SameToken {
            self.token.push_str("-restored");
        }
        let bump = match restore.identity {
            // The default raise would change the ID of the cluster.
            Identity::SameToken => "--bump-revision=0",
            Identity::NewToken => "",
            Identity::Bumped => "--bump-revision=1000 --mark-compacted",
        };
        let mut source = source.to_owned();
        if let Some(db) = source.strip_suffix(" --skip-hash-check").filter(|_| machines.len() > 1) {
            // Each machine gets a copy of the file. Beside a log that has more writes, the restore would be refused.
            self.run_tool(restore.tools, &format!("cp {db} for-all.db"))?;
            source = "for-all.db --skip-hash-check".to_owned();
        }
        let mut copies = Vec::new();
        for machine in machines {
            let host = self.host(*machine);
            (host.peers, host.is_joining) = (machines.clone(), false);
            let mut target = host.tree.clone();
            if let Placement::Copied(manner) = restore.placement {
                let elsewhere = Tree::plain(&self.shell.directory.join(format!("m{machine}-restored")));
                self.change_files(&elsewhere.delete_script(Part::All, Manner::Replace))?;
                copies.push(for_parts(&[Part::Snap, Part::Log], |part| elsewhere.copy_script(&target, part, manner)));
                target = elsewhere;
            }
            let flags = [self.identity(*machine), target.flags()].concat().join(" ");
            self.run_tool(restore.tools, &format!("etcdutl snapshot restore {source} {flags} {bump}"))?;
        }
        self.change_files(&copies.join("\n"))?;
        Ok(())
    }

    /// Returns whether the script has succeeded.
    pub fn change_files(&self, script: &str) -> Result<bool, BoxError> {
        Ok(self.shell.run(script, &self.tools(self.program))?.is_none())
    }

    fn run_tool(&self, tools: Tools, script: &str) -> Result<(), Problem> {
        let program = if tools == Tools::Etcd { Program::Etcd37 } else { self.program };
        match self.shell.run(script, &self.tools(program))? {
            Some(output) => Err(Problem::Broken(check::TOOLS, output.lines().last().unwrap_or(script).to_owned())),
            None => Ok(()),
        }
    }

    fn existing(&self, machines: &Machines) -> Machines {
        machines.iter().copied().filter(|machine| self.hosts.contains_key(machine)).collect()
    }

    fn on_each(&self, machines: &Machines, script: impl Fn(&Host) -> String) -> Result<bool, Problem> {
        let mut has_succeeded = true;
        for machine in self.existing(machines) {
            has_succeeded &= self.change_files(&script(&self.hosts[&machine]))?;
        }
        Ok(has_succeeded)
    }

    fn on_each_stopped(&mut self, machines: &Machines, script: impl Fn(&Host) -> String) -> Result<bool, Problem> {
        self.halt(&self.existing(machines), Signal::Stop)?;
        self.on_each(machines, script)
    }

    fn rename_each(
        &mut self,
        machines: &Machines,
        rename: fn(&mut Self, Machine) -> Result<bool, BoxError>,
    ) -> Result<bool, Problem> {
        let mut has_succeeded = true;
        for machine in self.existing(machines) {
            has_succeeded &= rename(self, machine)?;
        }
        Ok(has_succeeded)
    }

    fn move_away(&mut self, machine: Machine) -> Result<bool, BoxError> {
        let host = self.host(machine);
        let aside = host.tree.with_suffix(&format!("-old-{}", host.moved.len()));
        let script = host.tree.rename_script(&aside);
        host.moved.push((aside, host.server.is_some()));
        self.change_files(&script)
    }

    fn move_back(&mut self, machine: Machine) -> Result<bool, BoxError> {
        let Some((aside, runs_in_it)) = self.host(machine).moved.pop() else { return Ok(false) };
        let tree = self.hosts[&machine].tree.clone();
        if !runs_in_it {
            self.halt(&[machine].into(), Signal::Stop)?;
            self.change_files(&tree.delete_script(Part::All, Manner::Replace))?;
        }
        self.change_files(&aside.rename_script(&tree))
    }

    fn relocate(&mut self, machine: Machine) -> Result<bool, BoxError> {
        self.halt(&[machine].into(), Signal::Stop)?;
        let host = self.host(machine);
        let renamed = host.tree.with_suffix("-renamed");
        let script = std::mem::replace(&mut host.tree, renamed.clone()).rename_script(&renamed);
        self.change_files(&script)
    }
}

fn for_parts(parts: &[Part], script: impl Fn(Part) -> String) -> String {
    parts.iter().copied().map(script).collect::<Vec<_>>().join("; ")
}
