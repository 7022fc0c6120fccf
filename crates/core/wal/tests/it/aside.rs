//! Data that is set aside, and the table of names.

use std::io;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, File, MemDisk, Metadata, Open};
use wal::MemberDir;
use wal::aside::{KEPT_MAX, REPAIR_MEMORY, Reason};
use wal::layout::{self, Owner, Parent};

const NOW: u64 = 1_000_000;

/// Has no hard links, renames only within a directory, and reports little free space while it has more than `room` databases.
struct Cramped {
    inner: MemDisk,
    room: usize,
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
        Some(if copies(&self.inner).len() > self.room { 1 << 20 } else { 1 << 40 })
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
    Cramped { inner, room }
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
        let disk = Cramped { inner: disk.inner.power_loss(), room: 100 };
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
