//! `cluster deliver`: brings the machines to what the directory says.
//!
//! All machines check the files before any installs them. A machine remembers by itself that its member needs a restart, so
//! the next run completes an interrupted one.

use std::time::Duration;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag, Values, print};
use proto::etcdserverpb::Member;
use proto::quoratepb::MemberReadiness;
use proto::states::Readiness;
use tls::UnixTime;

use super::backup::Backup;
use super::directory::Directory;
use super::live::{Live, retry};
use super::machines::{self, Access, Changes, Machine, Obstacle, SSH_USER, Service, Step};
use super::payload::Payload;
use super::{advice, archive_move, credentials, preflight, restore};

pub const WAIT: TypedFlag<Duration> =
    TypedFlag::new("wait", "5m", "how long a member may take to be ready after its start");
pub const ALLOW_INVALID: TypedFlag<bool> = TypedFlag::new(
    "allow-invalid-certificates",
    "false",
    "also install certificates that have expired, are not yet valid, or are not trusted",
);
pub const ALLOW_OLDER: TypedFlag<bool> =
    TypedFlag::new("allow-older-files", "false", "also undo what another copy of the directory has delivered");

pub const REPLACE_MEMBER: TypedFlag<bool> = TypedFlag::new(
    "replace-member",
    "false",
    "also replace another member on a machine; its files and data are kept under other names",
);

cli::flags! {
    FLAGS:
    SSH_USER;
    WAIT;
    ALLOW_INVALID;
    ALLOW_OLDER;
    ALLOW_REFUSED: bool = "allow-refused-credentials", "false",
        "also install credentials that the bucket refuses when they come from this machine";
    REPLACE_MEMBER;
}

pub const COMMAND: Command = Command {
    name: "deliver",
    args_usage: "<directory>",
    short: "Installs the members' files on their machines, and starts or restarts the members that need it",
    long: "Installs the members' files on their machines, and starts or restarts the members that need it.\n\n\
           It logs in with ssh, and needs Quorate's packages on each machine. It restarts one member at a time, and only if\n\
           the cluster can do without it. The exit code is 0 only if all members have their files and are ready.",
    example: "  @NAME@ cluster deliver prod\n  @NAME@ cluster deliver prod --ssh-user root",
    flags: FLAGS,
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

/// For an answer that changes soon or not at all, such as that of `can-stop` when the member before has just become ready.
const SHORT_WAIT: Duration = Duration::from_secs(20);

/// The outcome for each member, as a sentence.
pub type Report = Vec<Result<String, String>>;

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let flags = &invocation.flags;
    super::refuse_formats(invocation)?;
    let directory = Directory::open(&invocation.file(0), UnixTime::now())?;
    restore::refuse_if_unfinished(&directory)?;
    payloads(&directory)?;
    let machines = machines::connect(&directory.members, flags.get(SSH_USER), Access::Change)?;
    let backup = Backup::of(&directory, &machines)?;
    let overrides = overrides(flags, &[ALLOW_INVALID, ALLOW_OLDER, REPLACE_MEMBER]);
    let offered = directory.update_endpoints().and_then(|()| {
        let delivery = Delivery::offer(&directory, &machines, payloads(&directory)?, &overrides)?;
        backup.iter().try_for_each(|backup| check_backup(&delivery, backup, flags))?;
        Ok(delivery)
    });
    let delivery = offered.or_else(|exit| directory.files.undo().map_err(Exit::from).and(Err(exit)))?;
    let starts_members = delivery.offers.iter().flatten().any(|changes| changes.step != Step::Keep);
    let former_urls = backup.as_ref().map(|backup| archive_move::begin(&directory, backup, &machines)).transpose()?;
    let former_urls = former_urls.unwrap_or_default();
    let (report, live) = (delivery.carry_out(flags.get(WAIT))?, Live::new(&directory)?);
    print(&lines(&machines, &report))?;
    let failed = report.iter().filter(|outcome| outcome.is_err()).count();
    if failed > 0 {
        warn_of_password(&directory, &live);
        return Err(Exit::error(format!(
            "{failed} of {} members are not done; fix that, and deliver again",
            report.len()
        )));
    }
    let Some(backup) = backup.filter(|_| starts_members || !former_urls.is_empty()) else { return Ok(()) };
    await_archive(&live, flags.get(WAIT))?;
    archive_move::finish(&directory, &backup, &former_urls)
}

pub fn warn_of_password(directory: &Directory, live: &Live) {
    if live.refuses_password() {
        cli::errln!(
            "warning: root has another password in the cluster, so no member can join. Give root the one in root-password:\n  \
             {} user passwd root",
            advice::etcdctl(directory.operator())
        );
    }
}

/// The flags for `install.sh` among these.
pub fn overrides(values: &Values, flags: &[TypedFlag<bool>]) -> Vec<String> {
    flags.iter().filter(|flag| values.get(**flag)).map(|flag| format!("--{}", flag.flag.name)).collect()
}

/// Fails if a member would not start with its files.
pub fn payloads(directory: &Directory) -> Result<Vec<Payload>, Exit> {
    for member in &directory.members {
        member.settings()?;
        for key in config::unknown_keys(&member.config) {
            directory.note(format!("{} ignores the unknown setting {key:?}", member.name));
        }
    }
    directory.members.iter().map(|member| Payload::of(directory, member)).collect()
}

fn check_backup(delivery: &Delivery<'_>, backup: &Backup<'_>, flags: &Values) -> Result<(), Exit> {
    let Delivery { directory, machines, .. } = delivery;
    let is_credential = |name: &String| {
        name == credentials::FILE || archivestore::is_file_variable(&name.to_uppercase().replace('-', "_"))
    };
    let mut running = delivery.offers.iter().flatten().filter(|changes| changes.step == Step::Restart);
    if running.any(|changes| changes.files.iter().any(is_credential))
        && !flags.get(ALLOW_REFUSED)
        && let Some(why) = backup.refusal()
    {
        return Err(Exit::error(format!(
            "the bucket refuses the new credentials: {why}\nNothing was changed. If it takes them only from the members' \
             machines, add --allow-refused-credentials"
        )));
    }
    backup
        .check_credentials()
        .map_err(|why| Exit::error(format!("no member would start with these credentials: {why}")))?;
    // The members would wait for ever. A bucket that only they can reach must not stop a delivery.
    let is_empty = |machine: &Machine| machine.facts().is_ok_and(|facts| !facts.has_data);
    if machines.iter().all(is_empty) && backup.has_data() == Ok(true) {
        return Err(Exit::error(format!(
            "no machine has data, but the archive {} does. To bring that cluster back:\n  {}",
            backup.shown_url(),
            advice::command("restore", directory)
        )));
    }
    Ok(())
}

/// Waits for the first snapshot, unless a member has failed to use the archive.
pub fn await_archive(live: &Live, wait: Duration) -> Result<(), Exit> {
    /// A member that stands by takes over within this time.
    const TAKEOVER_WAIT: Duration = Duration::from_secs(30);
    let began = std::time::Instant::now();
    let problem = retry(wait, || match live.archive_problem()? {
        Some(problem) if problem.is_passing() || began.elapsed() < TAKEOVER_WAIT => {
            Err(format!("the archive: {problem}"))
        }
        problem => Ok(problem.map(|problem| format!("the archive: {problem}"))),
    });
    match problem.unwrap_or_else(Some) {
        None => print("The members write the archive.\n"),
        Some(why) => Err(Exit::error(format!("the cluster runs, but has no working backup: {why}"))),
    }
}

pub fn lines(machines: &[Machine], report: &Report) -> String {
    let row = |(machine, outcome): (&Machine, &Result<String, String>)| {
        let text = outcome.clone().unwrap_or_else(|why| format!("FAILED: {why}"));
        vec![machine.name.clone(), machine.host.clone(), text]
    };
    ctl_common::print::columns(&Vec::from_iter(machines.iter().zip(report).map(row)))
}

/// Files that the machines have checked, and not installed yet.
pub struct Delivery<'a> {
    directory: &'a Directory,
    machines: &'a [Machine],
    payloads: Vec<Payload>,
    overrides: Vec<&'a str>,
    /// By member.
    pub offers: Vec<Result<Changes, Obstacle>>,
    /// By member: whether its process runs, but has not served yet.
    is_starting: Vec<bool>,
}

impl<'a> Delivery<'a> {
    /// Fails if a machine refuses its files.
    pub fn offer(
        directory: &'a Directory,
        machines: &'a [Machine],
        payloads: Vec<Payload>,
        overrides: &'a [String],
    ) -> Result<Delivery<'a>, Exit> {
        let overrides: Vec<&str> = overrides.iter().map(String::as_str).collect();
        let allow_invalid = format!("--{}", ALLOW_INVALID.flag.name);
        if !overrides.contains(&&allow_invalid[..]) {
            let refused =
                |why| Exit::error(format!("{why}\nNothing was changed. To go on anyway, add {allow_invalid}"));
            preflight::check_certificates(directory).map_err(refused)?;
        }
        let offers = machines.iter().zip(&payloads).map(|(machine, payload)| machine.offer(payload, &overrides));
        let offers: Vec<_> = offers.collect();
        if offers.iter().any(|offer| matches!(offer, Err(Obstacle::Refusal(_)))) {
            let outcome = |offer: &Result<Changes, Obstacle>| match offer {
                Ok(_) => Ok("would take its files".to_owned()),
                Err(obstacle) => Err(obstacle.text().to_owned()),
            };
            let lines = lines(machines, &offers.iter().map(outcome).collect());
            return Err(Exit::error(format!(
                "a machine refuses its files, so nothing was changed\n{}",
                lines.trim_end()
            )));
        }
        let is_starting = |machine: &Machine| machine.facts().is_ok_and(|facts| facts.service == Service::Starting);
        let is_starting = machines.iter().map(is_starting).collect();
        Ok(Delivery { directory, machines, payloads, overrides, offers, is_starting })
    }

    pub fn carry_out(self, wait: Duration) -> Result<Report, Exit> {
        let live = Live::new(self.directory)?;
        let mut report = Report::new();
        for (index, offer) in self.offers.iter().enumerate() {
            report.push(match offer {
                Ok(changes) if self.is_installed_late(index) => Ok(summary(changes)),
                Ok(changes) => self.install(index)?.map(|()| summary(changes)),
                Err(obstacle) => Err(obstacle.text().to_owned()),
            });
        }
        // A member that has never served can't be missed, and may wait for the very change.
        let (stuck, serving): (Vec<usize>, Vec<usize>) =
            self.with_step(&report, &[Step::Restart]).into_iter().partition(|index| self.is_starting[*index]);
        for index in &stuck {
            report[*index] = self.machines[*index].restart().and(report[*index].clone());
        }
        let mut awaited = self.with_step(&report, &[Step::Start, Step::Renew]);
        awaited.extend(stuck.into_iter().filter(|index| report[*index].is_ok()));
        let mut has_failed = self.await_ready(&live, &awaited, wait, &mut report).is_err();
        let mut is_restart_pending = false;
        for index in serving {
            let machine = &self.machines[index];
            if self.is_installed_late(index) {
                let installed = match has_failed || is_restart_pending {
                    true => Err("another member must first start with its new files".to_owned()),
                    false => self.install(index)?,
                };
                if let Err(why) = installed {
                    report[index] = Err(format!("keeps its former settings: {why}"));
                    continue;
                }
            }
            let can_stop_wait = if is_restart_pending { Duration::ZERO } else { SHORT_WAIT.min(wait) };
            let verdict = match has_failed {
                true => Err("another member has not become ready".to_owned()),
                false => retry(can_stop_wait, || can_stop(&live.readiness()?, &machine.name)),
            };
            if let Err(why) = verdict.and_then(|()| machine.restart()) {
                report[index] = Err(format!("has its files, but still needs a restart: {why}"));
                is_restart_pending = true;
                continue;
            }
            has_failed = self.await_ready(&live, &[index], wait, &mut report).is_err();
        }
        // These had no reason to fail, so they get little time.
        let unchanged = self.with_step(&report, &[Step::Keep]);
        let _in_report = self.await_ready(&live, &unchanged, SHORT_WAIT.min(wait), &mut report);
        Ok(report)
    }

    /// Only a start proves that settings work. So a serving member gets new ones just before its own restart, and not at all
    /// while another member has not started with them: it could fail at its next boot. Certificates are never held
    /// back, because the member that restarts first may need the others to have them.
    fn is_installed_late(&self, index: usize) -> bool {
        let changes_no_certificate = |changes: &Changes| !changes.files.iter().any(|name| name.ends_with(".pem"));
        let Ok(changes) = &self.offers[index] else { return false };
        changes.step == Step::Restart
            && !self.is_starting[index]
            && !changes.files.is_empty()
            && changes_no_certificate(changes)
    }

    /// The outer error is the directory's, and the inner one the machine's.
    fn install(&self, index: usize) -> Result<Result<(), String>, Exit> {
        // No machine may get a version that the directory lacks.
        self.payloads[index].store(self.directory, &self.directory.members[index])?;
        Ok(self.machines[index].install(&self.overrides))
    }

    /// The members that have not failed so far, and need one of these steps.
    fn with_step(&self, report: &Report, steps: &[Step]) -> Vec<usize> {
        let has_step = |index: &usize| self.offers[*index].as_ref().is_ok_and(|changes| steps.contains(&changes.step));
        (0..report.len()).filter(|index| report[*index].is_ok()).filter(has_step).collect()
    }

    fn await_ready(&self, live: &Live, members: &[usize], wait: Duration, report: &mut Report) -> Result<(), String> {
        if members.is_empty() {
            return Ok(());
        }
        let mut unready: Vec<(usize, String)> = Vec::new();
        let waited = retry(wait, || {
            let rows = live.readiness();
            unready = members
                .iter()
                .filter_map(|index| Some((*index, why_unready(&self.machines[*index], &rows)?)))
                .collect();
            unready.first().map_or(Ok(()), |(index, why)| Err(format!("{}: {why}", self.machines[*index].name)))
        });
        for (index, why) in unready {
            report[index] = Err(format!("has its files, but is not ready: {why}. See 'journalctl -u etcd' there"));
        }
        waited
    }
}

fn summary(changes: &Changes) -> String {
    let files = changes.files.join(", ");
    match changes.step {
        Step::Keep if files.is_empty() => "up to date".to_owned(),
        Step::Keep => format!("has new files, and needs no restart: {files}"),
        Step::Restart if files.is_empty() => "restarted".to_owned(),
        Step::Restart => format!("restarted with new files: {files}"),
        Step::Start => "started".to_owned(),
        Step::Renew => "started anew; any former data is kept in its data directory, in before-*".to_owned(),
    }
}

pub fn row_of<'a>(rows: &'a [MemberReadiness], name: &str) -> Option<&'a MemberReadiness> {
    rows.iter().find(|row| row.member.as_ref().is_some_and(|member| member.name == name))
}

/// `None` if the member is ready.
pub fn why_unready(machine: &Machine, rows: &Result<Vec<MemberReadiness>, String>) -> Option<String> {
    let seen = match rows.as_ref().map(|rows| row_of(rows, &machine.name)) {
        Ok(Some(row)) => match row.readiness() {
            Readiness::Ready => return isolation(rows.as_deref().unwrap_or_default(), row),
            Readiness::NotReady(why) => why.to_owned(),
        },
        Ok(None) => "it is not in the cluster's list of members".to_owned(),
        Err(why) => why.clone(),
    };
    let own = machine.facts().ok().filter(|facts| facts.service == Service::Starting && !facts.status_text.is_empty());
    Some(own.map_or(seen, |facts| facts.status_text))
}

/// A member that nobody can connect to still works over its own connections, for a while.
fn isolation(rows: &[MemberReadiness], row: &MemberReadiness) -> Option<String> {
    let id = row.member.as_ref()?.id;
    let mut others = rows.iter().filter(|other| other.is_ready() && other.member != row.member).peekable();
    let is_isolated = others.peek().is_some() && others.all(|other| other.disconnected.contains(&id));
    is_isolated.then(|| "no other member can connect to its peer URL".to_owned())
}

/// The members of the running cluster for which the directory has no files.
pub fn strangers<'a>(members: impl Iterator<Item = &'a Member>, machines: &[Machine]) -> Vec<String> {
    members.map(autopilot::name_of).filter(|name| machines.iter().all(|machine| machine.name != *name)).collect()
}

fn can_stop(rows: &[MemberReadiness], name: &str) -> Result<(), String> {
    let member = row_of(rows, name).and_then(|row| row.member.as_ref());
    let id = member.ok_or("it is not in the cluster's list of members")?.id;
    let voters = rows.iter().filter_map(|row| row.member.as_ref()).filter(|member| !member.is_learner).count();
    let next_step = "Upgrade the members first, or run 'systemctl restart etcd' there when \
                     'etcdctl member can-stop --allow-unchecked' agrees";
    autopilot::readiness::can_stop(rows, id, autopilot::readiness::Unchecked::Refuse(next_step)).require_safe().map_err(
        |why| match voters {
            ..3 => format!("{why}. If you accept an outage, run 'systemctl restart etcd' there"),
            _ => why,
        },
    )
}
