//! Changes of data directories.

use std::fs;
use std::path::Path;
use std::process::Command;

use operator::damage::{KINDS, spoil};
use operator::{DiskChange, Machine, Machines, Program, Source};

use super::Processes;
use crate::BoxError;
use crate::tools::succeed;

impl Processes {
    pub(super) fn change_directories(&mut self, change: &DiskChange) -> Result<(), BoxError> {
        let backup_dir = |machine: &Machine| self.files.join(format!("backup-of-m{machine}"));
        match change {
            DiskChange::Wipe(machine) => remove(&self.data_dir(*machine)),
            DiskChange::Damage(machine, seed) => damage(&self.data_dir(*machine).join("member"), *seed),
            DiskChange::Clone { from, to } => copy(&self.data_dir(*from), &self.data_dir(*to)),
            DiskChange::Swap(first, second) => {
                let between = self.files.join("detached");
                rename(&self.data_dir(*first), &between)?;
                rename(&self.data_dir(*second), &self.data_dir(*first))?;
                rename(&between, &self.data_dir(*second))
            }
            DiskChange::Backup(machine) => copy(&self.data_dir(*machine), &backup_dir(machine)),
            DiskChange::RollBack(machine) => copy(&backup_dir(machine), &self.data_dir(*machine)),
            DiskChange::Restore(source, machines) => self.restore(*source, machines),
        }
    }

    fn restore(&mut self, source: Source, machines: &Machines) -> Result<(), BoxError> {
        let snapshot = match source {
            Source::Saved => self.saved_snapshot(),
            Source::Staging => self.snapshot_of_staging()?,
        };
        // The token decides the ID of the cluster.
        let token = format!("--initial-cluster-token=restored-{}", self.next_serial());
        for machine in machines {
            remove(&self.data_dir(*machine))?;
            let mut restore = Command::new(self.programs.path(Program::Current, "etcdutl"));
            restore.args(["snapshot", "restore"]).arg(&snapshot).arg("--data-dir").arg(self.data_dir(*machine));
            // Like the restore of the simulation.
            restore.arg("--bump-revision=0");
            restore.arg(format!("--name=m{machine}")).arg(&token);
            restore.arg(format!("--initial-cluster={}", self.configuration.initial_cluster(machines)));
            succeed(restore.arg(format!("--initial-advertise-peer-urls={}", self.configuration.peer_url(*machine))))?;
        }
        Ok(())
    }
}

fn damage(member_dir: &Path, seed: u64) -> Result<(), BoxError> {
    let path = member_dir.join(if seed.is_multiple_of(4) { "checksums" } else { "snap/db" });
    if path.exists() {
        let mut content = fs::read(&path)?;
        spoil(&mut content, &[], KINDS[seed as usize % KINDS.len()], seed);
        fs::write(path, content)?;
    }
    Ok(())
}

// A directory that doesn't exist stands for an empty one.

fn remove(directory: &Path) -> Result<(), BoxError> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    Ok(())
}

fn rename(from: &Path, to: &Path) -> Result<(), BoxError> {
    if from.exists() {
        fs::rename(from, to)?;
    }
    Ok(())
}

fn copy(from: &Path, to: &Path) -> Result<(), BoxError> {
    remove(to)?;
    if from.exists() {
        // Most of a log segment is zeros.
        succeed(Command::new("cp").args(["-a", "--sparse=always"]).args([from, to]))?;
    }
    Ok(())
}
