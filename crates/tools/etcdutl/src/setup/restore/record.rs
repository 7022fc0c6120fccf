//! `operator/restores.yml`: the restores of the cluster, oldest first.

use cli::exit::Exit;
use serde::{Deserialize, Serialize};

use super::source::Choice;
use crate::setup::directory::Directory;
use crate::setup::files::{self, PUBLIC};

const FILE: &str = "restores.yml";

/// It is written when the old members are stopped and the new data waits on the machines. From then on, the next run
/// finishes the restore if it can.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Restore {
    pub time: String,
    pub choice: Choice,
    /// The members that have got the data, and how many of them the new cluster needs.
    pub voters: Vec<String>,
    pub majority: usize,
    /// What was restored, and from where.
    pub state: String,
    /// The new cluster's revisions are at least this.
    pub raised_revision: i64,
    pub former_token: String,
    pub token: String,
    pub former_archive: Option<String>,
    pub archive: Option<String>,
    pub is_finished: bool,
}

pub fn read(directory: &Directory) -> Result<Vec<Restore>, Exit> {
    let path = directory.operator().join(FILE);
    if !path.try_exists()? {
        return Ok(Vec::new());
    }
    yamltext::from_str(&files::read(&path)?).map_err(|error| Exit::error(format!("{}: {error}", path.display())))
}

pub fn unfinished(directory: &Directory) -> Result<Option<Restore>, Exit> {
    Ok(read(directory)?.pop().filter(|restore| !restore.is_finished))
}

/// Adds the restore, or updates its entry.
pub fn write(directory: &Directory, restore: &Restore) -> Result<(), Exit> {
    replace(directory, &restore.token, Some(restore))
}

pub fn remove(directory: &Directory, restore: &Restore) -> Result<(), Exit> {
    replace(directory, &restore.token, None)
}

fn replace(directory: &Directory, token: &str, entry: Option<&Restore>) -> Result<(), Exit> {
    let mut all = read(directory)?;
    all.retain(|other| other.token != token);
    all.extend(entry.cloned());
    let text = format!("# Written by `etcdutl cluster restore`.\n{}", yaml_serde::to_string(&all)?);
    directory.files.write(&directory.operator().join(FILE), text, PUBLIC)
}
