//! Gets the key of an archive from a file or a command.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use archive::Key;

/// Enough for a key in any encoding. A wrong path, such as that of a device, is not read for ever.
const CONTENT_BYTES_MAX: u64 = 4096;
const COMMAND_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    File(PathBuf),
    /// Run by `sh -c`. It may contain secrets, so messages don't quote it.
    Command(String),
}

impl KeySource {
    pub fn load(&self) -> Result<Key, String> {
        match self {
            KeySource::File(path) => {
                let content = File::open(path).and_then(read).map_err(|error| gotext::io_error_text(&error));
                let key = content.and_then(|content| Key::parse(&content));
                key.map_err(|reason| format!("cannot use the archive's key file {}: {reason}", path.display()))
            }
            KeySource::Command(command) => {
                let content = run(command).map_err(|reason| format!("the archive's key command failed: {reason}"))?;
                Key::parse(&content)
                    .map_err(|reason| format!("cannot use the output of the archive's key command: {reason}"))
            }
        }
    }
}

fn read(source: impl Read) -> std::io::Result<Vec<u8>> {
    let mut content = Vec::new();
    source.take(CONTENT_BYTES_MAX).read_to_end(&mut content)?;
    Ok(content)
}

fn run(command: &str) -> Result<Vec<u8>, String> {
    let spawned = Command::new("/bin/sh").args(["-c", command]).stdout(Stdio::piped()).spawn();
    let mut child = spawned.map_err(|error| format!("/bin/sh: {}", gotext::io_error_text(&error)))?;
    let (output, (sender, printed)) = (child.stdout.take().expect("it is piped"), mpsc::channel());
    // The receiver is gone after the timeout.
    std::thread::spawn(move || drop(sender.send(read(output))));
    let Ok(content) = printed.recv_timeout(COMMAND_TIMEOUT) else {
        // It may have ended just now.
        let _ended = child.kill().and_then(|()| child.wait());
        return Err(format!("it did not end within {} seconds", COMMAND_TIMEOUT.as_secs()));
    };
    match child.wait().map_err(|error| error.to_string())? {
        status if status.success() => content.map_err(|error| error.to_string()),
        status => Err(status.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(text: &str) -> Result<String, String> {
        KeySource::Command(text.to_owned()).load().map(|key| key.name())
    }

    #[test]
    fn a_command_must_print_a_key_and_succeed() {
        let key = Key::new([7; 32]);
        assert_eq!(command(&format!("echo {}", key.to_text())), Ok(key.name()));
        let failed = command(&format!("echo {}; exit 3", key.to_text().trim()));
        assert_eq!(failed.unwrap_err(), "the archive's key command failed: exit status: 3");
        assert_eq!(command("true").unwrap_err(), "cannot use the output of the archive's key command: it is empty");
    }

    #[test]
    fn a_file_that_is_no_key_is_named() {
        let load = |path: &str| KeySource::File(path.into()).load().unwrap_err();
        assert_eq!(load("/nowhere/k"), "cannot use the archive's key file /nowhere/k: no such file or directory");
        assert!(load("/dev/zero").contains("is not 32 bytes"));
    }
}
