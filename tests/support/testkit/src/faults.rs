//! Calls the tools in `tests/support/faults`, whose headers describe their arguments. Their source is compiled in, so a test needs no checkout.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

const FIREWALL: &str = include_str!("../../faults/firewall");
const SLOW_DISK: &str = include_str!("../../faults/slow-disk.c");

/// Runs `tests/support/faults/firewall` with the words and then the rules. Returns what it prints.
pub fn firewall(words: &[&str], rules: &[String]) -> io::Result<String> {
    output("firewall", Command::new("bash").args(["-c", FIREWALL, "firewall"]).args(words).args(rules))
}

/// Sets how long the syncs of a program pause, which runs under `tests/support/faults/slow-disk.c`.
pub struct SlowDisk {
    directory: PathBuf,
}

impl SlowDisk {
    /// Creates the directory, and compiles the tool into it. At first there is no pause.
    pub fn create(directory: &Path) -> io::Result<SlowDisk> {
        fs::create_dir(directory)?;
        fs::write(directory.join("slow-disk.c"), SLOW_DISK)?;
        fs::write(directory.join("pause.delayed"), "")?;
        output(
            "cc",
            Command::new("cc")
                .args(["-std=gnu23", "-pthread", "-o", "slow-disk", "slow-disk.c"])
                .current_dir(directory),
        )?;
        Ok(SlowDisk { directory: directory.to_owned() })
    }

    /// The command that runs the rest of its arguments with this disk.
    pub fn command(&self) -> Vec<OsString> {
        vec![self.directory.join("slow-disk").into(), self.pause_file().into()]
    }

    /// Sets the pause of the syncs that begin from now on.
    pub fn set_pause(&self, pause: Duration) -> io::Result<()> {
        // The tool must never read half a number.
        let next = self.directory.join("next-pause");
        fs::write(&next, (pause.as_secs_f64() * 1e3).to_string())?;
        fs::rename(next, self.pause_file())
    }

    /// Ends all pauses, also those in progress.
    pub fn release(&self) -> io::Result<()> {
        match fs::remove_file(self.pause_file()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            outcome => outcome,
        }
    }

    /// The number of syncs that have paused.
    pub fn delayed_syncs(&self) -> io::Result<u64> {
        Ok(fs::metadata(self.directory.join("pause.delayed"))?.len())
    }

    fn pause_file(&self) -> PathBuf {
        self.directory.join("pause")
    }
}

/// The standard output of a command that must succeed. Errors begin with `name`.
fn output(name: &str, command: &mut Command) -> io::Result<String> {
    let output = command.output().map_err(|error| io::Error::other(format!("{name}: {error}")))?;
    if !output.status.success() {
        return Err(io::Error::other(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
