//! `cluster status`: compares the machines with the directory, and names the next step.

use std::path::Path;

use cli::exit::{ERROR, Exit};
use cli::{Command, Invocation, PositionalArgs, print};
use ctl_common::print::columns;
use proto::quoratepb::MemberReadiness;
use tls::UnixTime;

use super::backup::Backup;
use super::certificates::DAY_SECS;
use super::deliver::{self, ALLOW_INVALID};
use super::directory::Directory;
use super::live::Live;
use super::machines::{self, Access, Machine, Obstacle, SSH_USER, Service, Step};
use super::names::ROOT;
use super::payload::Payload;
use super::restore::record;
use super::rounds::{Port, Round};
use super::{advice, trust};

/// `doctor` warns as early.
const RENEW_DAYS: i64 = 30;
/// Certificates begin an hour in the past, so a smaller difference does them no harm.
const CLOCK_DIFFERENCE_SECS_MAX: i64 = 300;

pub const COMMAND: Command = Command {
    name: "status",
    args_usage: "<directory>",
    short: "Shows the machines, the certificates and the backup, and names the next step",
    long: "Shows the machines, the certificates and the backup, and names the next step.\n\n\
           It changes nothing. The exit code is 0 only if there is nothing to do.",
    example: "  @NAME@ cluster status prod",
    flags: &[SSH_USER.flag],
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

/// The most urgent comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    FindNewerCopy,
    FinishRestore,
    Restore,
    SetClock,
    Renew,
    RenewElsewhere,
    AddMember,
    Deliver,
    FixMachine,
    AskDoctor,
    FixBackup,
    ReplaceCas,
}

struct Status<'a> {
    directory: &'a Directory,
    now: i64,
    tasks: Vec<Task>,
}

fn run(invocation: &Invocation) -> Result<(), Exit> {
    super::refuse_formats(invocation)?;
    let directory = Directory::open_to_read(&invocation.file(0), UnixTime::now())?;
    let payloads = deliver::payloads(&directory)?;
    let machines = machines::connect(&directory.members, invocation.flags.get(SSH_USER), Access::Read)?;
    let live = Live::new(&directory)?;
    let mut status = Status { directory: &directory, now: UnixTime::now().0, tasks: Vec::new() };
    status.tasks.extend(record::unfinished(&directory)?.map(|_| Task::FinishRestore));

    let readiness = live.readiness();
    let mut rows = vec![["MEMBER", "HOST", "CERTIFICATES END", "FILES", "STATE"].map(str::to_owned).to_vec()];
    rows.extend(machines.iter().zip(&payloads).map(|(machine, payload)| status.member(machine, payload, &readiness)));
    for name in deliver::strangers(readiness.iter().flatten().filter_map(|row| row.member.as_ref()), &machines) {
        status.tasks.push(Task::AddMember);
        let name = ctl_common::archive::shown(name.as_bytes());
        rows.push(
            [&name, "unknown", "unknown", "none", "a member that this directory lacks"].map(str::to_owned).to_vec(),
        );
    }
    let summary = [("CAs:", status.cas()), ("Backup:", status.backup(&machines, &live)?)];
    let summary = summary.map(|(label, text)| vec![label.to_owned(), text]);
    let (members, users) = (columns(&rows), columns(&status.users()));
    print(&format!("{members}\n{users}\n{}\n{}\n", columns(&summary), status.next_step()))?;
    if status.tasks.is_empty() { Ok(()) } else { Err(Exit::silent(ERROR)) }
}

impl Status<'_> {
    fn member(
        &mut self,
        machine: &Machine,
        payload: &Payload,
        readiness: &Result<Vec<MemberReadiness>, String>,
    ) -> Vec<String> {
        let unready = deliver::why_unready(machine, readiness);
        let row = |end: String, files: &str, state: String| {
            vec![machine.name.clone(), machine.host.clone(), end, files.to_owned(), state]
        };
        let facts = match machine.facts() {
            Ok(facts) => facts,
            Err(why) => {
                self.tasks.push(Task::FixMachine);
                let seen = if unready.is_none() { "ready, but its machine " } else { "" };
                return row("unknown".to_owned(), "unknown", format!("{seen}{why}"));
            }
        };
        let is_learner =
            |rows: &Vec<MemberReadiness>| deliver::row_of(rows, &machine.name)?.member.as_ref().map(|it| it.is_learner);
        let (mut state, task) = match unready {
            _ if facts.fence.is_some() => ("stopped by a restore".to_owned(), Some(Task::FinishRestore)),
            _ if facts.service == Service::Stopped => ("stopped".to_owned(), Some(Task::Deliver)),
            Some(why) => (format!("not ready: {why}"), Some(Task::AskDoctor)),
            None if readiness.as_ref().ok().and_then(is_learner) == Some(true) => {
                ("ready, as a spare".to_owned(), None)
            }
            None => ("ready".to_owned(), None),
        };
        let difference = facts.clock - UnixTime::now().0;
        if difference.abs() > CLOCK_DIFFERENCE_SECS_MAX {
            state += &format!(
                "; its clock is {} min {}",
                difference.abs() / 60,
                if difference > 0 { "ahead" } else { "behind" }
            );
            self.tasks.push(Task::SetClock);
        }
        let (files, files_task) = match machine.offer(payload, &[&format!("--{}", ALLOW_INVALID.flag.name)]) {
            Ok(changes) if changes.step == Step::Renew => ("from before a restore", Some(Task::Deliver)),
            Ok(_) if machine.installed_file(super::member_config::FILE).is_err() => ("none", Some(Task::Deliver)),
            Ok(changes) if !changes.files.is_empty() => ("outdated", Some(Task::Deliver)),
            Ok(changes) if changes.step == Step::Restart => ("need a restart", Some(Task::Deliver)),
            Ok(_) => ("current", None),
            Err(Obstacle::Refusal(_)) => ("from another copy", Some(Task::FindNewerCopy)),
            Err(Obstacle::Other(why)) => {
                state += &format!("; {why}");
                ("can't be installed", Some(Task::FixMachine))
            }
        };
        // A delivery also completes a restore for a machine that has missed its end.
        let is_late = facts.fence.is_some() && files == "from before a restore";
        self.tasks.extend(task.filter(|_| !is_late).into_iter().chain(files_task));
        let member =
            self.directory.members.iter().find(|member| member.name == machine.name).expect("it has a machine");
        let names = Port::BOTH.map(|port| format!("{}.pem", port.stem()));
        for name in &names {
            self.end_in_directory(&member.path.join(name));
        }
        let installed = names.iter().filter_map(|name| trust::end_of(&machine.installed_file(name).ok()?)).min();
        row(self.shown_end(installed), files, state)
    }

    /// The certificates in the directory. Nobody knows which ones the applications have.
    fn users(&mut self) -> Vec<Vec<String>> {
        let root = (ROOT.to_owned(), self.directory.operator());
        let mut rows = vec![vec!["USER".to_owned(), "CERTIFICATE ENDS".to_owned()]];
        for (user, path) in [&root].into_iter().chain(&self.directory.users) {
            let end = self.end_in_directory(&path.join("client.pem"));
            rows.push(vec![user.clone(), self.shown_end(end)]);
        }
        rows
    }

    /// Also notes whether the certificate must be renewed.
    fn end_in_directory(&mut self, file: &Path) -> Option<i64> {
        let end = trust::end_of(&std::fs::read(file).ok()?)?;
        if end - self.now < RENEW_DAYS * DAY_SECS {
            self.tasks.push(if self.directory.is_foreign(file) { Task::RenewElsewhere } else { Task::Renew });
        }
        Some(end)
    }

    fn shown_end(&self, end: Option<i64>) -> String {
        match end {
            None => "none".to_owned(),
            Some(end) if end < self.now => format!("{} (expired)", advice::date(end)),
            Some(end) => format!("{} (in {} days)", advice::date(end), (end - self.now) / DAY_SECS),
        }
    }

    fn cas(&mut self) -> String {
        let stage = self.directory.stage();
        if stage.round == Round::None {
            return format!("generation {}; no replacement is under way", stage.generation);
        }
        self.tasks.push(Task::ReplaceCas);
        format!("round {} of 3 of a replacement", stage.round.name())
    }

    fn backup(&mut self, machines: &[Machine], live: &Live) -> Result<String, Exit> {
        let Some(backup) = Backup::of(self.directory, machines)? else {
            return Ok("none, because the members have no archive-to".to_owned());
        };
        if let Ok(Some(successor)) = backup.successor() {
            self.tasks.push(Task::FindNewerCopy);
            return Ok(format!(
                "{} was followed by {}",
                backup.shown_url(),
                ctl_common::archive::shown(successor.as_bytes())
            ));
        }
        let newest = backup.open().and_then(|archive| archive.newest().map_err(|error| error.to_string()));
        let seen = match &newest {
            Ok(newest) => {
                let age_secs = ctl_common::archive::now().since(newest.time()).as_secs();
                let age = gotext::format_duration(i128::from(age_secs) * 1_000_000_000);
                format!("{} ends with revision {}, {age} ago", backup.shown_url(), newest.revision)
            }
            Err(why) => why.clone(),
        };
        let is_empty = |machine: &Machine| machine.facts().is_ok_and(|facts| !facts.has_data);
        if newest.is_ok() && machines.iter().all(is_empty) {
            self.tasks.push(Task::Restore);
        }
        let problem = live.archive_problem();
        if newest.is_err() || !matches!(problem, Ok(None)) {
            self.tasks.push(Task::FixBackup);
        }
        Ok(match problem {
            _ if newest.is_err() => seen,
            Ok(None) => format!("{seen}; the members keep it up to date"),
            Ok(Some(problem)) => format!("{seen}; {problem}"),
            Err(_) => format!("{seen}; no member tells whether it has all writes"),
        })
    }

    fn next_step(&self) -> String {
        let run =
            |why: &str, command: &str| format!("Next step: {why}\n  {}", advice::command(command, self.directory));
        let etcdctl = |why: &str, command: &str| {
            format!("Next step: {why}\n  {} {command}", advice::etcdctl(self.directory.operator()))
        };
        let Some(task) = self.tasks.iter().min() else { return "There is nothing to do.".to_owned() };
        match task {
            Task::FindNewerCopy => {
                "Next step: use the copy of this directory that was delivered last. If it is lost, see \
                                    'etcdutl cluster rebuild --help'."
                    .to_owned()
            }
            Task::FinishRestore => run("finish the restore.", "restore"),
            Task::Restore => run("no machine has data, so restore the cluster.", "restore"),
            Task::SetClock => "Next step: correct the clock of this machine or of the members.".to_owned(),
            Task::Renew => run("renew the certificates.", "renew"),
            Task::RenewElsewhere => {
                "Next step: a certificate of another issuer ends soon, so get a new one there.".to_owned()
            }
            Task::AddMember => {
                "Next step: if that member is gone for good, run 'etcdctl member remove'. Otherwise put its \
                                directory back, or run 'etcdutl cluster rebuild' with all hosts."
                    .to_owned()
            }
            Task::Deliver => run("bring the machines up to date.", "deliver"),
            Task::FixMachine => "Next step: fix what the column STATE says of a machine.".to_owned(),
            Task::AskDoctor => etcdctl("find out why a member is not ready.", "doctor"),
            Task::FixBackup => etcdctl("find out why the backup fails.", "archive status"),
            Task::ReplaceCas => format!(
                "Next step: give the applications their files of this round, and go on.\n  {}",
                advice::next_round(self.directory)
            ),
        }
    }
}
