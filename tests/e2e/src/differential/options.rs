//! The command line of the differential tests, and the servers that it selects.

use super::Server;
use crate::BoxError;
use crate::arguments::Arguments;
use crate::process::{self, ServerConfig};
use testkit::TempDir;

/// `--ours BINARY --reference NAME=BINARY... [--seed N] [--count N] [--port N]`
pub struct Options {
    arguments: Arguments,
    pub seed: u64,
    pub count: usize,
    port: u16,
}

impl Options {
    /// Parses the command line.
    pub fn parse(count: usize, port: u16) -> Result<Options, BoxError> {
        let arguments = Arguments::parse(&["ours", "reference", "seed", "count", "port"])?;
        let (seed, count, port) =
            (arguments.or("seed", 1)?, arguments.or("count", count)?, arguments.or("port", port)?);
        Ok(Options { arguments, seed, count, port })
    }

    /// Starts a new server of each program with these flags. Ours is the last.
    pub async fn start(&self, dir: &TempDir, flags: &[&str]) -> Result<(Vec<process::Server>, Vec<Server>), BoxError> {
        let mut programs = self.arguments.pairs("reference")?;
        programs.push(("ours", self.arguments.required("ours")?));
        let (mut processes, mut servers) = (Vec::new(), Vec::new());
        for (number, (name, binary)) in programs.into_iter().enumerate() {
            let port = self.port + 2 * u16::try_from(number)?;
            let config = ServerConfig::new(binary, dir.path().join(name), port).with(flags.iter().copied());
            let process = config.start().await?;
            servers.push(Server { name: name.to_owned(), url: process.config().url() });
            processes.push(process);
        }
        Ok((processes, servers))
    }
}
