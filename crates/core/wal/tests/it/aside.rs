//! Data that is set aside, and the table of names.

use std::io;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, File, MemDisk, Metadata, Open, Operation};
use wal::aside::{KEPT_MAX, REPAIR_MEMORY, Reason, has_room, move_file};
use wal::layout::{self, Owner, Parent};
use wal::{MemberDir, SEGMENT_BYTES};

use crate::common::{fail, write};

const NOW: u64 = 1_000_000;

/// Has no hard links, renames only within a directory, and reports little free space while it has more than `room` databases.
struct Cramped {
    inner: MemDisk,
    room: usize,
    /// Takes the place of that rule.
    free_bytes: Option<u64>,
}

impl Disk for Cramped {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        self.inner.open(path, how)
    }
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.inner.metadata(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }
    fn create_dir_all(&self, dir: &Path, mode: u32) -> io::Result<()> {
        self.inner.create_dir_all(dir, mode)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if from.parent() == to.parent() {
            self.inner.rename(from, to)
        } else {
            Err(io::ErrorKind::CrossesDevices.into())
        }
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.inner.sync_dir(dir)
    }
    fn free_bytes(&self, _: &Path) -> Option<u64> {
        self.free_bytes.or(Some(if copies(&self.inner).len() > self.room { 1 << 20 } else { 1 << 40 }))
    }
}

fn dir() -> MemberDir {
    MemberDir::new(Path::new("/data"), None)
}

const FILES: [&str; 4] = ["snap/db", "checksums", "wal/0000000000000000-0000000000000000.wal", "log-commit"];

fn member(room: usize) -> Cramped {
    let inner = MemDisk::new(1);
    for name in FILES {
        let path = dir().member().join(name);
        inner.create_dir_all(path.parent().unwrap(), 0o700).unwrap();
        let file = inner.open(&path, Open::Create { mode: 0o600 }).unwrap();
        file.write_all_at(0, name.as_bytes()).and_then(|()| file.sync_all()).unwrap();
        path.ancestors().skip(1).for_each(|dir| inner.sync_dir(dir).unwrap());
    }
    Cramped { inner, room, free_bytes: None }
}

fn text(disk: &dyn Disk, path: &Path) -> Option<String> {
    let mut bytes = [0; 100];
    let len = disk.open(path, Open::Read).ok()?.read_at(0, &mut bytes).unwrap();
    Some(String::from_utf8_lossy(&bytes[..len]).into_owned())
}

/// The reasons of the directories that have a database.
fn copies(disk: &dyn Disk) -> Vec<Reason> {
    let has_database = |path: &Path| text(disk, &path.join("db")).as_deref() == Some("snap/db");
    dir().kept(disk).into_iter().filter(|kept| has_database(&kept.path)).map(|kept| kept.reason).collect()
}

#[test]
fn precautions_give_way_to_newer_ones_and_to_a_lack_of_space() {
    use Reason::{Differed, Diverged, Overwritten, Replaced};
    let mut disk = member(100);
    for reason in [Replaced, Differed, Overwritten, Diverged, Replaced] {
        dir().keep_database(&disk, reason, NOW).unwrap();
    }
    assert_eq!(copies(&disk), [Differed, Overwritten, Diverged, Replaced]);
    for (room, left) in [
        (4, vec![Differed, Overwritten, Diverged, Replaced]),
        (3, vec![Differed, Diverged, Replaced]),
        (0, vec![Differed, Diverged]),
    ] {
        disk.room = room;
        dir().make_room(&disk, NOW).unwrap();
        assert_eq!(copies(&disk), left);
    }
    assert_eq!(dir().kept_ages(&disk, Replaced, NOW).len(), 2, "the repairs of the last day are still counted");
    dir().make_room(&disk, NOW + 2 * REPAIR_MEMORY.as_secs()).unwrap();
    assert_eq!(dir().kept(&disk).len(), 2);
}

#[test]
fn at_the_bound_no_more_data_is_given_up() {
    let disk = member(100);
    (0..KEPT_MAX).for_each(|_| drop(dir().keep_database(&disk, Reason::Differed, NOW).unwrap()));
    for reason in [Reason::Differed, Reason::Diverged, Reason::Removed] {
        assert!(dir().begin_aside(&disk, reason, NOW).unwrap_err().to_string().contains("delete those"));
    }
    dir().keep_database(&disk, Reason::Replaced, NOW).unwrap();
    assert_eq!(copies(&disk).len(), KEPT_MAX + 1);
}

#[test]
fn a_move_to_another_file_system_survives_a_power_failure_at_any_point() {
    for operations in 0.. {
        let disk = member(100);
        let target = dir().begin_aside(&disk, Reason::Removed, NOW).unwrap();
        disk.inner.cut_after(operations);
        let has_finished = dir().move_aside(&disk, &target).is_ok();
        let disk = Cramped { inner: disk.inner.power_loss(), room: 100, free_bytes: None };
        dir().move_aside(&disk, &target).unwrap();
        for name in FILES {
            assert_eq!(text(&disk, &target.join("member").join(name)).as_deref(), Some(name), "after {operations}");
            assert_eq!(text(&disk, &dir().member().join(name)), None, "after {operations}");
        }
        if has_finished {
            return assert!(operations > 20);
        }
    }
}

#[test]
fn copies_are_listed_by_age_and_a_new_one_is_last_even_if_the_clock_was_set_back() {
    let disk = member(100);
    for foreign in ["replaced-x", "replaced-4294967296", "backup-5"] {
        disk.create_dir_all(&dir().data_dir().join(foreign), 0o700).unwrap();
    }
    for (reason, now, name) in [
        (Reason::Removed, 900, "removed-900"),
        (Reason::Differed, 1000, "differed-1000"),
        (Reason::Differed, 950, "differed-1001"),
        (Reason::Diverged, 1001, "diverged-1002"),
    ] {
        let path = dir().begin_aside(&disk, reason, now).unwrap();
        assert_eq!(path, dir().data_dir().join(name));
        assert_eq!(dir().kept(&disk).last().unwrap().path, path);
    }
    assert_eq!(dir().kept(&disk).len(), 4);
    let ages = |reason| dir().kept_ages(&disk, reason, 1010).iter().map(|age| age.as_secs()).collect::<Vec<_>>();
    assert_eq!([Reason::Removed, Reason::Differed, Reason::Replaced].map(ages), [vec![110], vec![10, 9], vec![]]);
}

#[test]
fn a_precaution_stays_while_there_is_room_for_two_databases_and_two_segments() {
    let needed_bytes = 2 * "snap/db".len() as u64 + 2 * SEGMENT_BYTES;
    let mut disk = member(100);
    let copy = dir().keep_database(&disk, Reason::Overwritten, NOW).unwrap();
    for (free_bytes, deleted) in [(needed_bytes, vec![]), (needed_bytes - 1, vec![copy])] {
        disk.free_bytes = Some(free_bytes);
        assert_eq!(dir().make_room(&disk, NOW).unwrap(), deleted);
    }
    assert_eq!(dir().kept(&disk), []);
    assert!(has_room(&disk.inner, dir().data_dir(), u64::MAX), "unknown free space stops nothing");
}

#[test]
fn the_directory_of_a_repair_stays_for_a_day() {
    const DAY_SECS: u64 = 86_400;
    let mut disk = member(100);
    let first = dir().keep_database(&disk, Reason::Replaced, NOW).unwrap();
    disk.create_dir_all(&first.join("more"), 0o700).unwrap();
    let empty = dir().begin_aside(&disk, Reason::Differed, NOW).unwrap();
    let paths = |disk: &Cramped| dir().kept(disk).into_iter().map(|kept| kept.path).collect::<Vec<_>>();
    disk.room = 0;
    dir().make_room(&disk, NOW + DAY_SECS - 1).unwrap();
    assert_eq!((paths(&disk), disk.list(&first).unwrap()), (vec![first, empty.clone()], vec![]));
    dir().make_room(&disk, NOW + DAY_SECS).unwrap();
    assert_eq!(paths(&disk), [empty]);

    // An older one goes together with its files, and only if it must.
    let disk = member(100);
    let old = dir().keep_database(&disk, Reason::Replaced, NOW).unwrap();
    let newer = dir().keep_database(&disk, Reason::Replaced, NOW).unwrap();
    dir().make_room(&disk, NOW + 2 * DAY_SECS).unwrap();
    assert_eq!(paths(&disk), [old, newer.clone()]);
    let newest = dir().keep_database(&disk, Reason::Replaced, NOW + DAY_SECS).unwrap();
    assert_eq!(paths(&disk), [newer, newest]);
}

#[test]
fn a_precaution_that_another_thread_deletes_is_no_error() {
    for (error, is_ok) in [(io::ErrorKind::NotFound, true), (io::ErrorKind::PermissionDenied, false)] {
        let mut disk = member(100);
        dir().keep_database(&disk, Reason::Overwritten, NOW).unwrap();
        disk.room = 0;
        fail(&disk.inner, Operation::Name, 0, error);
        assert_eq!(dir().make_room(&disk, NOW).is_ok(), is_ok, "{error}");
    }
}

#[test]
fn a_database_is_kept_with_its_checksums_or_not_at_all() {
    let kept_names = |disk: &Cramped| {
        let target = dir().keep_database(disk, Reason::Differed, NOW).map_err(|error| error.kind())?;
        Ok(disk.list(&target).unwrap().join(" "))
    };
    let mut disk = member(100);
    let largest_bytes = "checksums".len() as u64;
    disk.free_bytes = Some(largest_bytes - 1);
    assert_eq!(kept_names(&disk), Err(io::ErrorKind::StorageFull));
    assert_eq!(dir().kept(&disk), []);
    disk.free_bytes = Some(largest_bytes);
    assert_eq!(kept_names(&disk).unwrap(), "checksums db");
    disk.remove_file(&dir().db()).unwrap();
    assert_eq!(kept_names(&disk).unwrap(), "", "checksums without their database are of no use");
}

#[test]
fn a_move_leaves_foreign_files_and_stops_at_an_error() {
    let disk = member(100).inner;
    let foreign = ["lost+found", "snap/lost+found"].map(|name| dir().member().join(name));
    foreign.iter().for_each(|path| write(&disk, path, b"x"));
    let target = dir().begin_aside(&disk, Reason::Removed, NOW).unwrap();
    fail(&disk, Operation::Read, 0, io::ErrorKind::PermissionDenied);
    assert!(dir().move_aside(&disk, &target).is_err());
    fail(&disk, Operation::Name, 0, io::ErrorKind::PermissionDenied);
    assert!(move_file(&disk, &dir().db(), &target.join("db")).is_err());

    disk.remove_dir_all(dir().wal()).unwrap();
    dir().move_aside(&disk, &target).unwrap();
    assert_eq!(disk.list(&target.join("member")).unwrap(), ["checksums", "log-commit", "snap"]);
    assert!(foreign.iter().all(|path| disk.exists(path).unwrap()));
}

/// `UPDATE=1` rewrites the list.
#[test]
fn the_manual_lists_all_names() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/compatibility/data-directory.md");
    let row = |name: &layout::Name| {
        let parent = match name.parent {
            Parent::DataDir => "",
            Parent::Member => "member/",
            Parent::Snap => "member/snap/",
            Parent::Log => "member/wal/",
        };
        let owner = if name.owner == Owner::Etcd { "etcd" } else { "Quorate" };
        format!("| `{parent}{}` | {owner} | {} |\n", name.text, name.content)
    };
    let page = std::fs::read_to_string(&path).unwrap();
    let (before, rest) = page.split_once("| name | of | content |\n|---|---|---|\n").unwrap();
    let after = &rest[rest.find("\n\n").unwrap() + 1..];
    let rows: String = layout::NAMES.iter().map(row).collect();
    let expected = format!("{before}| name | of | content |\n|---|---|---|\n{rows}{after}");
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(path, expected).unwrap();
    }
    assert_eq!(page, expected, "run this test with UPDATE=1");
}
