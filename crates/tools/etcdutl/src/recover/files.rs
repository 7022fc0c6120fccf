//! Finds the files of a source, whatever path leads to it.

use std::path::{Path, PathBuf};

use disk::RealDisk;
use wal::aside::Reason;
use wal::{MemberDir, layout};

/// A data directory, or a database that a member has set aside.
#[derive(Clone)]
pub struct Files {
    /// As the operator has written it.
    pub name: String,
    /// For a database that was set aside, the directory around it. Its log only tells the IDs.
    pub dir: MemberDir,
    pub is_set_aside: bool,
    pub db: PathBuf,
    pub checksums: PathBuf,
    pub key_index: PathBuf,
    /// Whether its member has found that this database differs from those of others, and may be wrong.
    pub is_refuted: bool,
}

impl Files {
    /// `path` names the directory, or its database.
    pub fn find(path: &Path, wal_dir: Option<&Path>) -> Files {
        let named = MemberDir::new(path, wal_dir);
        let is_data_dir = named.member().exists();
        let db = match path {
            _ if is_data_dir => named.db(),
            file if file.is_file() => file.to_owned(),
            dir => dir.join(layout::DB.text),
        };
        // A file that is missing is reported when it is read.
        let resolved = db.canonicalize().unwrap_or_else(|_| db.clone());
        let kept = set_aside_in(&resolved, wal_dir);
        let homes: Vec<MemberDir> = [&resolved, &db].into_iter().filter_map(|db| data_dir_of(db, wal_dir)).collect();
        let dir = match (&kept, homes.last().cloned()) {
            _ if is_data_dir => named,
            (Some((around, _)), _) => around.clone(),
            (None, home) => home.unwrap_or(named),
        };
        // If `snap` is a link into another data directory, that one has the files which describe the database.
        let describing = homes.into_iter().find(|home| home.checksums().exists()).unwrap_or_else(|| dir.clone());
        let beside = |name: layout::Name| resolved.with_file_name(name.text);
        let has_verdict = |dir: &MemberDir| node::verdict::read(&RealDisk, dir).may_differ();
        let (checksums, key_index, is_refuted) = match &kept {
            Some((_, reason)) => (
                beside(layout::CHECKSUMS),
                beside(layout::KEY_INDEX),
                matches!(reason, Reason::Differed | Reason::Diverged),
            ),
            None => (describing.checksums(), describing.key_index(), has_verdict(&describing) || has_verdict(&dir)),
        };
        let is_set_aside = kept.is_some() && !is_data_dir;
        let db = if is_set_aside { resolved } else { dir.db() };
        Files { name: path.display().to_string(), dir, is_set_aside, db, checksums, key_index, is_refuted }
    }

    /// The directories in which nothing may be written.
    pub fn directories(&self) -> [PathBuf; 4] {
        [self.dir.data_dir().to_owned(), self.dir.member(), self.dir.snap(), self.dir.wal().to_owned()]
    }
}

/// The data directory whose database has this path.
fn data_dir_of(db: &Path, wal_dir: Option<&Path>) -> Option<MemberDir> {
    let db = std::path::absolute(db).ok()?;
    db.ancestors().map(|dir| MemberDir::new(dir, wal_dir)).find(|dir| dir.db() == db)
}

/// The data directory in which this database was set aside.
fn set_aside_in(db: &Path, wal_dir: Option<&Path>) -> Option<(MemberDir, Reason)> {
    let around = MemberDir::new(db.parent()?.parent()?, wal_dir);
    let kept = around.kept(&RealDisk).into_iter().find(|kept| kept.path.join(layout::DB.text) == db)?;
    Some((around, kept.reason))
}
