//! A log file that is rotated by size. The old file gets the time in its name: `etcd.log` becomes
//! `etcd-2026-01-02T15-04-05.123.log`.
//!
//! A separate thread compresses and deletes old files, so that no message waits for it. If the process ends before
//! that, the next one continues.
//!
//! Written by hand because etcd's file names and limits are those of Go's lumberjack: `tracing-appender` rotates only
//! by time, and `file-rotate` puts the time after the extension.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::zone;
use config::Rotation;
use nonpoison::Mutex;

const MODE: u32 = 0o600;
const DAY: Duration = Duration::from_hours(24);
const COMPRESSED: &str = ".gz";

#[derive(Debug)]
pub struct RotatingFile {
    files: Arc<Files>,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    file: File,
    len: u64,
    inode: u64,
    /// Why the file no longer exists under its name. Anything written to the old file would be lost.
    loss: Option<String>,
}

/// The names and limits of the files. The thread that cleans up shares them.
#[derive(Debug)]
struct Files {
    path: PathBuf,
    settings: Rotation,
    cleanup: Mutex<()>,
}

impl RotatingFile {
    /// Opens the file, or creates it and its directory. Appends to an existing file.
    pub fn open(path: &Path, settings: Rotation) -> io::Result<RotatingFile> {
        let current = Current::open(path, MODE)?;
        let files = Arc::new(Files { path: path.to_owned(), settings, cleanup: Mutex::default() });
        files.start_cleanup();
        Ok(RotatingFile { files, current: Mutex::new(current) })
    }

    /// Writes a message. If the file can't be rotated, it keeps growing.
    pub fn write(&self, text: &str) -> io::Result<()> {
        let mut current = self.current.lock();
        let len = text.len() as u64;
        let is_full = current.len > 0 && current.len + len > self.files.settings.file_bytes_max;
        let rotated = if is_full { self.files.rotate(&mut current, SystemTime::now()) } else { Ok(()) };
        current.len += len;
        current.file.write_all(text.as_bytes()).and(rotated)
    }

    /// Rotates the file if this many bytes don't fit, and creates it again if it was moved or deleted.
    pub fn make_room(&self, bytes: usize) -> io::Result<()> {
        let mut current = self.current.lock();
        match fs::metadata(&self.files.path) {
            Ok(named) if named.ino() == current.inode => (current.len, current.loss) = (named.len(), None),
            _ => {
                *current = Current::open(&self.files.path, MODE)
                    .inspect_err(|error| current.loss = Some(gotext::io_error_text(error)))?
            }
        }
        let is_full = current.len > 0 && current.len + bytes as u64 > self.files.settings.file_bytes_max;
        if is_full { self.files.rotate(&mut current, SystemTime::now()) } else { Ok(()) }
    }

    /// Whether the file had no content at the last [`RotatingFile::make_room`].
    pub fn is_empty(&self) -> bool {
        self.current.lock().len == 0
    }

    /// Writes the beginning of `bytes` and returns its length, for a caller that continues after a failure. It must call
    /// [`RotatingFile::make_room`] itself.
    pub fn write_part(&self, bytes: &[u8]) -> io::Result<usize> {
        let mut current = self.current.lock();
        match &current.loss {
            Some(why) => Err(io::Error::other(format!("the file is gone, and cannot be created again: {why}"))),
            None => current.file.write(bytes),
        }
    }
}

impl Current {
    fn open(path: &Path, mode: u32) -> io::Result<Current> {
        path.parent().map(fs::create_dir_all).transpose()?;
        let file = OpenOptions::new().append(true).create(true).mode(mode).open(path)?;
        let metadata = file.metadata()?;
        Ok(Current { file, len: metadata.len(), inode: metadata.ino(), loss: None })
    }
}

impl Files {
    /// Renames the current file and opens a new one.
    fn rotate(self: &Arc<Files>, current: &mut Current, now: SystemTime) -> io::Result<()> {
        let mut at = now;
        let old = loop {
            let old = self.path.with_file_name(self.name_at(&self.time_text(at)));
            if !old.exists() {
                break old;
            }
            at += Duration::from_millis(1);
        };
        let mode = current.file.metadata()?.mode() & 0o777;
        match fs::rename(&self.path, &old) {
            // The file was deleted or moved. It only needs to be created again.
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        *current = Current::open(&self.path, mode)?;
        self.start_cleanup();
        Ok(())
    }

    /// The time in file names. Its alphabetical order is the chronological one.
    fn time_text(&self, at: SystemTime) -> String {
        let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
        let secs = i64::try_from(since.as_secs()).unwrap_or(i64::MAX);
        let east = if self.settings.local_time { zone::offset_secs(at) } else { 0 };
        format!("{}.{:03}", gotext::format_date_time(secs + east).replace(':', "-"), since.subsec_millis())
    }

    /// The parts of a file name before and after the time.
    fn name_parts(&self) -> (String, String) {
        let part = |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
        let extension = self.path.extension().map(|extension| format!(".{}", part(Some(extension))));
        (format!("{}-", part(self.path.file_stem())), extension.unwrap_or_default())
    }

    fn name_at(&self, time_text: &str) -> String {
        let (before, after) = self.name_parts();
        format!("{before}{time_text}{after}")
    }

    /// Parses the name of an old file. Returns its time, and whether it is compressed.
    fn parse_name(&self, name: &str) -> Option<(String, bool)> {
        let (before, after) = self.name_parts();
        let (plain, compressed) = match name.strip_suffix(COMPRESSED) {
            Some(plain) if plain.ends_with(&after) => (plain, true),
            _ => (name, false),
        };
        let time_text = plain.strip_prefix(&before)?.strip_suffix(&after)?;
        const SHAPE: &str = "0000-00-00T00-00-00.000";
        let fits = |(have, want): (u8, u8)| if want == b'0' { have.is_ascii_digit() } else { have == want };
        (time_text.len() == SHAPE.len() && time_text.bytes().zip(SHAPE.bytes()).all(fits))
            .then(|| (time_text.to_owned(), compressed))
    }

    /// Starts the clean-up. If no thread can be created, the next rotation does the work.
    fn start_cleanup(self: &Arc<Files>) {
        let Rotation { age_days_max, backups_max, compress, .. } = self.settings;
        if age_days_max.is_some() || backups_max.is_some() || compress {
            let files = self.clone();
            let work =
                move || files.clean_up(SystemTime::now()).unwrap_or_else(|failure| warn_failure(&files.path, &failure));
            drop(std::thread::Builder::new().name("old-logs".to_owned()).spawn(work));
        }
    }

    /// The old files, each with its time and whether it is compressed.
    fn old(&self) -> io::Result<Vec<(String, bool, PathBuf)>> {
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let mut old = Vec::new();
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            old.extend(self.parse_name(&name).map(|(time_text, compressed)| (time_text, compressed, dir.join(name))));
        }
        Ok(old)
    }

    /// Deletes old files that exceed the limits and compresses the others.
    fn clean_up(&self, now: SystemTime) -> io::Result<()> {
        let _guard = self.cleanup.lock();
        let old = self.old()?;
        let times: BTreeSet<_> = old.iter().map(|(time_text, ..)| Reverse(time_text.clone())).collect();
        let kept: BTreeSet<_> = times.into_iter().take(self.settings.backups_max.unwrap_or(usize::MAX)).collect();
        let oldest = self.settings.age_days_max.and_then(|days| {
            let age = DAY.checked_mul(u32::try_from(days).ok()?)?;
            Some(self.time_text(now.checked_sub(age)?))
        });
        for (time_text, compressed, path) in old {
            let too_old = oldest.as_ref().is_some_and(|oldest| time_text < *oldest);
            if too_old || !kept.contains(&Reverse(time_text)) {
                fs::remove_file(path)?;
            } else if self.settings.compress && !compressed {
                compress(&path)?;
            }
        }
        Ok(())
    }
}

/// Deletes the original only after the compressed file is complete.
fn compress(path: &Path) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(COMPRESSED);
    let mut plain = File::open(path)?;
    let mode = plain.metadata()?.mode() & 0o777;
    let file = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&name)?;
    let mut encoder = flate2::write::GzEncoder::new(file, flate2::Compression::default());
    io::copy(&mut plain, &mut encoder)?;
    encoder.finish()?.sync_all()?;
    fs::remove_file(path)
}

fn warn_failure(path: &Path, failure: &io::Error) {
    let fields = [("path", path.to_string_lossy().into_owned().into()), ("error", failure.to_string().into())];
    super::warn("failed to clean up old log files", &fields);
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    struct Scratch(PathBuf);

    impl Scratch {
        fn new(name: &str) -> Scratch {
            Scratch(std::env::temp_dir().join(format!("quorate-rotating-{name}-{}", std::process::id())))
        }

        fn files(&self) -> Vec<String> {
            let entries = fs::read_dir(&self.0).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
            let mut files: Vec<_> = entries.collect();
            files.sort();
            files
        }

        fn put(&self, name: &str) {
            fs::write(self.0.join(name), name).unwrap();
        }

        fn files_of(&self, settings: Rotation) -> Files {
            Files { path: self.0.join("etcd.log"), settings, cleanup: Mutex::default() }
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).unwrap();
        }
    }

    const PLAIN: Rotation =
        Rotation { file_bytes_max: 10, age_days_max: None, backups_max: None, local_time: false, compress: false };

    fn at(secs: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(secs)
    }

    #[test]
    fn a_full_file_is_rotated_and_a_deleted_one_created_again() {
        let scratch = Scratch::new("turn");
        let path = scratch.0.join("etcd.log");
        let log = RotatingFile::open(&path, PLAIN).unwrap();
        for line in ["12345\n", "abc\n", "x\n", "a line that is longer than a file\n", "y\n"] {
            log.write(line).unwrap();
        }
        let files = scratch.files();
        let texts: Vec<_> = files.iter().map(|name| fs::read_to_string(scratch.0.join(name)).unwrap()).collect();
        assert_eq!(texts, ["12345\nabc\n", "x\n", "a line that is longer than a file\n", "y\n"], "{files:?}");
        assert!(files[..3].iter().all(|name| log.files.parse_name(name).is_some()), "{files:?}");
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, MODE);
        drop(log);
        let again = RotatingFile::open(&path, PLAIN).unwrap();
        again.write("z\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "y\nz\n");
        fs::remove_file(&path).unwrap();
        again.write("123456789\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "123456789\n", "a deleted file is created again");
    }

    #[test]
    fn old_files_have_the_time_in_their_names() {
        let scratch = Scratch::new("names");
        fs::create_dir_all(&scratch.0).unwrap();
        let files = scratch.files_of(PLAIN);
        let name = files.name_at(&files.time_text(at(1_767_366_245) + Duration::from_millis(7)));
        assert_eq!(name, "etcd-2026-01-02T15-04-05.007.log");
        let time_text = "2026-01-02T15-04-05.007".to_owned();
        assert_eq!(files.parse_name(&name), Some((time_text.clone(), false)));
        assert_eq!(files.parse_name(&format!("{name}.gz")), Some((time_text, true)));
        for other in ["etcd.log", "etcd-x.log", "other-2026-01-02T15-04-05.007.log", "etcd-2026-01-02T15-04-05.007.txt"]
        {
            assert_eq!(files.parse_name(other), None, "{other}");
        }
    }

    #[test]
    fn old_files_are_deleted_by_age_and_number_and_compressed() {
        let scratch = Scratch::new("tidy");
        fs::create_dir_all(&scratch.0).unwrap();
        let day = |day: u32| format!("etcd-2026-01-{day:02}T00-00-00.000.log");
        (1..=9).for_each(|n| scratch.put(&day(n)));
        scratch.put("etcd.log");
        scratch.put("notes");
        let now = at(1_767_225_600 + 9 * 24 * 3600); // 2026-01-10
        let aged = Rotation { age_days_max: Some(5), ..PLAIN };
        scratch.files_of(aged).clean_up(now).unwrap();
        assert_eq!(scratch.files(), [day(5), day(6), day(7), day(8), day(9), "etcd.log".into(), "notes".into()]);
        let few = Rotation { backups_max: Some(2), compress: true, ..PLAIN };
        scratch.files_of(few).clean_up(now).unwrap();
        let compressed = format!("{}.gz", day(9));
        assert_eq!(scratch.files(), [format!("{}.gz", day(8)), compressed.clone(), "etcd.log".into(), "notes".into()]);
        let mut text = String::new();
        flate2::read::GzDecoder::new(File::open(scratch.0.join(compressed)).unwrap())
            .read_to_string(&mut text)
            .unwrap();
        assert_eq!(text, day(9));
        scratch.files_of(few).clean_up(now).unwrap();
        assert_eq!(scratch.files().len(), 4, "the compressed ones count as well");
    }
}
