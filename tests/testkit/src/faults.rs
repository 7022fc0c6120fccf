//! Calls the tools in `tests/faults`, whose headers describe their arguments. Their source is compiled in, so a test needs no checkout.

use std::io;
use std::process::Command;

const FIREWALL: &str = include_str!("../../faults/firewall");

/// Runs `tests/faults/firewall` with the words and then the rules. Returns what it prints.
pub fn firewall(words: &[&str], rules: &[String]) -> io::Result<String> {
    output("firewall", Command::new("bash").args(["-c", FIREWALL, "firewall"]).args(words).args(rules))
}

/// The standard output of a command that must succeed. Errors begin with `name`.
fn output(name: &str, command: &mut Command) -> io::Result<String> {
    let output = command.output().map_err(|error| io::Error::other(format!("{name}: {error}")))?;
    if !output.status.success() {
        return Err(io::Error::other(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
