//! Names that flags had in earlier releases of etcd.
//!
//! The command line accepts them all, so that unit files and manifests need no change; etcd 3.7 would refuse to start.
//! Variables and keys in a file count only if `--compat-version` names a release that had them, because etcd 3.7
//! ignores them.

use super::settings::{Settings, Value};
use super::table;
use crate::gates::Gate;
use crate::load::{Failure, Notice, Severity};

/// The replacement of a name.
#[derive(Clone, Copy)]
enum Replacement {
    Flag(&'static str),
    Gate(Gate),
    /// `--log-level=debug`, if the value is true.
    Debug,
    /// CA certificates, and with them the requirement of client certificates: the two flags.
    Authorities(&'static str, &'static str),
    /// Always in effect, for this reason.
    Always(&'static str),
    /// Not supported, for this reason.
    Nothing(&'static str),
}

/// A former name, and the last release that had it.
struct Former {
    name: &'static str,
    last: &'static str,
    replacement: Replacement,
}

const fn former(last: &'static str, name: &'static str, replacement: Replacement) -> Former {
    Former { name, last, replacement }
}

const NAMES: &[Former] = &[
    former("3.6", "experimental-initial-corrupt-check", Replacement::Gate(Gate::InitialCorruptCheck)),
    former("3.6", "experimental-corrupt-check-time", Replacement::Flag("corrupt-check-time")),
    former("3.6", "experimental-compact-hash-check-enabled", Replacement::Gate(Gate::CompactHashCheck)),
    former("3.6", "experimental-compact-hash-check-time", Replacement::Flag("compact-hash-check-time")),
    former("3.6", "experimental-enable-lease-checkpoint", Replacement::Gate(Gate::LeaseCheckpoint)),
    former("3.6", "experimental-enable-lease-checkpoint-persist", Replacement::Gate(Gate::LeaseCheckpointPersist)),
    former("3.6", "experimental-compaction-batch-limit", Replacement::Flag("compaction-batch-limit")),
    former("3.6", "experimental-compaction-sleep-interval", Replacement::Flag("compaction-sleep-interval")),
    former("3.6", "experimental-watch-progress-notify-interval", Replacement::Flag("watch-progress-notify-interval")),
    former("3.6", "experimental-warning-apply-duration", Replacement::Flag("warning-apply-duration")),
    former("3.6", "experimental-warning-unary-request-duration", Replacement::Flag("warning-unary-request-duration")),
    former("3.6", "experimental-memory-mlock", Replacement::Flag("memory-mlock")),
    former(
        "3.6",
        "experimental-txn-mode-write-with-shared-buffer",
        Replacement::Gate(Gate::TxnModeWriteWithSharedBuffer),
    ),
    former(
        "3.6",
        "experimental-bootstrap-defrag-threshold-megabytes",
        Replacement::Flag("bootstrap-defrag-threshold-megabytes"),
    ),
    former("3.6", "experimental-stop-grpc-service-on-defrag", Replacement::Gate(Gate::StopGRPCServiceOnDefrag)),
    former("3.6", "experimental-snapshot-catchup-entries", Replacement::Flag("snapshot-catchup-entries")),
    former("3.6", "experimental-downgrade-check-time", Replacement::Flag("downgrade-check-time")),
    former(
        "3.6",
        "experimental-peer-skip-client-san-verification",
        Replacement::Flag("peer-skip-client-san-verification"),
    ),
    former("3.6", "experimental-enable-distributed-tracing", Replacement::Flag("enable-distributed-tracing")),
    former("3.6", "experimental-distributed-tracing-address", Replacement::Flag("distributed-tracing-address")),
    former(
        "3.6",
        "experimental-distributed-tracing-service-name",
        Replacement::Flag("distributed-tracing-service-name"),
    ),
    former("3.6", "experimental-distributed-tracing-instance-id", Replacement::Flag("distributed-tracing-instance-id")),
    former(
        "3.6",
        "experimental-distributed-tracing-sampling-rate",
        Replacement::Flag("distributed-tracing-sampling-rate"),
    ),
    former(
        "3.5",
        "experimental-enable-v2v3",
        Replacement::Nothing("the v2 API has a store of its own, see --enable-v2"),
    ),
    former("3.4", "experimental-backend-bbolt-freelist-type", Replacement::Flag("backend-bbolt-freelist-type")),
    former("3.4", "next-cluster-version-compatible", Replacement::Always("data of a newer cluster is always taken")),
    former("3.4", "log-output", Replacement::Flag("log-outputs")),
    former("3.4", "debug", Replacement::Debug),
    former("3.4", "log-package-levels", Replacement::Always("one level holds for all packages, see --log-level")),
    former("3.3", "ca-file", Replacement::Authorities("trusted-ca-file", "client-cert-auth")),
    former("3.3", "peer-ca-file", Replacement::Authorities("peer-trusted-ca-file", "peer-client-cert-auth")),
];

/// Reports whether a release does not know `name`. Then only the command line accepts it.
pub fn is_unknown(name: &str, compat: &str) -> bool {
    NAMES.iter().any(|former| former.name == name && former.last < compat)
}

/// Moves the values of former names to their replacements.
pub fn apply(settings: &mut Settings, notices: &mut Vec<Notice>) -> Result<(), Failure> {
    let compat = settings.text("compat-version").to_owned();
    for former in NAMES.iter().filter(|former| settings.is_given(former.name)).collect::<Vec<_>>() {
        let replacement_name = replace(settings, former)?;
        notices.push(Notice::new(Severity::Warn, deprecated(former, &compat, &replacement_name)));
    }
    Ok(())
}

/// Has the text of etcd 3.6 if the member reports that release.
fn deprecated(former: &Former, compat: &str, replacement_name: &str) -> String {
    let name = former.name;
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
    let name = former.name;
    match former.replacement {
        Replacement::Flag(flag) => move_flag(settings, name, flag),
        Replacement::Gate(gate) => move_gate(settings, name, gate),
        Replacement::Debug => {
            if settings.bool(name) && !settings.is_given("log-level") {
                put(settings, "log-level", Value::Text("debug".to_owned()));
            }
            Ok("log-level=debug".to_owned())
        }
        Replacement::Authorities(file, ask) => {
            if !settings.text(name).is_empty() {
                put(settings, ask, Value::Bool(true));
                move_flag(settings, name, file)?;
            }
            Ok(format!("{file}' and '--{ask}"))
        }
        Replacement::Always(_) => Ok(String::new()),
        Replacement::Nothing(why) => Err(Failure::verify(format!("--{name} is not supported: {why}"))),
    }
}

fn move_flag(settings: &mut Settings, name: &str, flag: &str) -> Result<String, Failure> {
    if settings.is_given(flag) {
        let text = format!("cannot set --{name} and --{flag} at the same time, please use --{flag} only");
        return Err(Failure::verify(text));
    }
    let value = settings.value(name).clone();
    put(settings, flag, value);
    Ok(flag.to_owned())
}

fn move_gate(settings: &mut Settings, name: &str, gate: Gate) -> Result<String, Failure> {
    let on = settings.bool(name);
    let mut gates = settings.gates().clone();
    let (word, named) = gates.word(gate);
    if named {
        let both = format!("--feature-gates={word}={}", gates.enabled(gate));
        return Err(Failure::verify(format!(
            "cannot specify both flags: --{name}={on} and {both} at the same time, please just use {both}"
        )));
    }
    gates.switch(gate, on);
    put(settings, "feature-gates", Value::Gates(gates));
    Ok(format!("feature-gates={word}=true"))
}

fn put(settings: &mut Settings, flag: &str, value: Value) {
    let (index, _) = table::find(flag).expect("invariant: what a former name stands for is in the table");
    settings.put(index, value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_names_and_their_replacements_are_in_the_table() {
        assert!(table::find("feature-gates").is_some() && table::find("log-level").is_some());
        for former in NAMES {
            assert!(table::find(former.name).is_some(), "{}", former.name);
            match former.replacement {
                Replacement::Flag(flag) => assert!(table::find(flag).is_some(), "{flag}"),
                Replacement::Authorities(file, ask) => {
                    assert!(table::find(file).is_some() && table::find(ask).is_some())
                }
                Replacement::Gate(_) | Replacement::Debug | Replacement::Always(_) | Replacement::Nothing(_) => {}
            }
        }
    }
}
