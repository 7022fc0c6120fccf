//! Child processes and configurations.

use std::process::Child;

use config::{Config, Loaded, NoFiles};

/// A process that is killed when dropped.
pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        // It may have ended already.
        self.0.kill().unwrap_or_default();
        self.0.wait().expect("a child");
    }
}

/// Parses a command line as the server does.
pub fn config(words: &[&str]) -> Config {
    let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
    match config::load(&words, &[], &mut NoFiles).1 {
        Ok(Loaded::Run(config, _)) => *config,
        other => panic!("{other:?}"),
    }
}
