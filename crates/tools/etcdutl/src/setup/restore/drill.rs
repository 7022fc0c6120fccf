//! `cluster drill`: the part of a restore that touches no member.

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use ctl_common::archive::scratch::SCRATCH_DIR;
use tls::UnixTime;

use super::source::{Choice, SNAPSHOT_FILE, Source, Wanted};
use crate::archive::restore::{TO_REVISION, TO_TIME};
use crate::setup::backup::Backup;
use crate::setup::directory::Directory;
use crate::setup::live::Live;
use crate::setup::machines::{self, Access, SSH_USER};

pub const COMMAND: Command = Command {
    name: "drill",
    args_usage: "<directory>",
    short: "Proves that the backup restores, and changes nothing",
    long: "Proves that the backup restores, and changes nothing.\n\n\
           It fetches and verifies the backup as 'cluster restore' does, into a temporary file. It also fails if the running\n\
           members say that the archive lacks their recent writes.",
    example: "  @NAME@ cluster drill prod\n  @NAME@ cluster drill prod --to-time \"24h ago\"",
    flags: &[TO_TIME.flag, TO_REVISION.flag, SNAPSHOT_FILE.flag, SCRATCH_DIR.flag, SSH_USER.flag],
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let flags = &invocation.flags;
    let wanted = Choice::read(flags)?.wanted();
    crate::setup::refuse_formats(invocation)?;
    let directory = Directory::open_to_read(&invocation.file(0), UnixTime::now())?;
    super::refuse_if_unfinished(&directory)?;
    let target = match wanted {
        Wanted::File(path) => {
            return print(&format!("The file restores: {}.\n", Source::from_file(&path)?.description()?));
        }
        Wanted::Archived(target) => target,
    };
    let needed = if Backup::is_in_directory(&directory) { &directory.members[..] } else { &[] };
    let machines = machines::connect(needed, flags.get(SSH_USER), Access::Read)?;
    let backup = Backup::of(&directory, &machines)?.ok_or_else(|| Exit::error(super::NO_ARCHIVE))?;
    let live = Live::new(&directory)?;
    super::refuse_successor(backup.successor().map_err(Exit::error)?, &backup)?;
    let archive = super::open_current(&directory, &backup, live.newest())?;
    let source = Source::from_archive(&archive, target, flags)?;
    let description = source.description()?;
    source.finish()?;
    print(&format!("The archive {} restores: {description}.\n", backup.shown_url()))?;
    match live.archive_problem() {
        Ok(None) => print("The members keep it up to date.\n"),
        Ok(Some(problem)) => Err(Exit::error(format!("the archive may lack recent writes: {problem}"))),
        Err(why) => print(&format!("It was not checked whether it has all writes, because {why}.\n")),
    }
}
