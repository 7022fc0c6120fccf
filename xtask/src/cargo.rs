//! Calls Cargo from within `cargo xtask`.

use crate::{BoxError, root};
use std::process::Command;

/// Cargo, started in the root of the repository.
pub fn command() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    forget_own_package(&mut command);
    command.current_dir(root());
    command
}

/// Removes the variables that `cargo run` has set for this package. If the build script of a library watches them,
/// Cargo would otherwise compile it, and everything that uses it, again.
pub fn forget_own_package(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.as_encoded_bytes().starts_with(prefix.as_bytes()))
        {
            command.env_remove(name);
        }
    }
}

/// Returns what Cargo prints, or its error output as the error.
pub fn output(arguments: &[&str]) -> Result<String, BoxError> {
    let output = command().args(arguments).output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned().into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
