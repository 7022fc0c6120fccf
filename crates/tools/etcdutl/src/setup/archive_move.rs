//! A delivery that changes `archive-to`. The old archive must then name its successor, or an old copy of the directory would
//! restore it. The machines forget the old location when they get their files, so the directory keeps it until the move is done.

use std::collections::BTreeSet;
use std::fs;

use cli::exit::Exit;

use super::backup::Backup;
use super::directory::Directory;
use super::files::{self, SECRET, failed};
use super::machines::Machine;

/// In `operator/`, with one location on each line.
const FILE: &str = "archive-moves-from";

/// Records and returns the locations that the cluster leaves, including those of an interrupted delivery.
pub fn begin(directory: &Directory, backup: &Backup<'_>, machines: &[Machine]) -> Result<BTreeSet<String>, Exit> {
    let path = directory.operator().join(FILE);
    let recorded = if path.try_exists()? { files::read(&path)? } else { String::new() };
    let installed = machines.iter().filter_map(|machine| machine.installed_setting("archive-to"));
    let mut former: BTreeSet<String> = recorded.lines().map(str::to_owned).chain(installed).collect();
    former.remove(&backup.url);
    if !former.is_empty() {
        directory.files.write(&path, String::from_iter(former.iter().map(|url| format!("{url}\n"))), SECRET)?;
    }
    Ok(former)
}

/// The members must write the new archive by now.
pub fn finish(directory: &Directory, backup: &Backup<'_>, former: &BTreeSet<String>) -> Result<(), Exit> {
    for url in former {
        // The first step matters if the archive has moved back.
        if let Err(why) = backup.forget_successor(url).and_then(|()| backup.at(url).name_successor(&backup.url)) {
            cli::errln!("warning: an old copy of this directory could restore the old archive: {why}");
            break;
        }
    }
    let path = directory.operator().join(FILE);
    if path.try_exists()? {
        fs::remove_file(&path).map_err(|error| failed("remove", &path, &error))?;
    }
    Ok(())
}
