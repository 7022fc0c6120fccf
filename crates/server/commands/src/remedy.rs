//! What an operator can do about each failure of a start. The errors keep etcd's texts, because people search for them.

use node::boot::BootError;
use serve::ServeError;

pub const FLAGS: &str = "Correct the flag, variable or file that the error names; `etcd --help` describes the flags.";
pub const TLS_FILES: &str =
    "Check that the certificate, key and CA files exist, are readable, and belong together (docs/tls.md).";
const DAMAGED: &str = "Check --data-dir and --wal-dir, and the directory with `etcdutl verify`. If it is damaged and the others \
    have a majority, remove this member and add it again with an empty directory; with --join, just move both directories \
    away. Without a majority, keep the directory and use `etcdutl recover`.";

pub fn of(error: &ServeError) -> &'static str {
    match error {
        ServeError::Listen(_) => "Use an address of this machine and a port that is free; `ss -ltnp` shows who has it.",
        ServeError::Boot(error) => of_boot(error),
        ServeError::Discovery(_) => {
            "Check --initial-cluster, or the records or the service for discovery (docs/discovery.md)."
        }
        ServeError::Config(_) | ServeError::Tracing(_) | ServeError::Hash(_) | ServeError::Inconsistent(_) => FLAGS,
        ServeError::Join(_) => "Correct what the error names (docs/autopilot.md).",
        ServeError::ForcedBesideMajority { .. } => {
            "Start without --force-new-cluster. To discard the working cluster, stop all its members first."
        }
        ServeError::Security(_) => TLS_FILES,
        ServeError::Audit(_) => {
            "Make the destination writable, or correct the policy; `etcdutl audit explain` checks one."
        }
        ServeError::Thread(_) => "Raise the limit of threads, of open files or of memory.",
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
            "--initial-cluster must list each member once, and this one by its --name and --initial-advertise-peer-urls."
        }
        AlreadyBootstrapped { .. } => {
            "Point --data-dir at this member's data. If that is lost, run `etcdctl member remove` and `etcdctl member add`, \
             and start it with the settings that this prints."
        }
        NoClusterInfo => {
            "Start the other members, and check their peer URLs in --initial-cluster, the firewall and TLS."
        }
        PeerUrlsInvalid { .. } => {
            "Run `etcdctl member add` first, and use exactly the --initial-cluster that it prints."
        }
        Incompatible => "Run a release that fits the cluster's version, or set --compat-version (docs/upgrading.md).",
        TooManyLearners => "Promote or remove a learner, or raise --max-learners.",
        Removed | ForcedAfterRemoval { .. } => "Keep the directory, and run `etcdutl recover` on it.",
        UnfinishedRestore { .. } => "Run the restore or backup again.",
        LogMissing { .. }
        | DbUnfit { .. }
        | LogBehindDb { .. }
        | CommitBeyondLog { .. }
        | Log(_)
        | Wal(_)
        | State(_) => DAMAGED,
    }
}
