//! Raises the revision of a restored database. Clients may have seen later revisions than it has. If all its history
//! counts as compacted, their watches end with an error instead of missing changes.

use mvcc::Store;

/// More revisions than a cluster writes between a backup and its restore.
pub const USUAL_BUMP: i64 = 1_000_000_000;

/// How to raise the revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bump {
    /// Keeps the revision and the history.
    None,
    /// Adds [`USUAL_BUMP`] although nobody has asked for it. The cluster then gets an ID of its own, because other
    /// members may be restored by tools that add nothing.
    Default,
    /// Adds this positive number.
    By(i64),
    /// Goes to this revision, unless the database has reached it.
    To(i64),
}

impl Bump {
    /// The meaning of `--bump-revision`.
    pub fn of_flag(amount: i64) -> Bump {
        if amount > 0 { Bump::By(amount) } else { Bump::None }
    }

    /// What is added to this revision.
    pub fn amount(self, revision: i64) -> i64 {
        match self {
            Bump::None => 0,
            Bump::Default => USUAL_BUMP,
            Bump::By(amount) => amount,
            Bump::To(target) => (target - revision).max(0),
        }
    }

    /// Returns the new revision, if it was raised.
    pub(super) fn apply(self, store: &mut Store) -> mvcc::Result<Option<Bumped>> {
        let from = store.image().revision();
        match self.amount(from) {
            0 => Ok(None),
            amount => Ok(Some(Bumped { from, to: store.offline().bump_revision(amount, true)? })),
        }
    }
}

/// The revisions before and after a raise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bumped {
    pub from: i64,
    pub to: i64,
}

/// What a second restore must add once clients have used a state with this revision. It covers that whole revision,
/// because the second restore may begin with a much older backup.
pub fn next_bump(revision: i64) -> i64 {
    revision.saturating_add(USUAL_BUMP)
}
