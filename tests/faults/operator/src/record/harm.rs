//! The actions that are destructive by definition, and the promises that they end. README.md has the same list.
//!
//! The loss of a majority's directories is not among them: it ends only the promise of recovery, and the record can
//! tell it at any time.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    /// A member has got an older copy of its directory, and so has forgotten entries and votes.
    RolledBack,
    /// A directory runs on a second machine, so one member may vote twice.
    Duplicated,
    /// A new cluster was forced while other machines have data of the old one. Both have the same ID.
    Forked,
    /// Keys were copied or deleted while a member ran etcd, which doesn't put the cluster's settings back when it leads.
    SettingsExposed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Promise {
    /// Holds after any action.
    Unconditional,
    /// Each cluster ID has one history: members agree, keep what they acknowledge, and can recover.
    OneHistory,
    /// Only the operator changes size and pause, and removes healthy voters.
    OwnSettings,
}

impl Harm {
    pub fn ends(self, promise: Promise) -> bool {
        match promise {
            Promise::Unconditional => false,
            Promise::OneHistory => self != Harm::SettingsExposed,
            Promise::OwnSettings => true,
        }
    }
}
