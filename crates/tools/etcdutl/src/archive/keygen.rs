//! `archive keygen`

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use archive::Key;
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, print};

pub const COMMAND: Command = Command {
    name: "keygen",
    args_usage: "<filename>",
    short: "Creates a key for an encrypted archive",
    example: "  @NAME@ archive keygen /etc/etcd/archive.key",
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let path = invocation.file(0);
    let key = create(&path).map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Exit::error(format!("{} exists; a key is never overwritten", path.display())),
        _ => Exit::error(format!("cannot create {}: {}", path.display(), cli::io_error_reason(&error))),
    })?;
    print(&format!(
        "Key {} is in {}.\nKeep a copy outside the cluster: without it, the archive cannot be restored.\n",
        key.name(),
        path.display()
    ))
}

fn create(path: &Path) -> io::Result<Key> {
    let mut random = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    let key = Key::new(random);
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(key.to_text().as_bytes())?;
    file.sync_all()?;
    Ok(key)
}
