//! `init` and `cluster`: the configuration, certificates and secrets of a cluster (docs/production.md).
//!
//! A command records what the operator wants with one atomic write. [`Directory::update`] then brings all other files
//! in line with that. So the next command completes an interrupted one. A command that fails undoes what it has
//! written. `deliver`, `restore`, `drill`, `status` and `rebuild` have modules of their own, and log in on the
//! machines.

mod advice;
mod archive_move;
mod backup;
mod certificates;
mod credentials;
mod deliver;
mod directory;
mod files;
mod live;
mod machines;
mod member_config;
mod names;
mod payload;
mod preflight;
mod probe;
mod rebuild;
mod restore;
mod rounds;
mod status;
#[cfg(test)]
mod tests;
mod trust;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};
use tls::UnixTime;

use credentials::Credentials;
use directory::{Archive, Directory, Reissue};
use names::Machine;
use rounds::{Port, Round};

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
    is_addition: true,
    ..Command::DEFAULT
};

cli::flags! {
    REPLACE_FLAGS:
    SKIP_MEMBERS: Vec<String> = "skip-members", "", "go on although these members are down";
    ROUND: String = "round", "", "1, 2, 3 or check: go on only to this step, so that a repeated command does no harm";
}

pub const CLUSTER: Command = Command {
    name: "cluster",
    short: "Sets up, maintains and restores the cluster that init has described",
    subcommands: &[
        deliver::COMMAND,
        status::COMMAND,
        restore::COMMAND,
        restore::drill::COMMAND,
        rebuild::COMMAND,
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
            example: "  @NAME@ cluster replace-ca prod --round 1\n  @NAME@ cluster replace-ca prod --round 2 --skip-members m3",
            flags: REPLACE_FLAGS,
            args: PositionalArgs::Exactly(1),
            run: Some(replace_ca),
            ..Command::DEFAULT
        },
    ],
    is_addition: true,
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
    let credentials =
        has_variables.then(|| Credentials::from_file(flags.get(ARCHIVE_ENV_FILE).as_ref())).transpose()?;
    Ok(Some(Archive { url, is_directory: path.is_some(), credentials }))
}

/// For commands that print only for people.
fn refuse_formats(invocation: &Invocation) -> Result<(), Exit> {
    match ctl_common::archive::prints_json(invocation)? {
        true => Err(Exit::bad_feature("json not supported as output format")),
        false => Ok(()),
    }
}

/// Changes the directory, and prints the text that results. A failure leaves the directory as it was.
fn change(invocation: &Invocation, work: impl FnOnce(&mut Directory) -> Result<String, Exit>) -> Result<(), Exit> {
    let mut directory = Directory::open(&invocation.file(0), UnixTime::now())?;
    match work(&mut directory) {
        Ok(text) => print(&text),
        Err(exit) => {
            if let Err(error) = directory.files.undo() {
                cli::errln!("warning: some files stay changed, and {} has the old ones: {error}", files::PREVIOUS);
            }
            Err(exit)
        }
    }
}

fn add_member(invocation: &Invocation) -> Result<(), Exit> {
    let machine = Machine::parse(&invocation.text(1))?;
    change(invocation, |directory| {
        directory.add_member(&machine)?;
        directory.update(Reissue::Invalid)?;
        Ok(advice::member_added(directory, &machine.name, &directory.register_context()))
    })
}

fn add_user(invocation: &Invocation) -> Result<(), Exit> {
    let user = invocation.name(1)?;
    change(invocation, |directory| {
        let path = directory.add_user(&user)?;
        directory.update(Reissue::Invalid)?;
        Ok(advice::user_added(directory, &user, &path, &directory.register_context()))
    })
}

fn renew(invocation: &Invocation) -> Result<(), Exit> {
    change(invocation, |directory| {
        if !directory.has_key(Port::Peer, directory.stage().issuer()) {
            let command = advice::next_round(directory);
            return Err(Exit::error(format!(
                "the keys of the CAs are lost. The next round renews all certificates:\n  {command}"
            )));
        }
        directory.update(Reissue::All)?;
        Ok(advice::renewed(directory, &directory.register_context()))
    })
}

fn replace_ca(invocation: &Invocation) -> Result<(), Exit> {
    let skipped = invocation.flags.get(SKIP_MEMBERS);
    let unknown = || Exit::bad_args("--round must be 1, 2, 3 or check");
    let wanted =
        invocation.flags.is_given(ROUND).then(|| Round::named(invocation.flags.get(ROUND)).ok_or_else(unknown));
    let wanted = wanted.transpose()?;
    change(invocation, |directory| {
        directory.update(Reissue::Invalid)?;
        let stage = directory.stage();
        // Nobody can have the files of a round that was completed just now, whichever members are skipped.
        let repeats_round = stage.round != Round::None && directory.files.has_replaced_certificates();
        if wanted.is_some_and(|round| round != stage.round && round != stage.next().round) {
            return Err(Exit::error(format!("the next step is --round {}", stage.next().round.name())));
        }
        if !repeats_round && wanted != Some(stage.round) {
            let next = stage.decide(&probe::survey(directory)?, skipped);
            let next = next.map_err(|obstacles| Exit::error(advice::blocked(directory, &obstacles, skipped)))?;
            directory.enter(next)?;
            directory.update(Reissue::Invalid)?;
        }
        directory.register_context();
        Ok(advice::round(directory, skipped))
    })
}
