//! Decides how far a restore raises the revision. Clients must not see a revision twice, even after a second restore.

use archive::Time;
use cli::exit::Exit;
use cli::{TypedFlag, Values};

pub const BUMP_REVISION: TypedFlag<u64> = TypedFlag::new(
    "bump-revision",
    "1000000000",
    "number to add to the revision, which is then marked as compacted; 0 keeps the revision and the history. Without \
     this flag, a cluster of one member also adds a number that depends on the clock",
);
/// Half of the revisions, which leaves enough for the new cluster.
const BUMP_MAX: u64 = 1 << 61;

#[derive(Clone, Copy)]
pub struct Raise {
    pub by: i64,
    is_by_clock: bool,
}

impl Raise {
    /// Members that are restored by separate commands must get the same revision, so only one that `is_alone` may use
    /// the clock.
    pub fn read(flags: &Values, is_alone: bool) -> Result<Raise, Exit> {
        let by = Some(flags.get(BUMP_REVISION)).filter(|bump| *bump <= BUMP_MAX);
        let by = by.ok_or_else(|| Exit::bad_args("--bump-revision is too large"))? as i64;
        Ok(Raise { by, is_by_clock: is_alone && !flags.is_given(BUMP_REVISION) })
    }

    /// Adds a revision for each microsecond after `origin`, which is faster than any cluster writes.
    pub fn counted_from(self, origin: Time) -> Raise {
        let micros =
            if self.is_by_clock { ctl_common::archive::now().0.saturating_sub(origin.0).min(BUMP_MAX) } else { 0 };
        Raise { by: self.by + micros as i64, ..self }
    }

    /// The amount that a second restore needs after this one has led to `revision`. That restore may be of a kind that
    /// doesn't use the clock.
    pub fn next(self, revision: i64) -> Option<i64> {
        (self.by > 0).then(|| datadir::restore::next_bump(revision))
    }

    pub fn advice(self, revision: i64) -> String {
        let line = |next| format!("If clients use this state and you restore again, add --bump-revision {next}.\n");
        self.next(revision).map(line).unwrap_or_default()
    }
}
