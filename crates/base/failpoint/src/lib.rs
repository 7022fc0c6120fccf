//! Failpoints at which a test can make the process panic, sleep or print. Names and syntax are those of etcd and
//! gofail; see docs/failpoints.md.
//!
//! They are part of builds with debug assertions, which the tests use, and of builds with the feature `enabled`.
//! Otherwise the macros only check at compile time that the name exists, and generate no code.
//!
//! The `fail` crate has its own syntax and variable and no HTTP endpoint, so tests written for gofail cannot control
//! it.

#[cfg(test)]
mod consistency;
#[cfg(any(debug_assertions, feature = "enabled"))]
mod http;
mod names;
#[cfg(any(debug_assertions, feature = "enabled"))]
mod registry;
#[cfg(any(debug_assertions, feature = "enabled"))]
mod terms;

pub use names::{NAMES, index_of};
#[cfg(any(debug_assertions, feature = "enabled"))]
pub use registry::{hit, hit_for_error, hit_for_sleep, is_crash, start};

/// The environment variable with the failpoints to enable at the start: `name=terms;name=terms`.
pub const POINTS_VARIABLE: &str = "GOFAIL_FAILPOINTS";
/// The environment variable with the address of the HTTP server that enables and disables failpoints.
pub const HTTP_VARIABLE: &str = "GOFAIL_HTTP";

/// Whether this build has failpoints.
pub const ENABLED: bool = cfg!(any(debug_assertions, feature = "enabled"));

/// Enables the failpoints in [`POINTS_VARIABLE`] and serves HTTP at the address in [`HTTP_VARIABLE`]. Does nothing in
/// this build.
#[cfg(not(any(debug_assertions, feature = "enabled")))]
pub fn start() -> Result<(), String> {
    Ok(())
}

/// Whether a failpoint is about to end the process. Always false in this build.
#[cfg(not(any(debug_assertions, feature = "enabled")))]
pub const fn is_crash() -> bool {
    false
}

/// Evaluates a failpoint: `hit!("beforeCommit")`. With `if`, only if the condition holds. Builds without failpoints do
/// not evaluate the condition.
#[cfg(any(debug_assertions, feature = "enabled"))]
#[macro_export]
macro_rules! hit {
    ($name:literal) => {{
        const INDEX: usize = $crate::index_of($name);
        $crate::hit(INDEX);
    }};
    ($name:literal, if $condition:expr) => {
        if $condition {
            $crate::hit!($name);
        }
    };
}

/// Evaluates a failpoint: `hit!("beforeCommit")`. With `if`, only if the condition holds. Builds without failpoints do
/// not evaluate the condition.
#[cfg(not(any(debug_assertions, feature = "enabled")))]
#[macro_export]
macro_rules! hit {
    ($name:literal $(, if $condition:expr)?) => {
        const _: usize = $crate::index_of($name);
        $(let _unevaluated = || $condition;)?
    };
}

/// Like [`hit!`], but sleeps asynchronously: `wait!("beforeSendWatchResponse", tokio::time::sleep)`.
#[cfg(any(debug_assertions, feature = "enabled"))]
#[macro_export]
macro_rules! wait {
    ($name:literal, $sleep:path $(, if $condition:expr)?) => {
        if true $(&& $condition)? {
            const INDEX: usize = $crate::index_of($name);
            if let Some(time) = $crate::hit_for_sleep(INDEX) {
                $sleep(time).await;
            }
        }
    };
}

/// Like [`hit!`], but sleeps asynchronously: `wait!("beforeSendWatchResponse", tokio::time::sleep)`.
#[cfg(not(any(debug_assertions, feature = "enabled")))]
#[macro_export]
macro_rules! wait {
    ($name:literal, $sleep:path $(, if $condition:expr)?) => {
        const _: usize = $crate::index_of($name);
    };
}

/// Like [`hit!`], but returns from the function with an error if the action is to return a text:
/// `fail!("raftBeforeSave", |text| MyError::new(text))`.
#[cfg(any(debug_assertions, feature = "enabled"))]
#[macro_export]
macro_rules! fail {
    ($name:literal, $error:expr) => {{
        const INDEX: usize = $crate::index_of($name);
        if let Some(text) = $crate::hit_for_error(INDEX) {
            return Err(($error)(text));
        }
    }};
}

/// Like [`hit!`], but returns from the function with an error if the action is to return a text:
/// `fail!("raftBeforeSave", |text| MyError::new(text))`.
#[cfg(not(any(debug_assertions, feature = "enabled")))]
#[macro_export]
macro_rules! fail {
    ($name:literal, $error:expr) => {
        const _: usize = $crate::index_of($name);
    };
}
