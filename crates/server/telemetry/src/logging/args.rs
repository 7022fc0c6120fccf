//! The command line of this process, redacted for the log.

/// The arguments of this process, without passwords.
pub fn arguments() -> Vec<String> {
    config::redacted_args(std::env::args_os().map(|arg| arg.to_string_lossy().into_owned()))
}
