//! The subcommands. Each module has `command`, which describes it, and `run`, which returns the number of violations.

mod arguments;
mod attacks;
mod auth_differential;
mod cluster_faults;
mod crash;
mod delay_proxy;
mod differential;
mod failpoints;
mod hostile;
mod hostile_peer;
mod interchange;
mod mixed;
mod mixed_auth;
mod mixed_random;
mod tls_table;
mod transcripts;
mod transfer;
mod v2_differential;
mod v2_hostile;

pub use arguments::Arguments;
use clap::Command;
use e2e::BoxError;

macro_rules! subcommands {
    ($($module:ident),*) => {
        /// The command line of the program.
        pub fn all() -> Command {
            Command::new("e2e")
                .about("End-to-end tests of the programs, many in comparison with etcd. A suite that passes exits with 0.")
                .after_help("`e2e SUITE --help` describes a suite. QUORATE_KEEP=1 keeps its temporary directories.")
                .subcommand_value_name("SUITE")
                .subcommand_help_heading("Suites")
                .subcommand_required(true)
                .arg_required_else_help(true)
                .disable_help_subcommand(true)
                .subcommands([$($module::command()),*])
        }

        /// Runs a subcommand. Returns the number of violations.
        pub async fn run(name: &str, arguments: &Arguments) -> Result<usize, BoxError> {
            $(if name == $module::command().get_name() {
                return Box::pin($module::run(arguments)).await;
            })*
            Err(format!("unknown suite {name}").into())
        }
    };
}

subcommands! {
    differential, auth_differential, v2_differential, transcripts, interchange, mixed, mixed_auth, mixed_random,
    crash, failpoints, cluster_faults, transfer,
    hostile, hostile_peer, v2_hostile, attacks, tls_table, delay_proxy
}
