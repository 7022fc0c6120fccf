//! An archive in a folder.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use archive::store::{Store, StoreError};
use bytes::Bytes;

fn names(store: &dyn Store, folder: &str, after: Option<&str>) -> Vec<String> {
    store.list(folder, after).unwrap().into_iter().map(|object| object.name).collect()
}

#[test]
fn objects_are_created_once_listed_in_order_and_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("new/archive");
    let store = archivestore::open(&format!("file://{}", root.display())).unwrap();
    assert_eq!(store.list("log", None), Ok(vec![]));
    assert!(!root.exists(), "reading creates nothing");
    for name in ["log/2", "log/1/b", "log/1-a", "logs/3"] {
        store.create(name, Bytes::from(name)).unwrap();
    }
    fs::write(root.join("log/.2.partial"), "of a program that copies").unwrap();
    assert_eq!(store.create("log/2", Bytes::new()), Err(StoreError::Exists("log/2".into())));
    assert_eq!(store.get("log/2").unwrap(), "log/2");
    assert_eq!(names(&*store, "log", None), ["log/1-a", "log/1/b", "log/2"]);
    assert_eq!(names(&*store, "log", Some("log/1-a")), ["log/1/b", "log/2"]);
    assert_eq!(store.list("logs", None).unwrap()[0].size_bytes, 6);
    for (path, mode) in [("..", 0o700), (".", 0o700), ("log/1", 0o700), ("log/1/b", 0o600)] {
        assert_eq!(fs::metadata(root.join(path)).unwrap().permissions().mode() & 0o777, mode, "{path}");
    }
    assert_eq!((store.delete("log/1/b"), store.delete("log/1/b")), (Ok(()), Ok(())));
    assert_eq!(store.get("log/1/b"), Err(StoreError::Missing("log/1/b".into())));
    assert!(!root.join("log/1").exists());
    assert_matches!(store.get("../archive/log/2"), Err(StoreError::Refused(_)));
}

#[test]
fn one_of_several_writers_wins() {
    let dir = tempfile::tempdir().unwrap();
    let store = archivestore::open(dir.path().to_str().unwrap()).unwrap();
    let results: Vec<_> = std::thread::scope(|scope| {
        let store = &store;
        let writers: Vec<_> = (0..8).map(|n| scope.spawn(move || store.create("log/1", vec![n; 999].into()))).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).collect()
    });
    let winner = results.iter().position(Result::is_ok).unwrap();
    assert_eq!(results.iter().filter(|result| **result == Err(StoreError::Exists("log/1".into()))).count(), 7);
    assert_eq!(store.get("log/1").unwrap(), vec![winner as u8; 999]);
    assert_eq!(fs::read_dir(dir.path().join(".incoming")).unwrap().count(), 0);
}

#[test]
fn what_a_crash_left_long_ago_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let incoming = dir.path().join(".incoming");
    fs::create_dir(&incoming).unwrap();
    fs::File::create(incoming.join("recent")).unwrap();
    let yesterday = SystemTime::now() - Duration::from_hours(24);
    fs::File::create(incoming.join("old")).unwrap().set_modified(yesterday).unwrap();
    archivestore::open(dir.path().to_str().unwrap()).unwrap().create("log/1", Bytes::new()).unwrap();
    assert_eq!((incoming.join("recent").exists(), incoming.join("old").exists()), (true, false));
}
