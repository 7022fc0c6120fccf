//! The `ETCDCTL_*` environment variables: one for each global flag.

use cli::exit::Exit;
use cli::{Flag, Values};
use ctl_common::log;
use ctl_common::variables::{API_VERSION, PREFIX, flag_variable};

use crate::context_file;
use crate::global_flags::{self, AUTH_JWT_TOKEN, CONTEXT, PASSWORD, PASSWORD_FILE, USER};

/// Only `watch` uses these two.
pub const WATCH_KEY: &str = "ETCDCTL_WATCH_KEY";
pub const WATCH_RANGE_END: &str = "ETCDCTL_WATCH_RANGE_END";

/// If it is `true`, the other variables are defaults that flags replace. It is for an environment that the caller can't
/// change, such as that of a container without a shell.
const PREFER_FLAGS: &str = "ETCDCTL_PREFER_FLAGS";

/// Applies the variables to the flags. As in etcd, a flag that is set in both ways is an error (but see
/// [`PREFER_FLAGS`]), an invalid value is ignored, and an unknown or empty variable causes a warning.
pub fn apply(flags: &Values, is_watch: bool) -> Result<Values, Exit> {
    let mut values = flags.clone();
    let mut left: Vec<(String, String)> = std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()))
        .filter(|(name, _)| name.starts_with(PREFIX) && name != API_VERSION)
        .collect();
    left.sort();
    if flags.is_given(CONTEXT) {
        drop_cluster_variables(&mut left);
    }
    // A script that has failed to compute the name must not reach the default endpoint.
    if let Some((name, _)) =
        left.iter().find(|(name, value)| *name == flag_variable(CONTEXT.flag.name) && value.is_empty())
    {
        return Err(Exit::bad_args(format!("{name} is empty; give it a context, or unset it")));
    }
    if let Some(at) = left.iter().position(|(name, value)| name == PREFER_FLAGS && value == "true") {
        left.remove(at);
        let replaced = replaced_variables(flags, &left);
        left.retain(|(name, _)| !replaced.contains(name));
    }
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
            // It may be a password under a mistyped name.
            let shown = if value.is_empty() { "" } else { "(not shown)" };
            let fields = [("environment-variable", format!("{name}={shown}").into())];
            log::json("warn", "", "etcdctl/env.rs", "unrecognized environment variable", &fields);
        }
    }
    Ok(values)
}

/// A context on the command line must not get the endpoints or the password that the shell has for another cluster.
fn drop_cluster_variables(variables: &mut Vec<(String, String)>) {
    variables.retain(|(name, _)| *name != flag_variable(CONTEXT.flag.name));
    let of_cluster: Vec<String> = context_file::cluster_flags().map(|flag| flag_variable(flag.name)).collect();
    let dropped: Vec<String> =
        variables.extract_if(.., |(name, _)| of_cluster.contains(name)).map(|(name, _)| name).collect();
    if !dropped.is_empty() {
        cli::errln!("note: --context overrides {}", dropped.join(", "));
    }
}

/// The names of the variables that the command line replaces. Another user gets none of the variables' credentials.
fn replaced_variables(flags: &Values, variables: &[(String, String)]) -> Vec<String> {
    let user_variable = flag_variable(USER.flag.name);
    let is_other_user =
        flags.is_given(USER) && variables.iter().any(|(name, user)| *name == user_variable && user != flags.get(USER));
    let credentials = [PASSWORD.flag.name, PASSWORD_FILE.flag.name, AUTH_JWT_TOKEN.flag.name];
    let is_replaced =
        |flag: &&Flag| flags.given_text(flag).is_some() || (is_other_user && credentials.contains(&flag.name));
    global_flags::FLAGS.iter().filter(is_replaced).map(|flag| flag_variable(flag.name)).collect()
}

/// Removes quotes and carriage returns that an environment file has left around a value. Not for passwords, which may
/// contain quotes.
fn trimmed<'a>(variable: &str, value: &'a str) -> &'a str {
    let trimmed = usertext::trim_env_value(value);
    if trimmed != value {
        let message = "environment variable has quotes or a carriage return around its value, which are left out";
        log::json("warn", "", "etcdctl/env.rs", message, &[("environment-variable", variable.into())]);
    }
    trimmed
}
