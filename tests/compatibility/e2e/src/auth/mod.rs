//! Attacks on authentication and authorization, each on its own server: clients without credentials or permission try
//! to read or change protected data. An attack returns `Ok` if the server resists, and otherwise an error that says
//! what the attacker achieved.

pub mod clusters;
mod floods;
mod frames;
mod jwt;
mod paths;
mod rights;
mod rpcs;
mod secrets;
mod server;
mod tokens;
mod watches;

use crate::BoxError;
use std::path::Path;
use std::pin::Pin;
use std::time::Duration;

pub use server::{AuthServer, FAST_PASSWORDS};

/// The server to attack.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    pub binary: &'a Path,
    /// It is Quorate, and knows flags that etcd doesn't.
    pub is_ours: bool,
    /// The client port; the peer port is the next one.
    pub port: u16,
    /// How long to wait for an event that must happen. Short for servers that are known to fail.
    pub timeout: Duration,
}

/// The timeout for a server that should resist, on a busy machine.
pub const TIMEOUT: Duration = Duration::from_mins(1);
/// The timeout for a server with a known vulnerability.
pub const VULNERABLE_TIMEOUT: Duration = Duration::from_secs(5);

type Outcome<'a> = Pin<Box<dyn Future<Output = Result<(), BoxError>> + 'a>>;

/// The expected result of an attack on etcd 3.5.1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Etcd351Result {
    Resists,
    /// The server is vulnerable; what the attacker achieves.
    Vulnerable(&'static str),
    /// The attack is not run; the reason.
    Skipped(&'static str),
}

#[derive(Clone, Copy)]
pub struct Attack {
    pub name: &'static str,
    pub etcd_3_5_1: Etcd351Result,
    pub run: for<'a> fn(Target<'a>) -> Outcome<'a>,
}

macro_rules! attacks {
    ($($name:ident: $module:ident, $reference:expr;)*) => {
        /// All attacks by name.
        pub const ATTACKS: &[Attack] = &[$(Attack {
            name: stringify!($name),
            etcd_3_5_1: $reference,
            run: |target| Box::pin($module::$name(target)),
        },)*];
    };
}

use Etcd351Result::{Resists, Skipped, Vulnerable};

attacks! {
    no_credentials_on_every_rpc: rpcs, Vulnerable("leases, members, status, compactions and alarms need no credentials, and an alarm disables the other checks");
    nested_transactions: rights, Vulnerable("nested transactions are not checked");
    previous_values: rights, Vulnerable("a transaction returns them without permission to read");
    attaching_to_a_lease: rights, Vulnerable("a transaction attaches keys to every lease");
    renewing_a_lease: rights, Vulnerable("every user renews every lease");
    revoking_a_lease: rights, Resists;
    keys_of_a_lease: rights, Vulnerable("every user sees the keys of every lease");
    watching_from_a_key: rights, Vulnerable("a watch without an end needs permission only for its first key");
    empty_or_reversed_ranges: rights, Vulnerable("a permission of a reversed range can be granted");
    through_a_full_database: rights, Vulnerable("no permissions are checked while space is short");
    a_deleted_user: tokens, Resists;
    a_changed_password: tokens, Resists;
    oversized_metadata: tokens, Resists;
    paths_without_a_slash: paths, Resists;
    malformed_text: tokens, Vulnerable("names may be invalid UTF-8");
    guessing_passwords: tokens, Skipped("it checks all guesses at once, so the result depends on the machine");
    open_watches: watches, Vulnerable("watches continue after their permission, user or password is gone");
    silent_connections: floods, Vulnerable("idle connections prevent new ones");
    slow_streams: floods, Vulnerable("unfinished requests prevent new connections");
    floods_of_frames: floods, Resists;
    requests_without_end: floods, Vulnerable("it keeps all unfinished requests");
    secrets_in_the_log: secrets, Skipped("the flags for a verbose log have other names");
    forged_jwt: jwt, Resists;
    incomplete_jwt: jwt, Skipped("a token without a name crashes the server, and the call hangs");
}
