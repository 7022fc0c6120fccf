//! Commits and shrink steps on a disk whose power can fail at any time.

use bolt::{Db, Options};
use disk::MemDisk;

use super::image::read_file;
use super::{Model, PATH, content, open, options, random_changes};
use testkit::Rng;
use testkit::events::{happened, happened_if};

pub struct Scenario {
    pub seed: u64,
    pub options: Options,
    steps: u64,
}

/// The state at the end of a run.
pub struct RunResult {
    /// The content after the last acknowledged commit.
    pub committed: Model,
    /// The content if the interrupted commit counts.
    pub in_flight: Model,
    /// The operation that was interrupted by the power failure, if any.
    pub during: Option<&'static str>,
}

impl Scenario {
    pub fn new(seed: u64, steps: u64) -> Scenario {
        let mut options = options(if seed % 3 == 2 { 4096 } else { 1024 });
        options.freelist_sync = seed % 4 == 1;
        options.grow_bytes = if seed.is_multiple_of(2) { 4096 } else { 64 << 10 };
        Scenario { seed, options, steps }
    }

    /// Runs until the end or until the disk fails. Calls `on_step` after each successful step.
    pub fn run(&self, disk: &MemDisk, on_step: &mut dyn FnMut(&'static str, &Db)) -> RunResult {
        let mut rng = Rng(self.seed);
        let mut result = RunResult { committed: Model::new(), in_flight: Model::new(), during: None };
        let mut db = match open(disk, &self.options) {
            Ok(db) => db,
            Err(error) => {
                assert_injected(disk, &error);
                return RunResult { during: Some("creation"), ..result };
            }
        };
        let mut reader = None;
        for step in 0..self.steps {
            // the first third grows, the rest deletes and shrinks
            let shrink = step > self.steps / 3 && rng.below(2) == 0;
            let what = if shrink { "a slice of shrinking" } else { "a commit" };
            let done = if shrink {
                db.shrink(1 + rng.below(30)).map(|_| ())
            } else {
                commit(&mut rng, &db, &mut result.in_flight, u64::from(self.options.page_size))
            };
            if let Err(error) = done {
                assert_injected(disk, &error);
                return RunResult { during: Some(what), ..result };
            }
            result.committed.clone_from(&result.in_flight);
            on_step(what, &db);
            match rng.below(12) {
                0 => reader = Some(db.read()),
                1 => reader = None,
                2 => {
                    drop((reader.take(), db));
                    db = match open(disk, &self.options) {
                        Ok(db) => db,
                        Err(error) => {
                            assert_injected(disk, &error);
                            return RunResult { during: Some("an opening"), ..result };
                        }
                    };
                }
                _ => {}
            }
        }
        result
    }

    /// Restarts after the power failure. The content must be complete and the database usable.
    pub fn recover(&self, disk: &MemDisk, result: &RunResult) -> MemDisk {
        let disk = disk.power_loss();
        let db = open(&disk, &self.options).expect("the file opens after a power loss");
        super::assert_sound(&db, "after a power loss");
        let found = content(&db.read()).unwrap();
        result.during.into_iter().for_each(happened);
        happened_if(found != result.in_flight, "interrupted commit lost");
        happened_if(found != result.committed, "interrupted commit kept");
        assert!(
            found == result.committed || found == result.in_flight,
            "power went during {:?}: the content is neither the one before nor the one after",
            result.during
        );
        disk
    }
}

/// Fails unless the disk error was injected.
fn assert_injected(disk: &MemDisk, error: &bolt::Error) {
    assert!(disk.is_cut() || format!("{error:?}").contains("injected"), "{error}");
}

fn commit(rng: &mut Rng, db: &Db, model: &mut Model, page_size: u64) -> bolt::Result<()> {
    let mut tx = db.write()?;
    let space = if rng.below(2) == 0 { 2_000 } else { 200 };
    random_changes(rng, &mut tx, model, page_size, space);
    tx.commit().map(|_| ())
}

/// The current bytes of the database file.
pub fn dump(disk: &MemDisk) -> Vec<u8> {
    read_file(disk, PATH)
}
