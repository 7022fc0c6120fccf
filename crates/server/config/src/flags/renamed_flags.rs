//! Names that flags had in earlier releases of etcd.
//!
//! The command line accepts them all, so that unit files and manifests need no change; etcd 3.7 would refuse to start.
//! Variables and keys in a file count only if `--compat-version` names a release that had them, because etcd 3.7
//! ignores them.

use super::settings::{Settings, Value};
use super::table::FLAGS;
use crate::flags::{self, Flag};
use crate::gates::Gate;
use crate::load::{Failure, Notice, Severity};

/// The replacement of a name.
#[derive(Clone, Copy)]
enum Replacement {
    /// The flag with this index in the table.
    Flag(usize),
    /// The gate that the former flag switches.
    Gate(Flag<bool>, Gate),
    /// `--log-level=debug`, if the value is true.
    Debug,
    /// CA certificates, and with them the requirement of client certificates.
    Authorities { old: Flag<String>, file: Flag<String>, ask: Flag<bool> },
    /// Always in effect, for this reason.
    Always(&'static str),
    /// Not supported, for this reason.
    Nothing(&'static str),
}

/// A former name, and the last release that had it.
struct Former {
    /// In the table of flags.
    index: usize,
    last: &'static str,
    replacement: Replacement,
}

const fn former<T>(last: &'static str, old: Flag<T>, replacement: Replacement) -> Former {
    Former { index: old.index, last, replacement }
}

/// Both flags have the same type.
const fn renamed<T>(last: &'static str, old: Flag<T>, new: Flag<T>) -> Former {
    former(last, old, Replacement::Flag(new.index))
}

const fn gate(last: &'static str, old: Flag<bool>, gate: Gate) -> Former {
    former(last, old, Replacement::Gate(old, gate))
}

const fn authorities(last: &'static str, old: Flag<String>, file: Flag<String>, ask: Flag<bool>) -> Former {
    former(last, old, Replacement::Authorities { old, file, ask })
}

const NAMES: &[Former] = &[
    gate("3.6", flags::EXPERIMENTAL_INITIAL_CORRUPT_CHECK, Gate::InitialCorruptCheck),
    renamed("3.6", flags::EXPERIMENTAL_CORRUPT_CHECK_TIME, flags::CORRUPT_CHECK_TIME),
    gate("3.6", flags::EXPERIMENTAL_COMPACT_HASH_CHECK_ENABLED, Gate::CompactHashCheck),
    renamed("3.6", flags::EXPERIMENTAL_COMPACT_HASH_CHECK_TIME, flags::COMPACT_HASH_CHECK_TIME),
    gate("3.6", flags::EXPERIMENTAL_ENABLE_LEASE_CHECKPOINT, Gate::LeaseCheckpoint),
    gate("3.6", flags::EXPERIMENTAL_ENABLE_LEASE_CHECKPOINT_PERSIST, Gate::LeaseCheckpointPersist),
    renamed("3.6", flags::EXPERIMENTAL_COMPACTION_BATCH_LIMIT, flags::COMPACTION_BATCH_LIMIT),
    renamed("3.6", flags::EXPERIMENTAL_COMPACTION_SLEEP_INTERVAL, flags::COMPACTION_SLEEP_INTERVAL),
    renamed("3.6", flags::EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL, flags::WATCH_PROGRESS_NOTIFY_INTERVAL),
    renamed("3.6", flags::EXPERIMENTAL_WARNING_APPLY_DURATION, flags::WARNING_APPLY_DURATION),
    renamed("3.6", flags::EXPERIMENTAL_WARNING_UNARY_REQUEST_DURATION, flags::WARNING_UNARY_REQUEST_DURATION),
    renamed("3.6", flags::EXPERIMENTAL_MEMORY_MLOCK, flags::MEMORY_MLOCK),
    gate("3.6", flags::EXPERIMENTAL_TXN_MODE_WRITE_WITH_SHARED_BUFFER, Gate::TxnModeWriteWithSharedBuffer),
    renamed(
        "3.6",
        flags::EXPERIMENTAL_BOOTSTRAP_DEFRAG_THRESHOLD_MEGABYTES,
        flags::BOOTSTRAP_DEFRAG_THRESHOLD_MEGABYTES,
    ),
    gate("3.6", flags::EXPERIMENTAL_STOP_GRPC_SERVICE_ON_DEFRAG, Gate::StopGRPCServiceOnDefrag),
    renamed("3.6", flags::EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES, flags::SNAPSHOT_CATCHUP_ENTRIES),
    renamed("3.6", flags::EXPERIMENTAL_DOWNGRADE_CHECK_TIME, flags::DOWNGRADE_CHECK_TIME),
    renamed("3.6", flags::EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION, flags::PEER_SKIP_CLIENT_SAN_VERIFICATION),
    renamed("3.6", flags::EXPERIMENTAL_ENABLE_DISTRIBUTED_TRACING, flags::ENABLE_DISTRIBUTED_TRACING),
    renamed("3.6", flags::EXPERIMENTAL_DISTRIBUTED_TRACING_ADDRESS, flags::DISTRIBUTED_TRACING_ADDRESS),
    renamed("3.6", flags::EXPERIMENTAL_DISTRIBUTED_TRACING_SERVICE_NAME, flags::DISTRIBUTED_TRACING_SERVICE_NAME),
    renamed("3.6", flags::EXPERIMENTAL_DISTRIBUTED_TRACING_INSTANCE_ID, flags::DISTRIBUTED_TRACING_INSTANCE_ID),
    renamed("3.6", flags::EXPERIMENTAL_DISTRIBUTED_TRACING_SAMPLING_RATE, flags::DISTRIBUTED_TRACING_SAMPLING_RATE),
    former(
        "3.5",
        flags::EXPERIMENTAL_ENABLE_V2V3,
        Replacement::Nothing("the v2 API has a store of its own, see --enable-v2"),
    ),
    renamed("3.4", flags::EXPERIMENTAL_BACKEND_BBOLT_FREELIST_TYPE, flags::BACKEND_BBOLT_FREELIST_TYPE),
    former(
        "3.4",
        flags::NEXT_CLUSTER_VERSION_COMPATIBLE,
        Replacement::Always("data of a newer cluster is always taken"),
    ),
    renamed("3.4", flags::LOG_OUTPUT, flags::LOG_OUTPUTS),
    former("3.4", flags::DEBUG, Replacement::Debug),
    former("3.4", flags::LOG_PACKAGE_LEVELS, Replacement::Always("one level holds for all packages, see --log-level")),
    authorities("3.3", flags::CA_FILE, flags::TRUSTED_CA_FILE, flags::CLIENT_CERT_AUTH),
    authorities("3.3", flags::PEER_CA_FILE, flags::PEER_TRUSTED_CA_FILE, flags::PEER_CLIENT_CERT_AUTH),
];

/// Reports whether a release does not know `name`. Then only the command line accepts it.
pub fn is_unknown(name: &str, compat: &str) -> bool {
    NAMES.iter().any(|former| FLAGS[former.index].name == name && former.last < compat)
}

/// Reports whether a release ignores the variable and the key of a flag that Quorate still obeys. A unit or a file for that
/// release may have them with any value.
pub fn is_removed(index: usize, compat: &str) -> bool {
    [flags::ENABLE_V2.index, flags::PROXY.index].contains(&index) && !["3.4", "3.5"].contains(&compat)
}

/// Moves the values of former names to their replacements.
pub fn apply(settings: &mut Settings, notices: &mut Vec<Notice>) -> Result<(), Failure> {
    let compat = settings.get(flags::COMPAT_VERSION).to_owned();
    for former in NAMES.iter().filter(|former| settings.given_at(former.index).is_some()).collect::<Vec<_>>() {
        let replacement_name = replace(settings, former)?;
        notices.push(Notice::new(Severity::Warn, deprecated(former, &compat, &replacement_name)));
    }
    Ok(())
}

/// Has the text of etcd 3.6 if the member reports that release.
fn deprecated(former: &Former, compat: &str, replacement_name: &str) -> String {
    let name = FLAGS[former.index].name;
    match former.last {
        "3.6" if compat <= "3.6" => {
            format!(
                "--{name} is deprecated in v3.6 and will be decommissioned in v3.7. Use '--{replacement_name}' instead."
            )
        }
        last => match former.replacement {
            Replacement::Always(why) => format!("--{name} was known to etcd up to {last} and has no effect: {why}."),
            _ => format!("--{name} was known to etcd up to {last}. Use '--{replacement_name}' instead."),
        },
    }
}

/// Moves the value. Returns the replacement for the warning.
fn replace(settings: &mut Settings, former: &Former) -> Result<String, Failure> {
    let name = FLAGS[former.index].name;
    match former.replacement {
        Replacement::Flag(flag) => move_flag(settings, former.index, flag),
        Replacement::Gate(old, gate) => move_gate(settings, old, gate),
        Replacement::Debug => {
            if settings.get(flags::DEBUG) && !settings.is_given(flags::LOG_LEVEL) {
                settings.put(flags::LOG_LEVEL.index, Value::Text("debug".to_owned()));
            }
            Ok("log-level=debug".to_owned())
        }
        Replacement::Authorities { old, file, ask } => {
            if !settings.get(old).is_empty() {
                settings.put(ask.index, Value::Bool(true));
                move_flag(settings, old.index, file.index)?;
            }
            Ok(format!("{}' and '--{}", file.name(), ask.name()))
        }
        Replacement::Always(_) => Ok(String::new()),
        Replacement::Nothing(why) => Err(Failure::verify(format!("--{name} is not supported: {why}"))),
    }
}

fn move_flag(settings: &mut Settings, from: usize, to: usize) -> Result<String, Failure> {
    let (name, flag) = (FLAGS[from].name, FLAGS[to].name);
    if settings.given_at(to).is_some() {
        let text = format!("cannot set --{name} and --{flag} at the same time, please use --{flag} only");
        return Err(Failure::verify(text));
    }
    settings.copy(from, to);
    Ok(flag.to_owned())
}

fn move_gate(settings: &mut Settings, old: Flag<bool>, gate: Gate) -> Result<String, Failure> {
    let (name, on) = (old.name(), settings.get(old));
    let mut gates = settings.get(flags::FEATURE_GATES).clone();
    let (word, named) = gates.word(gate);
    if named {
        let both = format!("--feature-gates={word}={}", gates.enabled(gate));
        return Err(Failure::verify(format!(
            "cannot specify both flags: --{name}={on} and {both} at the same time, please just use {both}"
        )));
    }
    gates.switch(gate, on);
    settings.put(flags::FEATURE_GATES.index, Value::Gates(gates));
    Ok(format!("feature-gates={word}=true"))
}
