//! Creates a database file of four pages. It is written under a temporary name and then renamed, so that after a crash
//! it is either complete or absent.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::BytesMut;
use disk::{Disk, File, Lock, Open};

use crate::db::Options;
use crate::error::{During, Error, Result};
use crate::page::{FREE_LIST, Header, Meta, PAGE_SIZE_MAX, PAGE_SIZE_MIN};
use crate::write::Node;

/// etcd removes `db.tmp.*` at its next start.
const SUFFIX: &str = ".tmp.new";

const FREE_LIST_PAGE: u64 = 2;
const ROOT_PAGE: u64 = 3;
const HIGH_WATER: u64 = 4;

/// Creates the file at `path`. Returns it locked.
pub(crate) fn create(disk: &dyn Disk, path: &Path, options: &Options) -> Result<Arc<dyn File>> {
    if !options.page_size.is_power_of_two() || !(PAGE_SIZE_MIN..=PAGE_SIZE_MAX).contains(&options.page_size) {
        return Err(Error::Invalid { reason: "impossible page size" });
    }
    let temporary = temporary_path(path);
    let file = disk.open(&temporary, Open::Create { mode: options.mode }).during("create the database")?;
    if !file.try_lock(Lock::FlockExclusive).during("lock the database")? {
        return Err(Error::Locked);
    }
    file.set_len(0).during("create the database")?;
    file.write_all_at(0, &initial_pages(options)).during("create the database")?;
    file.sync_all().during("sync the new database")?;
    disk.rename(&temporary, path).during("name the new database")?;
    let dir = path.parent().unwrap_or(Path::new(""));
    disk.sync_dir(dir).during("sync the directory of the new database")?;
    Ok(file)
}

fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.file_name().map_or_else(OsString::new, OsString::from);
    name.push(SUFFIX);
    path.with_file_name(name)
}

fn initial_pages(options: &Options) -> BytesMut {
    let page_size = options.page_size;
    let mut bytes = BytesMut::new();
    for txid in [0, 1] {
        let meta = Meta {
            page_size,
            root: ROOT_PAGE,
            sequence: 0,
            free_list: FREE_LIST_PAGE,
            high_water: HIGH_WATER,
            txid,
            stamp: 0,
            seal: 0,
        };
        bytes.extend_from_slice(&meta.encode(txid));
    }
    Header { id: FREE_LIST_PAGE, flags: FREE_LIST, count: 0, overflow: 0 }.encode(&mut bytes);
    bytes.resize(ROOT_PAGE as usize * page_size as usize, 0);
    bytes.extend_from_slice(&Node::of_empty_buckets(&options.initial_buckets).encode(ROOT_PAGE, 0, page_size as usize));
    bytes
}
