//! Reloads changed files. They are checked when a connection is made, at most twenty times a second, because a check
//! costs a few system calls. If a new file is invalid, the previous content stays in use.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use nonpoison::{Mutex, RwLock};

use crate::error::SetupError;

/// The shortest time between two checks. For this time, a certificate that was just revoked may still be accepted.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Identifies a version of a file: device, inode, size, modification and change time.
type Fingerprint = (u64, u64, u64, (i64, i64), (i64, i64));

fn fingerprint(current: &Metadata) -> Fingerprint {
    (
        current.dev(),
        current.ino(),
        current.size(),
        (current.mtime(), current.mtime_nsec()),
        (current.ctime(), current.ctime_nsec()),
    )
}

/// A value that was loaded from files.
pub(crate) struct Reloadable<T> {
    paths: Vec<PathBuf>,
    read: Box<dyn Fn() -> Result<T, SetupError> + Send + Sync>,
    current: Value<T>,
    fingerprints: Mutex<Vec<Option<Fingerprint>>>,
}

enum Value<T> {
    Loaded(RwLock<Arc<T>>),
    /// Loaded when it is first used.
    Lazy(LazyLock<Arc<T>>),
}

impl<T> Reloadable<T> {
    /// Loads the value.
    pub fn new(
        paths: Vec<PathBuf>,
        read: impl Fn() -> Result<T, SetupError> + Send + Sync + 'static,
    ) -> Result<Reloadable<T>, SetupError> {
        // Taken first, so that changes during the loading are noticed.
        let fingerprints = fingerprints(&paths);
        let current = Value::Loaded(RwLock::new(Arc::new(read()?)));
        Ok(Reloadable { paths, read: Box::new(read), current, fingerprints: Mutex::new(fingerprints) })
    }

    /// Like [`Reloadable::new`], but the value is `None` until the files are valid for the first time.
    pub fn once_valid(
        paths: Vec<PathBuf>,
        read: impl Fn() -> Result<T, SetupError> + Send + Sync + 'static,
        report: impl FnOnce(&SetupError),
    ) -> Reloadable<Option<T>> {
        let fingerprints = Mutex::new(fingerprints(&paths));
        let current = Value::Loaded(RwLock::new(Arc::new(read().inspect_err(report).ok())));
        Reloadable { paths, read: Box::new(move || read().map(Some)), current, fingerprints }
    }

    /// A value that is loaded when it is first used, and never reloaded.
    pub fn lazy(make: fn() -> Arc<T>) -> Reloadable<T> {
        let read = || Err(SetupError("invariant: lazy values have no files".to_owned()));
        let current = Value::Lazy(LazyLock::new(make));
        Reloadable { paths: Vec::new(), read: Box::new(read), current, fingerprints: Mutex::default() }
    }

    pub fn has_files(&self) -> bool {
        !self.paths.is_empty()
    }

    pub fn get(&self) -> Arc<T> {
        match &self.current {
            Value::Loaded(current) => current.read().clone(),
            Value::Lazy(made) => LazyLock::force(made).clone(),
        }
    }

    fn set(&self, value: T) {
        if let Value::Loaded(current) = &self.current {
            *current.write() = Arc::new(value);
        }
    }
}

fn fingerprints(paths: &[PathBuf]) -> Vec<Option<Fingerprint>> {
    paths.iter().map(|path| std::fs::metadata(path).ok().as_ref().map(fingerprint)).collect()
}

/// A value that can be reloaded.
pub(crate) trait Reload: Send + Sync {
    fn reload_if_changed(&self);
}

impl<T: Send + Sync> Reload for Reloadable<T> {
    fn reload_if_changed(&self) {
        let mut last = self.fingerprints.lock();
        let current = fingerprints(&self.paths);
        if *last == current {
            return;
        }
        *last = current;
        let paths: Vec<String> = self.paths.iter().map(|path| path.display().to_string()).collect();
        let paths = paths.join(", ");
        match (self.read)() {
            Ok(value) => {
                self.set(value);
                tracing::info!(files = %paths, "reloaded TLS files that have changed");
            }
            Err(error) => {
                tracing::warn!(files = %paths, %error, "failed to reload TLS files; the previous content stays in use");
            }
        }
    }
}

/// Reloads several values.
pub(crate) struct Reloader {
    parts: Vec<Arc<dyn Reload>>,
    started: Instant,
    /// The time of the next check, in milliseconds since `started`.
    due: AtomicU64,
}

impl Reloader {
    pub fn new() -> Reloader {
        Reloader { parts: Vec::new(), started: Instant::now(), due: AtomicU64::new(millis(CHECK_INTERVAL)) }
    }

    pub fn add<T: Send + Sync + 'static>(&mut self, part: Reloadable<T>) -> Arc<Reloadable<T>> {
        let part = Arc::new(part);
        if part.has_files() {
            self.parts.push(part.clone());
        }
        part
    }

    /// Adds something that depends on the values which were added before.
    pub fn add_follower(&mut self, follower: Arc<dyn Reload>) {
        self.parts.push(follower);
    }

    /// Checks the files if a check is due. Only one caller waits for it; others continue with the present values.
    pub async fn refresh(self: &Arc<Self>) {
        let now = millis(self.started.elapsed());
        let due = self.due.load(Ordering::Relaxed);
        let next = now.saturating_add(millis(CHECK_INTERVAL));
        if now < due || self.due.compare_exchange(due, next, Ordering::Relaxed, Ordering::Relaxed).is_err() {
            return;
        }
        let reloader = self.clone();
        let checked = tokio::task::spawn_blocking(move || reloader.reload_if_changed()).await;
        if let Err(failure) = checked {
            tracing::warn!(error = %failure, "failed to check TLS files");
        }
    }

    pub(crate) fn reload_if_changed(&self) {
        self.parts.iter().for_each(|part| part.reload_if_changed());
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_files_are_reloaded_and_invalid_ones_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("number");
        std::fs::write(&path, "1").unwrap();
        let from = path.clone();
        let read = move || {
            let text = std::fs::read_to_string(&from).map_err(|failure| SetupError::io("open", &from, &failure))?;
            text.parse::<u32>().map_err(|error| SetupError(error.to_string()))
        };
        let mut reloader = Reloader::new();
        let reloadable = reloader.add(Reloadable::new(vec![path.clone()], read).unwrap());
        let after_writing = |text: Option<&str>| {
            match text {
                Some(text) => std::fs::write(&path, text).unwrap(),
                None => std::fs::remove_file(&path).unwrap(),
            }
            reloader.reload_if_changed();
            *reloadable.get()
        };
        assert_eq!(*reloadable.get(), 1);
        assert_eq!(after_writing(Some("22")), 22);
        assert_eq!(after_writing(Some("many")), 22);
        assert_eq!(after_writing(None), 22);
        assert_eq!(after_writing(Some("333")), 333);
    }
}
