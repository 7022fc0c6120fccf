//! Power failures at every write and sync: acknowledged commits must be present, an interrupted one complete or
//! absent.

use crate::common;
use std::path::Path;

use crate::common::scenario::Scenario;
use crate::common::{PATH, assert_sound, content, open, random_changes, seeds};
use disk::{Fault, MemDisk, Operation};
use testkit::Rng;
use testkit::events::{Events, happened};

#[test]
fn every_power_loss_leaves_a_complete_state() {
    let events = Events::count();
    for seed in 0..seeds(3) {
        let scenario = Scenario::new(seed, 24);
        let whole = MemDisk::new(seed);
        assert_eq!(scenario.run(&whole, &mut |_, _| {}).during, None);
        let operations = whole.operations();
        println!("seed {seed}: {operations} places to cut");
        for cut in 0..operations {
            let disk = MemDisk::new(seed ^ cut << 8);
            disk.cut_after(cut);
            let result = scenario.run(&disk, &mut |_, _| {});
            assert!(disk.is_cut(), "cut {cut}");
            let disk = scenario.recover(&disk, &result);
            continue_after_recovery(&scenario, &disk, cut);
        }
    }
    events.require(&[
        "creation",
        "a commit",
        "a slice of shrinking",
        "interrupted commit lost",
        "interrupted commit kept",
    ]);
}

/// The recovered database accepts commits and can be shrunk.
fn continue_after_recovery(scenario: &Scenario, disk: &MemDisk, seed: u64) {
    let db = open(disk, &scenario.options).unwrap();
    let mut model = content(&db.read()).unwrap();
    let mut rng = Rng(seed);
    let mut tx = db.write().unwrap();
    random_changes(&mut rng, &mut tx, &mut model, 1024, 300);
    tx.commit().unwrap();
    db.shrink(20).unwrap();
    assert_sound(&db, "a survivor that goes on");
    assert_eq!(content(&db.read()).unwrap(), model);
}

/// The process can crash at any time, or because of a failed sync. The next process treats everything it reads as
/// durable and reuses other pages.
#[test]
fn an_opened_database_is_durable() {
    let events = Events::count();
    for seed in 0..seeds(3) {
        let scenario = Scenario::new(seed, 24);
        let whole = MemDisk::new(seed);
        scenario.run(&whole, &mut |_, _| {});
        for end in 0..whole.operations() {
            let disk = MemDisk::new(seed);
            disk.cut_after(end);
            scenario.run(&disk, &mut |_, _| {});
            continue_and_lose_power(&scenario, &disk.kill(), end);
        }
        for failing in 0..whole.counters().syncs {
            let disk = MemDisk::new(seed);
            let error = std::io::ErrorKind::Other;
            disk.inject(Fault { operation: Operation::Sync, after: failing, times: 1, error });
            scenario.run(&disk, &mut |_, _| {});
            let disk = disk.kill();
            if failing.is_multiple_of(2) {
                disk.evict();
            }
            continue_and_lose_power(&scenario, &disk, failing);
        }
    }
    events.require(&["interrupted commit lost", "interrupted commit kept"]);
}

fn continue_and_lose_power(scenario: &Scenario, disk: &MemDisk, seed: u64) {
    for cut in [0, 3, 6].map(|cut| (cut + seed) % 9) {
        let disk = disk.fork(seed << 8 | cut).kill();
        let db = open(&disk, &scenario.options).unwrap();
        let committed = content(&db.read()).unwrap();
        disk.evict();
        let mut rng = Rng(seed << 8 | cut);
        disk.cut_after(cut);
        let mut in_flight = committed.clone();
        let mut tx = db.write().unwrap();
        random_changes(&mut rng, &mut tx, &mut in_flight, 1024, 300);
        let outcome = tx.commit();
        let committed = if outcome.is_ok() { in_flight.clone() } else { committed };
        drop(db);
        let result = common::scenario::RunResult { committed, in_flight, during: Some("a commit of the next process") };
        scenario.recover(&disk, &result);
    }
}

/// Between two commits, the previous state is also complete, so losing one meta page loses only one commit.
#[test]
fn each_meta_page_describes_a_complete_state() {
    let events = Events::count();
    for seed in 0..seeds(6) {
        let scenario = Scenario::new(seed, 40);
        let disk = MemDisk::new(seed);
        scenario.run(&disk, &mut |what, db| {
            let (txid, page_size) = (db.stats().txid, db.stats().page_size);
            let fork = disk.fork(seed).kill();
            fork.corrupt(Path::new(PATH), txid % 2 * page_size + 64, 1).unwrap();
            let before = open(&fork, &scenario.options).unwrap();
            assert_eq!(before.stats().txid, txid - 1);
            happened(what);
            assert_sound(&before, &format!("seed {seed}, after {what}, without its meta page"));
        });
    }
    events.require(&["a commit", "a slice of shrinking"]);
}

/// A second power failure while the recovered database is in use.
#[test]
fn repeated_power_losses() {
    let events = Events::count();
    for seed in 0..seeds(40) {
        let mut rng = Rng(seed);
        let scenario = Scenario::new(seed, 16);
        let mut disk = MemDisk::new(seed);
        disk.cut_after(rng.below(60));
        let result = scenario.run(&disk, &mut |_, _| {});
        disk = scenario.recover(&disk, &result);
        for _ in 0..6 {
            let db = open(&disk, &scenario.options).unwrap();
            let committed = content(&db.read()).unwrap();
            let mut in_flight = committed.clone();
            disk.cut_after(rng.below(9));
            let mut tx = db.write().unwrap();
            random_changes(&mut rng, &mut tx, &mut in_flight, 1024, 300);
            let outcome = tx.commit().and_then(|_| db.shrink(1 + rng.below(20)));
            let committed = if outcome.is_ok() { in_flight.clone() } else { committed };
            drop(db);
            let result = common::scenario::RunResult { committed, in_flight, during: Some("a later commit") };
            disk = scenario.recover(&disk, &result);
        }
    }
    events.require(&["interrupted commit lost", "interrupted commit kept"]);
}
