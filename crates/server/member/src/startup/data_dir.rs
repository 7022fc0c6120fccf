//! Identifies what a data directory holds.

use std::fs;
use std::io;
use std::path::Path;

use config::go_io_text;
use telemetry::logging::{self, Value, lines};
use wal::layout::{self, Parent};

/// What a data directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataDir {
    Empty,
    Member,
    /// Files of a proxy for the v2 API.
    Proxy,
    Both,
}

/// Identifies the contents of the data directory and logs them. Ends the process if the directory can't be used, so the
/// result is never [`DataDir::Both`].
pub fn identify_data_dir(dir: &Path) -> DataDir {
    let shown = || Value::from(dir.to_string_lossy().into_owned());
    let found = match identify(dir) {
        Ok((found, unexpected)) => {
            for name in unexpected {
                let fields = [("filename", name.into()), ("data-dir", shown())];
                logging::warn("found invalid file under data directory", &fields);
            }
            found
        }
        Err(e) => {
            let call = if e.kind() == io::ErrorKind::NotADirectory { "readdirent" } else { "open" };
            let why = format!("{call} {}: {}", dir.display(), go_io_text(&e));
            logging::fatal(
                "failed to list data directory",
                "Check --data-dir, and that the member's user may read it.",
                &[("dir", shown()), ("error", why.into())],
            );
        }
    };
    match found {
        DataDir::Empty => lines::data_dir(dir, "empty"),
        DataDir::Member => lines::data_dir(dir, "member"),
        DataDir::Proxy => lines::data_dir(dir, "proxy"),
        DataDir::Both => {
            logging::fatal(
                "invalid datadir; both member and proxy directories exist",
                "Move the directory `proxy` away to run a member, or `member` to run a proxy.",
                &[("data-dir", shown())],
            );
        }
    }
    found
}

/// The contents, and the names of unexpected files. A missing directory is empty.
fn identify(dir: &Path) -> io::Result<(DataDir, Vec<String>)> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok((DataDir::Empty, Vec::new())),
        Err(e) => return Err(e),
    };
    let (mut member, mut proxy, mut unexpected) = (false, false, Vec::new());
    for entry in entries {
        let name = entry?.file_name().to_string_lossy().into_owned();
        member |= name == layout::MEMBER.text;
        proxy |= name == layout::PROXY.text;
        if layout::find(Parent::DataDir, &name).is_none() {
            unexpected.push(name);
        }
    }
    unexpected.sort();
    let found = match (member, proxy) {
        (false, false) => DataDir::Empty,
        (true, false) => DataDir::Member,
        (false, true) => DataDir::Proxy,
        (true, true) => DataDir::Both,
    };
    Ok((found, unexpected))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_is_identified_by_its_folders() {
        let dir = std::env::temp_dir().join(format!("quorate-start-{}", std::process::id()));
        assert_eq!(identify(&dir).unwrap(), (DataDir::Empty, vec![]));
        fs::create_dir_all(dir.join("member")).unwrap();
        fs::create_dir_all(dir.join("differed-17")).unwrap();
        fs::write(dir.join("notes"), "x").unwrap();
        assert_eq!(identify(&dir).unwrap(), (DataDir::Member, vec!["notes".to_owned()]));
        fs::create_dir_all(dir.join("proxy")).unwrap();
        assert_eq!(identify(&dir).unwrap().0, DataDir::Both);
        fs::remove_dir_all(dir.join("member")).unwrap();
        assert_eq!(identify(&dir).unwrap().0, DataDir::Proxy);
        assert_eq!(identify(&dir.join("notes")).unwrap_err().kind(), io::ErrorKind::NotADirectory);
        fs::remove_dir_all(&dir).unwrap();
    }
}
