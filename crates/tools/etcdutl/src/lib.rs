//! The commands of `etcdutl`, which work on files with the tools of `datadir`. Error messages and exit codes equal etcd's.

#![deny(clippy::print_stderr, reason = "it panics on a full disk; `cli::errln` does not")]

mod archive;
mod audit;
mod migrate;
mod output;
mod recover;
mod setup;
mod verify;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, Program, print};
use ctl_common::completion::{COMPLETION, response};
use ctl_common::offline::{self, HASH_REV, TIMEOUT, backup};
use ctl_common::print::WRITE_OUT;

pub static ETCDUTL: Program = Program {
    root: &ROOT,
    options_command: false,
    repeats_errors: true,
    shows_description: false,
    completion: Some(response),
};

static ROOT: Command = Command {
    name: "etcdutl",
    short: "Works on data directories and snapshots of stopped members",
    persistent_flags: &[WRITE_OUT.flag, TIMEOUT.flag],
    subcommands: &[
        DEFRAG,
        Command {
            name: "snapshot",
            short: "Restores and inspects snapshots of a member's database",
            subcommands: &[
                Command {
                    name: "restore",
                    args_usage: "<filename> --data-dir {output dir} [options]",
                    short: "Restores a snapshot file to a new data directory",
                    long: "Restores a snapshot file to a new data directory.\n\n\
                           Clients may have seen revisions that the file lacks. So the command raises the revision, and marks it as\n\
                           compacted. Watchers then read everything again. Restore all members from one file, with the same flags.",
                    example: concat!(
                        "  @NAME@ snapshot restore backup.db --data-dir restored.etcd\n",
                        "  # for one of three members; run it for each of them\n",
                        "  @NAME@ snapshot restore backup.db --name m1 --data-dir m1.etcd \\\n",
                        "    --initial-cluster-token restored \\\n",
                        "    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380 \\\n",
                        "    --initial-advertise-peer-urls http://10.0.0.1:2380\n",
                        "  # keep the revision and the history, if no write was lost\n",
                        "  @NAME@ snapshot restore backup.db --bump-revision 0",
                    ),
                    flags: offline::RESTORE_FLAGS,
                    run: Some(offline::snapshot_restore),
                    ..Command::DEFAULT
                },
                Command {
                    name: "status",
                    args_usage: "<filename>",
                    short: "Shows the hash, revision and size of a snapshot file",
                    long: "Shows the hash, revision and size of a snapshot file. Fails if the file is damaged.",
                    example: "  @NAME@ snapshot status backup.db -w table",
                    run: Some(offline::snapshot_status),
                    ..Command::DEFAULT
                },
            ],
            ..Command::DEFAULT
        },
        Command {
            name: "hashkv",
            args_usage: "<filename>",
            short: "Shows the hash of the key history in a database file",
            example: "  @NAME@ hashkv default.etcd/member/snap/db",
            flags: &[HASH_REV.flag],
            args: PositionalArgs::Exactly(1),
            run: Some(offline::hash_kv),
            ..Command::DEFAULT
        },
        Command {
            name: "version",
            short: "Shows the version of this binary",
            args: PositionalArgs::AtMost(0),
            run: Some(version),
            ..Command::DEFAULT
        },
        Command {
            name: "backup",
            short: "Copies the data directory of a member, with its v2 keys",
            example: "  @NAME@ backup --data-dir default.etcd --backup-dir copy.etcd --with-v3\n  etcd --data-dir \
                      copy.etcd --force-new-cluster",
            flags: backup::FLAGS,
            args: PositionalArgs::AtMost(0),
            run: Some(backup::run),
            ..Command::DEFAULT
        },
        migrate::COMMAND,
        recover::COMMAND,
        verify::COMMAND,
        crate::archive::COMMAND,
        audit::COMMAND,
        setup::INIT,
        setup::CLUSTER,
        COMPLETION,
        Command { name: "help", args_usage: "[command]", short: "Shows the help of a command", ..Command::DEFAULT },
    ],
    ..Command::DEFAULT
};

cli::flags! {
    DEFRAG_FLAGS:
    DATA_DIR: String = "data-dir", "", "data directory of a stopped member", required();
}

const DEFRAG: Command = Command {
    name: "defrag",
    short: "Defragments the database of a data directory",
    example: "  @NAME@ defrag --data-dir default.etcd",
    flags: DEFRAG_FLAGS,
    args: PositionalArgs::AtMost(0),
    run: Some(defrag),
    ..Command::DEFAULT
};

fn defrag(invocation: &Invocation) -> Result<(), Exit> {
    offline::defragment(invocation.flags.get(DATA_DIR), offline::lock_timeout(invocation))
}

fn version(_: &Invocation) -> Result<(), Exit> {
    print(&ctl_common::version_text("etcdutl", ctl_common::api_version()))
}
