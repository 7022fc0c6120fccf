//! What a salvaged source lacks, for the operator and for scripts.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use bytes::Bytes;
use serde_json::{Value, json};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Keys whose current value is lost, with its revision. The new cluster does not have them.
    pub keys: Vec<(Bytes, i64)>,
    /// Values that later writes have replaced.
    pub old_values: Vec<(Bytes, i64)>,
    /// Changes of keys whose names are unknown.
    pub revisions: Vec<RangeInclusive<i64>>,
    /// Key names decoded from the damaged bytes of those revisions.
    pub suspected_keys: BTreeSet<Bytes>,
    /// Keys that those revisions may have changed or deleted.
    pub outdated_keys: Vec<Bytes>,
    /// Entries that neither the database nor the log has.
    pub entries: Vec<RangeInclusive<u64>>,
    /// Keys of later writes whose outcome may have depended on what is lost.
    pub uncertain_keys: BTreeSet<Bytes>,
    /// Buckets of the database that lack pairs, such as leases or users.
    pub buckets: Vec<String>,
    /// Whether authentication was switched on, because nothing shows that it was off.
    pub is_auth_assumed: bool,
    /// Whether the user root had to be recreated.
    pub has_lost_root: bool,
}

impl Losses {
    pub fn is_empty(&self) -> bool {
        *self == Losses::default()
    }

    /// Whether the current state is right, although its history may not be.
    pub fn affect_only_history(&self) -> bool {
        Losses { old_values: Vec::new(), ..self.clone() }.is_empty()
    }

    /// One line for each item, so that a script can filter them.
    pub fn lines(&self) -> Vec<String> {
        let quoted = |key: &Bytes| gotext::quote_bytes(key);
        let mut lines = Vec::new();
        lines.extend(
            self.keys.iter().map(|(key, at)| format!("Lost key: {}, last written at revision {at}.", quoted(key))),
        );
        lines.extend(
            self.old_values.iter().map(|(key, at)| format!("Lost old value: {} at revision {at}.", quoted(key))),
        );
        lines.extend(self.revisions.iter().map(|lost| match (lost.start(), lost.end()) {
            (first, &i64::MAX) => format!("Lost revisions: {first} and later ones in the database, of unknown keys."),
            (first, last) => format!("Lost revisions: {first} to {last}, of unknown keys."),
        }));
        lines.extend(self.suspected_keys.iter().map(|key| format!("Named in a damaged page: {}.", quoted(key))));
        lines.extend(self.outdated_keys.iter().map(|key| format!("May be outdated or deleted: {}.", quoted(key))));
        lines.extend(self.entries.iter().map(|lost| {
            format!(
                "Lost writes: the entries {} to {} of the log. They may have changed any key.",
                lost.start(),
                lost.end()
            )
        }));
        lines
            .extend(self.uncertain_keys.iter().map(|key| format!("Write with an uncertain outcome: {}.", quoted(key))));
        lines.extend(self.buckets.iter().map(|bucket| format!("Lost: a part of the bucket {bucket:?}.")));
        if self.is_auth_assumed {
            lines.push("Lost: whether authentication was on. It is on in the new cluster.".to_owned());
        }
        lines.extend(
            self.has_lost_root
                .then(|| "Lost: the password of root. docs/authentication.md says how to set one.".to_owned()),
        );
        lines
    }

    /// Keys are in base64, as in all of etcd's JSON.
    pub fn json(&self) -> Value {
        use base64::Engine;
        let key = |key: &Bytes| Value::from(base64::engine::general_purpose::STANDARD.encode(key));
        let put = |(name, revision): &(Bytes, i64)| json!({"key": key(name), "revision": revision});
        json!({
            "keys": Value::from_iter(self.keys.iter().map(put)),
            "old_values": Value::from_iter(self.old_values.iter().map(put)),
            "revisions": Value::from_iter(self.revisions.iter().map(|lost| json!([lost.start(), lost.end()]))),
            "suspected_keys": Value::from_iter(self.suspected_keys.iter().map(key)),
            "outdated_keys": Value::from_iter(self.outdated_keys.iter().map(key)),
            "entries": Value::from_iter(self.entries.iter().map(|lost| json!([lost.start(), lost.end()]))),
            "uncertain_keys": Value::from_iter(self.uncertain_keys.iter().map(key)),
            "buckets": self.buckets,
            "authentication": self.is_auth_assumed,
            "root_password": self.has_lost_root,
        })
    }
}
