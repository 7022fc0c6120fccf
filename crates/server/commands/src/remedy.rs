//! What an operator can do about each failure of a start. The errors keep etcd's texts, because people search for them.
//!
//! No match here may have a wildcard arm, so that a new error can't silently get the remedy of another one.

use archive_driver::DestinationError;
use datadir::boot::BootError;
use discovery::DiscoveryError;
use serve::{ConfigError, JoinError, ServeError};

pub const FLAGS: &str = "Correct the flag, variable or file that the error names; `etcd --help` describes the flags.";
pub const TLS_FILES: &str =
    "Check that the certificate, key and CA files exist, are readable, and belong together (docs/tls.md).";
const UNREADABLE: &str = "Check --data-dir and --wal-dir, the disk, and the directory with `etcdutl verify`.";
const DAMAGED_DATABASE: &str = "The member repairs itself if you start it while another member of Quorate is sound, unless \
    repairs are off or paused. If there is none, keep the files: `etcdutl recover DIR` may rebuild the database from the \
    log, with other directories or with --archive. Otherwise it lists what is lost, and saves the rest with \
    --skip-unreadable (docs/recovery.md). Only if this is a copy that was made while its member ran: \
    `rm DIR/member/checksums` starts it unchecked, as etcd would, and its data may be wrong.";
const DAMAGED_LOG: &str = "Check --data-dir and --wal-dir. If they are right, this member must not vote under its ID again. \
    If the others are a majority, move both directories away, run `etcdctl member replace NAME`, and start with the settings \
    that it prints. Otherwise keep them, and run `etcdutl recover` on the directories of all members (docs/damage.md).";
const NEWER: &str = "The directory is not damaged. Run the release that has written it. To go back, downgrade the cluster \
    with that release first (docs/upgrading.md).";
const DIFFERS: &str = "Keep the directory, which may have the newest data, and keep the check, or clients may get wrong \
    data. Run `etcdctl doctor` at the other members. If it finds only this one missing, move this directory away, and run \
    `etcdctl member replace NAME`. Otherwise see docs/recovery.md.";
const THREADS: &str = "Raise the limit of threads, of open files or of memory.";
const INITIAL_CLUSTER: &str =
    "--initial-cluster must list each member once, and this one by its --name and --initial-advertise-peer-urls.";

pub fn of(error: &ServeError) -> &'static str {
    match error {
        ServeError::Listen(_) => "Use an address of this machine and a port that is free; `ss -ltnp` shows who has it.",
        ServeError::Boot(error) => of_boot(error),
        ServeError::Discovery(error) => of_discovery(error),
        ServeError::Config(error) => of_config(error),
        ServeError::Join(error) => of_join(error),
        ServeError::Tracing(_) => "Check --distributed-tracing-address, and the limits of threads and open files.",
        ServeError::Hash(_) => UNREADABLE,
        ServeError::Inconsistent(_) => DIFFERS,
        ServeError::ForcedBesideMajority { .. } => {
            "Start without --force-new-cluster. To discard the working cluster, stop all its members first."
        }
        ServeError::Security(_) => TLS_FILES,
        ServeError::Audit(_) => {
            "Make the destination writable, or correct the policy; `etcdutl audit explain` checks one."
        }
        ServeError::Thread(_) => THREADS,
    }
}

fn of_config(error: &ConfigError) -> &'static str {
    use ConfigError::*;
    match error {
        Tokens(_) => "Correct --auth-token, and check that its key files fit its sign-method (docs/authentication.md).",
        Archive(DestinationError::LoadKey(_)) => {
            "Put the archive's key back, or fix its command. A new key can't read what was archived (docs/backup.md)."
        }
        Archive(DestinationError::WrongKey { .. }) => {
            "Use the key with which this archive was written. For a new key, choose another --archive-to."
        }
        Archive(DestinationError::Open(_)) => {
            "Correct --archive-to, or the variables and files with its credentials (docs/object-storage.md)."
        }
        Archive(DestinationError::Thread(_)) => THREADS,
        FileLimit(_) => "Raise the limit of open files, with `ulimit -n` or with LimitNOFILE in systemd.",
        Services(_) => "Check the flags for health checks and DNS, and that their ports are free (docs/services.md).",
        Resolver(_) => "Check /etc/resolv.conf and /etc/hosts.",
        Options(_) => FLAGS,
        RootPassword(_) => "Put root's password into the file of --root-password-file, as its only line.",
        LongRootPassword { .. } => {
            "Choose a shorter password, such as one from `openssl rand -hex 32`. If root has this one already, keep its first \
             72 bytes: the rest has no effect."
        }
        JoinTls(_) => TLS_FILES,
        ProxyIo { .. } => "Check that the proxy's user may write in --data-dir, and that the disk has room.",
        ProxyFile { .. } => "Move that file away. The proxy then takes the members from its flags.",
    }
}

fn of_discovery(error: &DiscoveryError) -> &'static str {
    use DiscoveryError::*;
    match error {
        Members(error) => of_boot(error),
        ParseConfigured(_) | Unmatched { .. } => INITIAL_CLUSTER,
        Srv(_) | NotInSrv(_) => {
            "The SRV records must list each member, and this one by its --initial-advertise-peer-urls (docs/discovery.md)."
        }
        UrlForExisting => {
            "Discovery only creates a cluster. To add a member, use the settings that `etcdctl member add` prints."
        }
        NameTaken(_) => "Give each member its own --name. For a new cluster, use a new discovery token.",
        ParseRegistered(_) | Proxy(_) | Join(_) | ByUrl(_) => {
            "Check that the discovery service answers, and that its token is for this cluster (docs/discovery.md)."
        }
    }
}

fn of_join(error: &JoinError) -> &'static str {
    use JoinError::*;
    match error {
        Refused(_) => "Compare --join, --name and the URLs with `etcdctl member list` (docs/autopilot.md).",
        Denied(_) => "Give this member root's password with --root-password-file, or a certificate for root.",
        ArchiveHasData => {
            "Restore the archive with `etcdutl archive restore`, or give a new cluster another --archive-to."
        }
        PeerUrlTaken(_) => "Give this member its own --initial-advertise-peer-urls, or stop the other one.",
        Copied { .. } => {
            "If the original member still has its data, move this copy away, and start again. Otherwise use its name and URLs."
        }
        RemovalDisputed | RemovalUnconfirmed => {
            "Keep the directory. Run `etcdctl doctor` at the other members, and start again when they have a majority."
        }
    }
}

fn of_boot(error: &BootError) -> &'static str {
    use BootError::*;
    match error {
        Io { .. } => {
            "Check that the path is right, that the member's user may write there, and that the disk has room."
        }
        Locked { .. } => "Stop the other process, or give this member its own --data-dir.",
        NameNotInCluster { .. } | DuplicateUrl { .. } | NoUrl | NotAdvertised { .. } | NotInCluster { .. } => {
            INITIAL_CLUSTER
        }
        AlreadyBootstrapped { .. } => {
            "Point --data-dir at this member's data. If that is lost, run `etcdctl member remove` and `etcdctl member add`, \
             and start it with the settings that this prints."
        }
        ExpectedByOtherCluster { .. } => {
            "Start with --initial-cluster-state existing, and with the same --initial-cluster as the other members. If the \
             data directory has files already, move it away first."
        }
        AddedToExisting { .. } => {
            "Start with --initial-cluster-state existing, and the other settings that `etcdctl member add` has printed. If the \
             data directory has files already, move it away first."
        }
        RemovedBeforeJoining { .. } => {
            "Run `etcdctl member add`, unless `etcdctl member list` has this peer URL already. Then move the data directory \
             away, and start with --initial-cluster-state existing and the other settings that `member add` prints."
        }
        NoClusterInfo => {
            "Start the other members, and check their peer URLs in --initial-cluster, the firewall and TLS."
        }
        PeerUrlsInvalid { .. } => {
            "Run `etcdctl member add` first, and use exactly the --initial-cluster that it prints."
        }
        Incompatible => {
            "Run a release that fits the cluster's version, or correct --compat-version (docs/upgrading.md). The packages \
             set it as ETCD_COMPAT_VERSION in /etc/etcd/compat.conf; remove that file if the cluster is newer."
        }
        TooManyLearners => "Promote or remove a learner, or raise --max-learners.",
        Removed | ForcedAfterRemoval { .. } => "Keep the directory, and run `etcdutl recover` on it.",
        UnfinishedRestore { .. } => "Run the restore or backup again.",
        State(error) if error.is_too_new() => NEWER,
        State(_) | DbUnfit { .. } if error.is_database_damage() => DAMAGED_DATABASE,
        Wal(error) if error.is_damage() => DAMAGED_LOG,
        LogBehindMark { .. } => {
            "Unless you have overwritten the log yourself, this member must not vote under its ID again. If the others are a \
             majority, move its directories away, and run `etcdctl member replace NAME`. Otherwise keep them, and run \
             `etcdutl recover` on the directories of all members (docs/damage.md)."
        }
        LogMissing { .. } => {
            "Check --data-dir and --wal-dir. If they are right, this member must not vote under its ID again. If the others \
             are a majority, move its directories away, and run `etcdctl member replace NAME`. Otherwise run `etcdutl recover` \
             on the directories that have a log, or `etcdutl snapshot restore --skip-hash-check` on the database."
        }
        LogBehindDb { is_alone: true, .. } => {
            "Keep a copy of the directory, and check --wal-dir. Writes after the last one in the database are lost, unless \
             `etcdutl recover` finds them in an archive (docs/damage.md)."
        }
        DbUnfit { .. } | LogBehindDb { .. } | CommitBeyondLog { .. } | LostEntries { .. } | Log(_) => DAMAGED_LOG,
        Wal(_) | State(_) => UNREADABLE,
    }
}
