//! Which values to try for a flag of the server. They follow from its type and its default, so a new flag is covered
//! without being named here. A backend passes in the rows of the flag table.

use std::time::Duration;

/// The type of a flag with its default.
#[derive(Clone, Copy, Debug)]
pub enum FlagType<'a> {
    Bool(bool),
    Number(u64),
    Duration(Duration),
    Choice(&'a [&'a str]),
    /// Any other type. No rule can make up its values.
    Text,
}

/// The flags that never vary, by the reason. A `*` at either end of a pattern stands for any text.
const EXCLUDED: [(&str, &[&str]); 8] = [
    ("it names addresses or files", &["*-urls", "*-file", "*-dir", "audit-*", "cors", "host-whitelist"]),
    ("actions set it", &["name", "join*", "cluster-size", "initial-cluster*", "force-new-cluster", "compat-version"]),
    ("the checks rely on it", &["autopilot", "autopilot-*", "permanent-learners", "*log*"]),
    ("no client of the test would notice it", &["enable-grpc-gateway"]),
    ("it needs certificates or users", &["*tls*", "*cert*", "cipher-suites", "enable-auth", "auth-token"]),
    ("it needs another server", &["discovery*", "proxy*", "archive-*", "*tracing*"]),
    ("it needs a listener or services", &["console-*", "dns-*", "export-*", "service-*"]),
    ("it gives up durability, or locks the machine's memory", &["unsafe-no-fsync", "memory-mlock"]),
];

const TEXTS: [(&str, &[&str]); 7] = [
    ("auto-compaction-retention", &["5s", "10"]),
    ("auto-compaction-mode", &["revision"]),
    ("backend-bbolt-freelist-type", &["array"]),
    ("feature-gates", &["LeaseCheckpoint=true", "InitialCorruptCheck=true", "CompactHashCheck=true"]),
    ("metrics", &["extensive"]),
    ("response-memory-budget", &["64MiB"]),
    ("snapshot-send-rate", &["1MiB"]),
];

/// The values to try, which are none for an excluded flag. The server may refuse some, alone or beside other flags.
///
/// Fails for a flag with text that is neither excluded nor has examples.
pub fn flag_values(name: &str, kind: FlagType) -> Result<Vec<String>, String> {
    let mut patterns = EXCLUDED.iter().flat_map(|(_, patterns)| *patterns);
    if patterns.any(|pattern| matches(pattern, name)) {
        return Ok(Vec::new());
    }
    let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
    Ok(match kind {
        FlagType::Bool(default) => vec![(!default).to_string()],
        FlagType::Number(default) => numbers(name, default).iter().map(u64::to_string).collect(),
        FlagType::Duration(Duration::ZERO) => texts(&["1s", "10s"]),
        FlagType::Duration(default) => [default / 2, default * 2].map(|it| format!("{}ms", it.as_millis())).into(),
        FlagType::Choice(choices) => texts(choices),
        FlagType::Text => {
            let examples = TEXTS.iter().find(|(known, _)| *known == name);
            let missing = || format!("--{name} needs examples or an exclusion in tests/faults/operator/src/flags.rs");
            texts(examples.ok_or_else(missing)?.1)
        }
    })
}

fn numbers(name: &str, default: u64) -> Vec<u64> {
    let counts_bytes = name.ends_with("-bytes");
    match default {
        0 if counts_bytes => vec![1 << 28],
        0 => vec![1, 1000],
        // A short run reaches a high limit only if that is much lower.
        5000.. if !counts_bytes => vec![default / 1000, default / 100],
        _ => vec![default / 2, default * 2, default * 3],
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    let text = pattern.trim_matches('*');
    match (pattern.starts_with('*'), pattern.ends_with('*')) {
        (true, true) => name.contains(text),
        (true, false) => name.ends_with(text),
        (false, true) => name.starts_with(text),
        (false, false) => name == text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_flag_gets_values_or_is_reported() {
        assert_eq!(flag_values("sweep-limit", FlagType::Number(4)).unwrap(), ["2", "8", "12"]);
        assert_eq!(flag_values("sweep", FlagType::Bool(true)).unwrap(), ["false"]);
        assert!(flag_values("sweep-key-file", FlagType::Text).unwrap().is_empty());
        assert!(flag_values("sweep-mode", FlagType::Text).is_err());
    }
}
