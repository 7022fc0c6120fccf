//! `cluster restore`: replaces the whole cluster with a new one that has the data of a backup.
//!
//! 1. It checks everything, fetches the backup, and asks. Up to here nothing has changed.
//! 2. It stops the old members so that they stay stopped, fetches the archive's last pieces, and restores the data beside the
//!    old one on each new voter. A failure starts the old members again. After an interruption, the next run begins anew.
//! 3. It writes the [`record`]. From here on, the next run finishes this restore, unless the machines have lost it ([`resume`]).
//! 4. It gives the directory a new token and a new archive, and delivers it. `install.sh` swaps the data.

pub mod drill;
mod fencing;
mod plan;
pub mod record;
mod resume;
mod source;

use std::io::BufRead;

use archive::Archive;
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, Values, print};
use ctl_common::archive::scratch::SCRATCH_DIR;
use proto::etcdserverpb::ResponseHeader;
use tls::UnixTime;

use self::plan::Plan;
use self::record::Restore;
use self::source::{Choice, SNAPSHOT_FILE, Source, Wanted};
use super::backup::Backup;
use super::deliver::{self, ALLOW_INVALID, ALLOW_OLDER, Delivery, REPLACE_MEMBER, WAIT};
use super::directory::Directory;
use super::live::Live;
use super::machines::{self, Access, Machine, SSH_USER};
use super::payload::Payload;
use super::{advice, member_config};
use crate::archive::restore::{TO_REVISION, TO_TIME};

const NO_ARCHIVE: &str = "the members have no archive-to; give a file of 'etcdctl snapshot save' with --snapshot-file";

cli::flags! {
    FLAGS:
    TO_TIME;
    TO_REVISION;
    SNAPSHOT_FILE;
    GONE: Vec<String> = "gone", "", "members that can't be reached, and of which you know that they will never start again";
    ARCHIVE_TO: String = "archive-to", "", "location of the new cluster's archive (default: beside the old one)";
    YES: bool = "yes", "false", "do not ask";
    SCRATCH_DIR;
    SSH_USER;
    WAIT;
    ALLOW_INVALID;
    ALLOW_OLDER;
    REPLACE_MEMBER;
}

pub const COMMAND: Command = Command {
    name: "restore",
    args_usage: "<directory>",
    short: "Replaces the whole cluster with the state of its backup",
    long: "Replaces the whole cluster with the state of its backup.\n\n\
           It fetches and verifies the backup, shows what will be restored and lost, and asks before it stops a member. The old\n\
           data stays on the machines. They may also be new, with Quorate's packages installed. If the command is\n\
           interrupted, run it again. To bring back a few deleted keys, use 'etcdctl archive undelete' instead.",
    example: "  @NAME@ cluster restore prod\n  @NAME@ cluster restore prod --to-time \"10m ago\"\n  \
              @NAME@ cluster restore prod --snapshot-file backup.db",
    flags: FLAGS,
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let flags = &invocation.flags;
    super::refuse_formats(invocation)?;
    let choice = Choice::read(flags)?;
    let mut directory = Directory::open(&invocation.file(0), UnixTime::now())?;
    // A mistake in a file shows before ssh asks for anything.
    let payloads = deliver::payloads(&directory)?;
    let mut machines = machines::connect(&directory.members, flags.get(SSH_USER), Access::Change)?;
    let overrides = deliver::overrides(flags, &[ALLOW_INVALID, ALLOW_OLDER, REPLACE_MEMBER]);
    leave_out_broken(&mut machines, &payloads, flags.get(GONE), &overrides);
    let unfinished = resume::unfinished(&mut directory, &machines, flags)?;
    let choice = if unfinished.is_some() { choice } else { carry_over(choice, &directory, &machines)? };
    if !choice.typed.is_empty() {
        print(&format!("Chosen with {}\n", ctl_common::archive::shown(choice.typed.as_bytes())))?;
    }
    let restore = match unfinished {
        Some(restore) if !choice.continues(&restore.choice) => {
            return Err(Exit::error(format!(
                "an unfinished restore of {} comes first. Finish it without {}",
                restore.state, choice.typed
            )));
        }
        Some(restore) => {
            print(&format!("The restore of {} is unfinished. It restores {}.\n", restore.time, restore.state))?;
            confirm(&directory, flags, "finish it")?;
            restore
        }
        None => begin(&directory, &machines, choice, flags, &overrides)?,
    };
    finish(&mut directory, &machines, restore, flags, &overrides)
}

/// It is better to stop a member than to believe that it is gone. So a machine in `--gone` takes part if it can, but it must not
/// block the restore if it is broken.
fn leave_out_broken(machines: &mut [Machine], payloads: &[Payload], gone: &[String], overrides: &[String]) {
    let overrides = Vec::from_iter(overrides.iter().map(String::as_str));
    for (machine, payload) in machines.iter_mut().zip(payloads) {
        if gone.contains(&machine.name)
            && machine.is_reached()
            && let Err(obstacle) = machine.offer(payload, &overrides)
        {
            machine.leave_out(obstacle.text());
        }
    }
}

/// A run that was interrupted before its record has left its choice on the machines. If this run repeats the flag, "10m ago" stays
/// the same moment. A run never takes over a flag that it lacks: the cluster may have taken writes since that choice.
fn carry_over(choice: Choice, directory: &Directory, machines: &[Machine]) -> Result<Choice, Exit> {
    let token = directory.token()?;
    let noted = |machine: &Machine| {
        let noted: Choice = serde_json::from_str(&machine.facts().ok()?.fence?).ok()?;
        (machine.installed_setting(member_config::TOKEN)? == token).then_some(noted)
    };
    let Some(earlier) = machines.iter().find_map(noted).filter(|earlier| !earlier.typed.is_empty()) else {
        return Ok(choice);
    };
    if earlier.typed == choice.typed && Live::new(directory)?.members().is_err() {
        return Ok(earlier);
    }
    let typed = ctl_common::archive::shown(earlier.typed.as_bytes());
    cli::errln!("note: an interrupted restore had {typed}. This one chooses anew, so check what it restores.");
    Ok(choice)
}

pub fn refuse_if_unfinished(directory: &Directory) -> Result<(), Exit> {
    match record::unfinished(directory)? {
        Some(_) => Err(Exit::error(format!(
            "a restore is unfinished. First run:\n  {}",
            advice::command("restore", directory)
        ))),
        None => Ok(()),
    }
}

fn begin(
    directory: &Directory,
    machines: &[Machine],
    choice: Choice,
    flags: &Values,
    overrides: &[String],
) -> Result<Restore, Exit> {
    let (backup, live) = (Backup::of(directory, machines)?, Live::new(directory)?);
    let (running, wanted) = (live.newest(), &choice.wanted());
    let archive = match (wanted, &backup) {
        (Wanted::Archived(_), None) => return Err(Exit::error(NO_ARCHIVE)),
        (Wanted::Archived(_), Some(backup)) => {
            refuse_successor(backup.successor().map_err(Exit::error)?, backup)?;
            Some(open_current(directory, backup, running)?)
        }
        // The loss of the archive is a reason to use a file.
        (Wanted::File(_), Some(backup)) => {
            refuse_successor(backup.successor().unwrap_or_default(), backup)?;
            backup.open().ok()
        }
        (Wanted::File(_), None) => None,
    };
    let offered = Delivery::offer(directory, machines, deliver::payloads(directory)?, overrides)?;
    plan::check_machines(machines, &offered.offers)?;
    let newer;
    let mut source = match (wanted, &archive) {
        (Wanted::Archived(target), Some(archive)) => Source::from_archive(archive, *target, flags)?,
        (Wanted::File(path), _) => Source::from_file(path)?,
        (Wanted::Archived(_), None) => unreachable!("the archive is open"),
    };
    let archived = archive.as_ref().map(Archive::highest_revision).transpose()?;
    let highest = archived.max(running.map(|header| header.revision));
    let plan = Plan::new(directory, machines, backup.as_ref(), &live, &source, highest, flags)?;
    print(&plan.text(&source)?)?;
    confirm(directory, flags, "restore this")?;

    let stopped = plan.stop_old_members(&live, &choice);
    newer = backup.as_ref().filter(|_| stopped.is_ok() && archive.is_some()).map(Backup::open);
    let staged = stopped.and_then(|highest| {
        let newer = match &newer {
            Some(Err(why)) if matches!(wanted, Wanted::Archived(_)) => return Err(Exit::error(why)),
            Some(newer) => newer.as_ref().ok(),
            None => None,
        };
        newer.map(|newer| source.catch_up(newer)).transpose()?;
        let highest = highest.max(newer.map(Archive::highest_revision).transpose()?);
        let restore = Restore { choice, ..plan.stage(source, highest)? };
        record::write(directory, &restore).map(|()| restore)
    });
    staged.map_err(|exit| Exit::error(format!("{}\n{}", exit.message.unwrap_or_default(), plan.undo())))
}

fn refuse_successor(successor: Option<String>, backup: &Backup<'_>) -> Result<(), Exit> {
    let Some(successor) = successor else { return Ok(()) };
    Err(Exit::error(format!(
        "the cluster's archive has moved from {} to {}. So this directory is an old copy. Use \
         the newer one, or get one from the machines with 'etcdutl cluster rebuild'. If both are lost, set archive-to in each \
         etcd.yml to that location",
        backup.shown_url(),
        ctl_common::archive::shown(successor.as_bytes()),
    )))
}

fn open_current(directory: &Directory, backup: &Backup<'_>, running: Option<ResponseHeader>) -> Result<Archive, Exit> {
    let former = record::read(directory)?.pop().and_then(|restore| restore.former_archive);
    let archive = backup.open().map_err(|why| match former {
        Some(former) if backup.has_data() == Ok(false) => Exit::error(format!(
            "{why}. Before the last restore, the archive was {}. 'etcdutl archive restore --snapshot-file' makes a file \
             of that, which --snapshot-file takes here",
            archivestore::display_url(&former)
        )),
        _ => Exit::error(why),
    })?;
    // A machine that has missed a restore may answer too, but with a lower revision.
    let highest = archive.highest_revision()?;
    match running.filter(|header| header.cluster_id != archive.cluster_id() && header.revision > highest) {
        Some(header) => Err(Exit::error(format!(
            "the members run the cluster {:x}, but {} is the archive of the cluster {:x}; is this directory an old copy?",
            header.cluster_id,
            backup.shown_url(),
            archive.cluster_id()
        ))),
        None => Ok(archive),
    }
}

/// A line that was pasted along with the command is not the cluster's name.
fn confirm(directory: &Directory, flags: &Values, what: &str) -> Result<(), Exit> {
    if flags.get(YES) {
        return Ok(());
    }
    print(&format!("To {what}, type the cluster's name, {}: ", directory.name()))?;
    let answer = std::io::stdin().lock().lines().next().transpose()?;
    match answer.is_some_and(|answer| answer.trim() == directory.name()) {
        true => Ok(()),
        false => Err(Exit::error("that was not the name, so this was not done. Scripts can answer with --yes")),
    }
}

fn finish(
    directory: &mut Directory,
    machines: &[Machine],
    restore: Restore,
    flags: &Values,
    overrides: &[String],
) -> Result<(), Exit> {
    directory.change_cluster(&restore.former_token, &restore.token, restore.archive.as_deref())?;
    let backup = Backup::of(directory, machines)?;
    if let (Some(backup), Some(former)) = (&backup, &restore.former_archive)
        && let Err(why) = backup.at(former).name_successor(&backup.url)
    {
        cli::errln!("warning: an old copy of this directory could restore the old archive again: {why}");
    }
    let delivery = Delivery::offer(directory, machines, deliver::payloads(directory)?, overrides)?;
    let report = delivery.carry_out(flags.get(WAIT))?;
    print(&deliver::lines(machines, &report))?;
    // What is left is work for a delivery. Another restore must be possible, even if the new members are lost too.
    record::write(directory, &Restore { is_finished: true, ..restore.clone() })?;
    let live = Live::new(directory)?;
    deliver::warn_of_password(directory, &live);
    let deliver_again = advice::command("deliver", directory);
    if machines.iter().zip(&report).any(|(machine, outcome)| machine.is_reached() && outcome.is_err())
        || live.members().is_err()
    {
        return Err(Exit::error(format!(
            "not all restored members run yet. Fix the cause, and go on with:\n  {deliver_again}"
        )));
    }
    if live.newest().is_none_or(|header| header.revision < restore.raised_revision) {
        return Err(Exit::error("the members run, but not with the restored data; see 'etcdutl cluster status'"));
    }
    print(&format!("Restored {}. The revision is now {} or more.\n", restore.state, restore.raised_revision))?;
    if !machines.iter().all(Machine::is_reached) {
        print(&format!("When the other machines are back, let them join:\n  {deliver_again}\n"))?;
    }
    print("Back up the directory again, because it names the new cluster.\n")?;
    if backup.is_some() { deliver::await_archive(&live, flags.get(WAIT)) } else { Ok(()) }
}
