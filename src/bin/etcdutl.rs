//! The tool for the files of stopped members.

#[cfg(all(target_feature = "crt-static", target_env = "gnu"))]
#[path = "../../packaging/link_static.rs"]
mod link_static;

use std::process::ExitCode;

fn main() -> ExitCode {
    os::signal::terminate_as_pid_1();
    #[cfg(all(target_feature = "crt-static", target_env = "gnu"))]
    link_static::begin();
    entropy::use_kernel();
    buildinfo::set_commit(env!("BUILT_FROM_COMMIT"));
    if let Err(refusal) = cli::secrets::check_process("ETCDUTL_") {
        return cli::report(Err(cli::exit::Exit::error(refusal)));
    }
    cli::main(&etcdutl::ETCDUTL)
}
