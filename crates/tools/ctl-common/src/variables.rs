//! The names of the environment variables that `etcdctl` reads.

/// The prefix of all names.
pub const PREFIX: &str = "ETCDCTL_";
/// Selects the v2 or the v3 API.
pub const API_VERSION: &str = "ETCDCTL_API";

/// The variable of a flag.
pub fn flag_variable(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}
