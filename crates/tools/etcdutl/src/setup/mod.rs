//! `init` and `cluster`: the configuration, certificates and secrets of a cluster (docs/production.md).
//!
//! A command records what the operator wants with one atomic write. [`Directory::update`] then brings all other files in
//! line with that. So the next command completes an interrupted one. Only `replace-ca` uses the network.

mod advice;
mod certificates;
mod directory;
mod files;
mod member_config;
mod names;
mod probe;
mod rounds;
#[cfg(test)]
mod tests;
mod trust;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use tls::UnixTime;

use directory::{Archive, Directory, Reissue};
use names::Machine;
use rounds::Round;

cli::flags! {
    INIT_FLAGS:
    ARCHIVE_TO: String = "archive-to", "", "URL of an encrypted archive: a bucket, or a directory that all machines share";
    ARCHIVE_ENV_FILE: String = "archive-env-file", "", "file with the bucket's credentials, as lines of NAME=VALUE";
}

pub const INIT: Command = Command {
    name: "init",
    args_usage: "<cluster> <[name=]host>...",
    short: "Writes the configuration, certificates and secrets of a new cluster",
    example: "  @NAME@ init prod m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3    # creates the directory prod\n  \
              @NAME@ init prod a.example.org b.example.org c.example.org \\\n    \
              --archive-to s3://backups/prod --archive-env-file archive.env",
    flags: INIT_FLAGS,
    run: Some(init),
    generation: 2,
    ..Command::DEFAULT
};

cli::flags! {
    REPLACE_FLAGS:
    SKIP_MEMBERS: Vec<String> = "skip-members", "", "go on although these members are down";
}

pub const CLUSTER: Command = Command {
    name: "cluster",
    short: "Maintains the directory that init has written",
    subcommands: &[
        Command {
            name: "add-member",
            args_usage: "<directory> <[name=]host>",
            short: "Writes the files of another machine for a running cluster",
            example: "  @NAME@ cluster add-member prod m4=10.0.0.4",
            args: PositionalArgs::Exactly(2),
            run: Some(add_member),
            ..Command::DEFAULT
        },
        Command {
            name: "add-user",
            args_usage: "<directory> <user>",
            short: "Issues a certificate for an application's user",
            example: "  @NAME@ cluster add-user prod billing",
            args: PositionalArgs::Exactly(2),
            run: Some(add_user),
            ..Command::DEFAULT
        },
        Command {
            name: "renew",
            args_usage: "<directory>",
            short: "Renews the certificates of all members and users",
            example: "  @NAME@ cluster renew prod",
            args: PositionalArgs::Exactly(1),
            run: Some(renew),
            ..Command::DEFAULT
        },
        Command {
            name: "replace-ca",
            args_usage: "<directory>",
            short: "Checks the members, and writes the next of three rounds that replace both CAs",
            example: "  @NAME@ cluster replace-ca prod\n  @NAME@ cluster replace-ca prod --skip-members m3",
            flags: REPLACE_FLAGS,
            args: PositionalArgs::Exactly(1),
            run: Some(replace_ca),
            ..Command::DEFAULT
        },
    ],
    is_strict: true,
    generation: 2,
    ..Command::DEFAULT
};

fn init(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() < 2 {
        return Err(Exit::bad_args(
            "init needs a name and machines, as in: init prod m1=10.0.0.1 m2=10.0.0.2 m3=10.0.0.3",
        ));
    }
    let words: Vec<String> = (1..invocation.args.len()).map(|index| invocation.text(index)).collect();
    let machines = names::machines(&words)?;
    let archive = archive(invocation)?;
    let directory = Directory::create(&invocation.file(0), &machines, archive.as_ref(), UnixTime::now())?;
    print(&advice::created(&directory, archive.as_ref(), &directory.register_context()))
}

fn archive(invocation: &Invocation) -> Result<Option<Archive>, Exit> {
    let flags = &invocation.flags;
    let has_variables = flags.is_given(ARCHIVE_ENV_FILE);
    if !flags.is_given(ARCHIVE_TO) {
        return if has_variables { Err(Exit::bad_args("--archive-env-file needs --archive-to")) } else { Ok(None) };
    }
    let url = flags.get(ARCHIVE_TO).to_owned();
    let path = archivestore::directory_of(&url).map_err(Exit::bad_args)?;
    if path.as_ref().is_some_and(|path| path.is_relative()) {
        return Err(Exit::bad_args(
            "--archive-to needs a bucket, or the absolute path of a directory that all machines share",
        ));
    }
    let read = || member_config::environment(&files::read(flags.get(ARCHIVE_ENV_FILE).as_ref())?);
    Ok(Some(Archive { url, is_directory: path.is_some(), variables: has_variables.then(read).transpose()? }))
}

fn add_member(invocation: &Invocation) -> Result<(), Exit> {
    let machine = Machine::parse(&invocation.text(1))?;
    let mut directory = Directory::open(&invocation.file(0), UnixTime::now())?;
    directory.add_member(&machine)?;
    directory.update(Reissue::Invalid)?;
    print(&advice::member_added(&directory, &machine.name, &directory.register_context()))
}

fn add_user(invocation: &Invocation) -> Result<(), Exit> {
    let user = invocation.name(1)?;
    let mut directory = Directory::open(&invocation.file(0), UnixTime::now())?;
    let path = directory.add_user(&user)?;
    directory.update(Reissue::Invalid)?;
    print(&advice::user_added(&directory, &user, &path, &directory.register_context()))
}

fn renew(invocation: &Invocation) -> Result<(), Exit> {
    let directory = Directory::open(&invocation.file(0), UnixTime::now())?;
    directory.update(Reissue::All)?;
    print(&advice::renewed(&directory, &directory.register_context()))
}

fn replace_ca(invocation: &Invocation) -> Result<(), Exit> {
    let mut directory = Directory::open(&invocation.file(0), UnixTime::now())?;
    let skipped = invocation.flags.get(SKIP_MEMBERS);
    directory.update(Reissue::Invalid)?;
    let stage = directory.stage();
    // Nobody can have the files of a round that was completed just now, whichever members are skipped.
    let repeats_round = stage.round != Round::None && directory.files.has_replaced_certificates();
    if !repeats_round {
        let survey = probe::survey(&directory)?;
        let next = stage.decide(&survey, skipped);
        let next = next.map_err(|obstacles| Exit::error(advice::blocked(&directory, &obstacles, skipped)))?;
        directory.enter(next)?;
        directory.update(Reissue::Invalid)?;
    }
    print(&advice::round(&directory, skipped, &directory.register_context()))
}
