//! Decides which member's data is wrong, and which member repairs itself from which. These are pure functions of what
//! the members report about themselves. The README of this crate has the reasoning.

mod compare;
mod judge;
pub mod repair;
mod requests;
mod senders;
#[cfg(test)]
mod tests;

use proto::quoratepb::IntegrityFacts;

pub use compare::is_hash_equal;
pub use judge::{Judge, Verdict};
pub use requests::{RequestKind, check_request};
pub use senders::{Admission, Senders};

/// Whether the member knows of no fault in its database.
pub fn is_undamaged(facts: &IntegrityFacts) -> bool {
    facts.damage.is_empty() && facts.lost_directory.is_empty()
}

/// Whether the member has found that a majority has other data.
pub fn is_outvoted(facts: &IntegrityFacts) -> bool {
    facts.outvoted_ids.contains(&facts.id)
}

/// Whether the member's data must not replace that of others, because theirs may be the only right copy.
pub fn is_refuted(facts: &IntegrityFacts) -> bool {
    is_outvoted(facts) || (facts.disputed && !facts.verified)
}

/// Whether the member's database must be kept when it is replaced, because it may be the only right copy.
pub fn may_differ(facts: &IntegrityFacts) -> bool {
    is_outvoted(facts) || facts.disputed || facts.verdict_lost
}

/// The facts that a member must remember across a restart. After the restart, it may be unable to reach the members
/// that it differs from. Without these facts, the side with the wrong data could overwrite the other side through
/// raft's snapshots.
pub fn lasting_facts(facts: &IntegrityFacts) -> Option<IntegrityFacts> {
    (is_outvoted(facts) || facts.disputed).then(|| IntegrityFacts {
        id: facts.id,
        differing_ids: facts.differing_ids.clone(),
        difference: facts.difference.clone(),
        outvoted_ids: is_outvoted(facts).then_some(facts.id).into_iter().collect(),
        disputed: facts.disputed,
        overruled: facts.overruled,
        ..IntegrityFacts::default()
    })
}

/// Whether the member may lead. A leader passes its database on to others.
pub fn is_fit(facts: &IntegrityFacts) -> bool {
    is_undamaged(facts) && !is_refuted(facts)
}

/// Placeholder facts for a member that can't answer because it can't open its database.
pub fn facts_of_unopened(id: u64) -> IntegrityFacts {
    IntegrityFacts { id, damage: "the database can't be opened".to_owned(), ..IntegrityFacts::default() }
}

/// 0 while the member replays its log.
pub fn applied_index(facts: &IntegrityFacts) -> u64 {
    facts.digests.first().map_or(0, |digest| digest.index)
}
