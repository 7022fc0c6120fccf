//! A cluster of one member with a temporary directory.

use crate::process;
use crate::transcripts::server as program;
use std::path::{Path, PathBuf};

/// A running member; stopped when dropped.
pub struct Server {
    running: Option<program::Server>,
    folder: PathBuf,
    pub address: String,
}

impl Server {
    /// Starts a member on the two ports from `port` on, and waits until it is healthy.
    pub fn start(binary: &Path, port: u16, words: &[&str]) -> Result<Server, String> {
        let folder = std::env::temp_dir().join(format!("quorate-gateway-{}-{port}", std::process::id()));
        std::fs::create_dir_all(&folder).map_err(|error| error.to_string())?;
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let mut command = process::command(binary);
        let (scheme, ports) = (program::Scheme::Http, (port, port + 1));
        command.args(program::words("default", &folder.join("data"), scheme, ports, &words)).current_dir(&folder);
        let running = Some(program::Server::start(&mut command, &folder.join("log"), scheme, port)?);
        Ok(Server { running, folder, address: format!("127.0.0.1:{port}") })
    }

    pub fn data_dir(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Stops the server. The directory is removed when the value is dropped.
    pub fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.stop();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        // Leftover temporary files are harmless.
        let _gone = std::fs::remove_dir_all(&self.folder);
    }
}
