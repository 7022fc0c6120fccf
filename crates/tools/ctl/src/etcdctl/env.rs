//! The `ETCDCTL_*` environment variables: one for each global flag.

use cli::Values;
use cli::exit::Exit;

use crate::etcdctl::global_flags::{self, PASSWORD};
use crate::log;
use crate::variables::{API_VERSION, PREFIX, flag_variable};

/// Only `watch` uses these two.
pub const WATCH_KEY: &str = "ETCDCTL_WATCH_KEY";
pub const WATCH_RANGE_END: &str = "ETCDCTL_WATCH_RANGE_END";

/// Applies the variables to the flags. Fails if a flag is set in both ways. As in etcd, an invalid value is ignored,
/// and an unknown or empty variable causes a warning.
pub fn apply(flags: &Values, is_watch: bool) -> Result<Values, Exit> {
    let mut values = flags.clone();
    let mut left: Vec<(String, String)> = std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .filter(|(name, _)| name.starts_with(PREFIX) && name != API_VERSION)
        .collect();
    left.sort();
    for flag in global_flags::FLAGS {
        let variable = flag_variable(flag.name);
        let Some(at) = left.iter().position(|(name, value)| *name == variable && !value.is_empty()) else { continue };
        let (_, value) = left.remove(at);
        if flags.given_text(flag).is_some() {
            let message = "conflicting environment variable is shadowed by corresponding command-line flag (either \
                           unset environment variable or disable flag))";
            log::json("fatal", "", "etcdctl/env.rs", message, &[("environment-variable", variable.into())]);
            return Err(Exit::silent(1));
        }
        // Ignored without a warning, because scripts of etcd's users rely on that.
        let _ignored =
            values.set(flag, if flag.name == PASSWORD.flag.name { &value } else { trimmed(&variable, &value) });
    }
    for (name, value) in left {
        if !(is_watch && (name == WATCH_KEY || name == WATCH_RANGE_END)) {
            let fields = [("environment-variable", format!("{name}={value}").into())];
            log::json("warn", "", "etcdctl/env.rs", "unrecognized environment variable", &fields);
        }
    }
    Ok(values)
}

/// Removes quotes and carriage returns that an environment file has left around a value. Not for passwords, which may
/// contain quotes.
fn trimmed<'a>(variable: &str, value: &'a str) -> &'a str {
    let trimmed = gotext::trim_env_value(value);
    if trimmed != value {
        let message = "environment variable has quotes or a carriage return around its value, which are left out";
        log::json("warn", "", "etcdctl/env.rs", message, &[("environment-variable", variable.into())]);
    }
    trimmed
}
