//! A member's copy of the cluster's settings. It matters only while their keys are deleted and their history is compacted.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use telemetry::logging;

pub(crate) struct SettingsFile {
    path: PathBuf,
    /// What was last written, or tried.
    content: Vec<u8>,
}

impl SettingsFile {
    /// A file that is missing or can't be read counts as empty: the keys usually have the same settings.
    pub fn open(data_dir: &Path) -> SettingsFile {
        let path = data_dir.join("member").join("settings.json");
        SettingsFile { content: fs::read(&path).unwrap_or_default(), path }
    }

    pub fn content(&self) -> &[u8] {
        &self.content
    }

    /// Writes only a change, on another thread.
    pub async fn save(&mut self, content: Vec<u8>) {
        if content == self.content {
            return;
        }
        self.content.clone_from(&content);
        let path = self.path.clone();
        let written = tokio::task::spawn_blocking(move || replace(&path, &content)).await;
        if let Err(error) = written.unwrap_or_else(|panic| Err(panic.into())) {
            let fields = [("path", self.path.display().to_string().into()), ("error", error.to_string().into())];
            logging::warn("failed to keep a copy of the cluster's settings", &fields);
        }
    }
}

fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let new = path.with_extension("json.tmp");
    let mut file = File::create(&new)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    path.parent().map_or(Ok(()), |folder| File::open(folder)?.sync_all())
}
