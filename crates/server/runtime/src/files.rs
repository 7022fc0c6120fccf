//! Small files beside the log and the database.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use disk::RealDisk;
use telemetry::logging;

/// Makes the name of a file or directory durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))?.sync_all()
}

/// A file that mirrors a value in memory. The file is absent while the value is empty.
pub struct Mirror {
    path: PathBuf,
    content: Vec<u8>,
    has_warned: bool,
}

impl Mirror {
    /// A file that can't be read counts as empty.
    pub fn open(path: PathBuf) -> Mirror {
        Mirror { content: fs::read(&path).unwrap_or_default(), path, has_warned: false }
    }

    pub fn content(&self) -> &[u8] {
        &self.content
    }

    /// Writes only a change, on another thread. After a failure, which is logged as `warning`, the next call tries again.
    pub async fn save(&mut self, content: Vec<u8>, warning: &str) {
        if content == self.content {
            return;
        }
        let path = self.path.clone();
        let write = move || {
            let written = if content.is_empty() {
                fs::remove_file(&path)
            } else {
                disk::replace_file(&RealDisk, &path, &path.with_extension("tmp"), 0o666, &content)
            };
            let is_absent = |error: &io::Error| content.is_empty() && error.kind() == io::ErrorKind::NotFound;
            written.or_else(|error| if is_absent(&error) { Ok(()) } else { Err(error) }).map(|()| content)
        };
        match tokio::task::spawn_blocking(write).await.unwrap_or_else(|panic| Err(panic.into())) {
            Ok(content) => self.content = content,
            Err(_) if self.has_warned => {}
            Err(error) => {
                self.has_warned = true;
                let fields = [("path", self.path.display().to_string().into()), ("error", error.to_string().into())];
                logging::warn(warning, &fields);
            }
        }
    }
}
