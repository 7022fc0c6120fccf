//! Decides which members' snapshots may replace a verified database. Raft lets any leader send a snapshot, but the
//! leader may not know yet that its data is wrong. A leader that runs etcd never learns that.

use std::time::Duration;

use proto::quoratepb::IntegrityFacts;

use crate::repair::Situation;
use crate::{Judge, is_fit, is_outvoted, may_differ};

/// The other members, by how far their snapshots are trusted. `distrusted` and `uncompared` are empty if this member
/// has no verified database to lose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Senders {
    /// Members that differ from a verified member. Seeing the difference once is enough, because raft resends a refused
    /// snapshot.
    pub distrusted: Vec<u64>,
    /// Unverified members that have not been compared yet with a verified member that answers.
    pub uncompared: Vec<u64>,
    /// Members that are verified, or were just found equal to a verified member.
    pub confirmed: Vec<u64>,
}

/// What becomes of the member's database when a snapshot arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// The snapshot is refused.
    Refuse,
    /// It is kept until an operator deletes it.
    KeepAsDifferent,
    KeepAsPrecaution,
    Replace,
}

impl Senders {
    pub fn admit(&self, sender: u64, own: &IntegrityFacts) -> Admission {
        if self.distrusted.contains(&sender) {
            Admission::Refuse
        } else if may_differ(own) {
            Admission::KeepAsDifferent
        } else if own.verified && !self.confirmed.contains(&sender) {
            Admission::KeepAsPrecaution
        } else {
            Admission::Replace
        }
    }

    /// `now` is the time of the judge's last update.
    pub fn of(situation: &Situation<'_>, judge: &Judge, now: Duration) -> Senders {
        // The member's own verdict is newer than what others think of it.
        let is_blamed =
            |id: u64| if id == situation.own.id { is_outvoted(situation.own) } else { situation.is_blamed(id) };
        let is_witness = |facts: &&IntegrityFacts| facts.verified && !is_blamed(facts.id);
        let witnesses: Vec<&IntegrityFacts> = situation.all().filter(is_witness).collect();
        let has_other_witness = witnesses.iter().any(|witness| witness.id != situation.own.id);
        let is_guarded = situation.own.verified && is_fit(situation.own);
        let mut senders = Senders::default();
        for id in situation.members.iter().map(|member| member.id) {
            let opposes =
                |witness: &&IntegrityFacts| witness.differing_ids.contains(&id) || judge.suspects(witness.id, id);
            let has_digests = situation.others.iter().any(|other| other.id == id);
            if witnesses.iter().any(|witness| witness.id == id) {
                senders.confirmed.push(id);
            } else if witnesses.iter().any(opposes) {
                senders.distrusted.extend(is_guarded.then_some(id));
            } else if witnesses.iter().any(|witness| judge.were_equal(witness.id, id, now)) {
                senders.confirmed.push(id);
            } else if is_guarded && has_digests && has_other_witness {
                senders.uncompared.push(id);
            }
        }
        senders
    }
}
