//! Follows the message of a member that refuses to start. That is only allowed if an exception covers the member's
//! files, and if the message has the command that belongs to this exception.

use std::fs::{self, File};
use std::path::Path;

use operator::procedures::{Exception, Identity, Launch, Manner, Part, Placement, Restore, Source, Tools};
use operator::{Machine, Machines, Signal};

use super::cluster::Cluster;
use super::files::Tree;
use super::service::Advice;
use super::{Problem, check};
use crate::tools::{poll, wait_for};

const UNCHECKED: &str = "rm DIR/member/checksums";

impl Cluster<'_> {
    /// `refusing` is the number of members that can't start.
    pub fn follow_advice(&mut self, machine: Machine, message: &str, refusing: usize) -> Result<Advice, Problem> {
        let host = &self.hosts[&machine];
        if self.program.is_etcd() || host.launch == Launch::Etcd {
            return Ok(Advice::None);
        }
        let removal =
            commands_in(message).find(|command| command.starts_with("rm ") && command.ends_with("log-commit"));
        let is_meant = |exception: &&Exception| match exception {
            Exception::LogOverwritten => removal.is_some(),
            // etcd too refuses a database that is older than a snapshot in the log, but saves its snapshots at other moments.
            Exception::DatabaseAhead => {
                message.contains("is at entry") && (message.contains(" ends at ") || message.contains("from snapshot"))
            }
            Exception::NoLog => message.contains("no write-ahead log") || message.contains("backend is missing"),
            Exception::TornCopy => message.contains("checksum"),
            Exception::MovedAway => false,
        };
        let Some(exception) = host.exceptions.iter().find(is_meant).copied() else { return Ok(Advice::None) };
        let running = self.running();
        let others_are_majority = 2 * (running.len() - refusing) > running.len();
        let has_checksums = Path::new(&host.tree.data).join("member/checksums").exists();
        let may_uncheck = exception == Exception::TornCopy && has_checksums && !host.was_unchecked;
        if may_uncheck && !others_are_majority && message.contains(UNCHECKED) {
            // The exception stays, since the file may be unusable without its checksums too.
            self.run_advice(&UNCHECKED.replace("DIR", &host.tree.data))?;
            self.host(machine).was_unchecked = true;
            self.start(machine, self.hosts[&machine].launch)?;
            self.exceptions_met.insert(exception);
            return Ok(Advice::Followed);
        }
        if let Some(command) = removal {
            self.run_advice(command)?;
            self.start(machine, self.hosts[&machine].launch)?;
        } else if others_are_majority && message.contains("etcdctl member replace") {
            let serves = |other: &Machine| *other != machine && self.connect(*other).can_read();
            let Some(via) = running.iter().copied().find(serves) else { return Ok(Advice::NotYet) };
            self.replace(machine, via)?;
        } else if !others_are_majority && message.contains("--force-new-cluster") {
            self.force_new_cluster(machine)?;
        } else if !others_are_majority && message.contains("snapshot restore") && message.contains("--skip-hash-check")
        {
            self.halt(&running, Signal::Stop)?;
            self.restore_all(&running, &self.hosts[&machine].tree.db())?;
        } else if !others_are_majority && message.contains("etcdutl recover") {
            self.has_salvaged_torn_copy |= exception == Exception::TornCopy && self.hosts[&machine].was_unchecked;
            self.recover(&running)?;
        } else {
            return Ok(Advice::None);
        }
        // The same advice must not be needed twice.
        self.host(machine).exceptions.remove(&exception);
        self.exceptions_met.insert(exception);
        Ok(Advice::Followed)
    }

    fn run_advice(&self, command: &str) -> Result<(), Problem> {
        match self.shell.run(command, &self.tools(self.program))? {
            Some(output) => Err(Problem::Broken(check::ADVICE, format!("`{command}`: {output}"))),
            None => Ok(()),
        }
    }

    /// Makes a new cluster from this database, and starts it.
    fn restore_all(&mut self, machines: &Machines, db: &str) -> Result<(), Problem> {
        let placement = Placement::Copied(Manner::Refill);
        let restore = Restore { source: Source::InPlace, identity: Identity::NewToken, placement, tools: Tools::Ours };
        self.restore_from(machines, &format!("{db} --skip-hash-check"), restore)?;
        for machine in machines {
            self.host(*machine).exceptions.clear();
            self.start(*machine, Launch::Usual)?;
        }
        Ok(())
    }

    /// The machines' directories may be mounts, so the recovered database is put there by a restore.
    fn recover(&mut self, machines: &Machines) -> Result<(), Problem> {
        self.halt(machines, Signal::Stop)?;
        let source = |machine: &Machine| {
            let tree = &self.hosts[machine].tree;
            format!("{0} --source-wal-dir={0}={1}", tree.data, tree.log())
        };
        let sources = machines.iter().map(source).collect::<Vec<_>>().join(" ");
        let target = Tree::plain(&self.shell.directory.join("recovered"));
        self.change_files(&target.delete_script(Part::All, Manner::Replace))?;
        let flags = target.flags().join(" ");
        self.run_advice(&format!(
            "etcdutl recover {sources} --yes --skip-unreadable --initial-cluster-token=recovered {flags}"
        ))?;
        self.restore_all(machines, &target.db())
    }

    /// `member replace` prints the settings of the new member, and waits until that has caught up.
    fn replace(&mut self, machine: Machine, via: Machine) -> Result<(), Problem> {
        self.empty_directory(machine)?;
        let output = self.shell.directory.join("settings.txt");
        let script = format!("exec etcdctl --endpoints={} member replace m{machine}", self.address(via));
        let mut command = self.shell.prepare(&script, &self.tools(self.program))?;
        let mut child = command.stdout(File::create(&output)?).spawn()?;
        let has_settings = || fs::read_to_string(&output).is_ok_and(|text| text.contains("ETCD_INITIAL_CLUSTER"));
        poll(self.step_timeout(), || has_settings() || !matches!(child.try_wait(), Ok(None)));
        if has_settings() {
            self.start_joining(machine, &self.connect(via))?;
        }
        if !wait_for(&mut child, self.step_timeout())?.success() {
            return Err(Problem::Broken(check::ADVICE, format!("`{script}` fails")));
        }
        Ok(())
    }

    /// Starts one member once with `--force-new-cluster`, and lets the others join it.
    fn force_new_cluster(&mut self, founder: Machine) -> Result<(), Problem> {
        let running = self.running();
        self.halt(&running, Signal::Stop)?;
        self.host(founder).exceptions.clear();
        self.start(founder, Launch::Forced)?;
        self.await_service()?;
        self.halt(&[founder].into(), Signal::Stop)?;
        self.start(founder, Launch::Usual)?;
        for machine in &running - &Machines::from([founder]) {
            self.empty_directory(machine)?;
            self.rejoin(machine)?;
        }
        Ok(())
    }

    fn empty_directory(&mut self, machine: Machine) -> Result<(), Problem> {
        self.halt(&[machine].into(), Signal::Stop)?;
        self.host(machine).exceptions.clear();
        self.change_files(&self.hosts[&machine].tree.delete_script(Part::All, Manner::Refill))?;
        Ok(())
    }
}

/// Messages put commands between backticks.
fn commands_in(message: &str) -> impl Iterator<Item = &str> {
    message.split('`').skip(1).step_by(2)
}
