//! Remembers the comparisons of all pairs of members, and decides which members have wrong data.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::quoratepb::IntegrityFacts;

use crate::compare::{Outcome, by_digests, by_hashes};

/// How long the result "equal" stays valid. A difference stays valid until the members are found equal.
const EQUAL_FOR: Duration = Duration::from_mins(1);

#[derive(Default)]
pub struct Judge {
    /// By the lower and the higher ID.
    pairs: BTreeMap<(u64, u64), Compared>,
    /// The members that the last verdict outvoted. The verdict stands if members of either side fall silent.
    outvoted_ids: Vec<u64>,
    is_overruled: bool,
}

struct Compared {
    outcome: Outcome,
    at: Duration,
    /// A difference is confirmed when it is seen for the second time. The first time, a member may have been joining or
    /// replacing its data.
    is_confirmed: bool,
    /// Such a result holds only while a member has the hashes. A snapshot removes them with the data that they describe.
    is_by_hashes: bool,
}

/// The conclusions of one member. `IntegrityFacts` describes most of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub equal_ids: Vec<u64>,
    pub equal_keys_ids: Vec<u64>,
    pub differing_ids: Vec<u64>,
    pub difference: String,
    pub outvoted_ids: Vec<u64>,
    pub is_disputed: bool,
    pub is_overruled: bool,
    /// Whether the member's data is now known to be right.
    pub verifies: bool,
    /// Whether a difference awaits its confirmation.
    pub has_suspicion: bool,
}

impl Verdict {
    /// Stores the verdict in the member's own facts.
    pub fn store_in(self, own: &mut IntegrityFacts) {
        own.verdict_lost &= self.equal_ids.is_empty() && self.differing_ids.is_empty();
        own.equal_ids = self.equal_ids;
        own.equal_keys_ids = self.equal_keys_ids;
        own.differing_ids = self.differing_ids;
        own.difference = self.difference;
        own.outvoted_ids = self.outvoted_ids;
        own.disputed = self.is_disputed;
        own.overruled = self.is_overruled;
    }
}

impl Judge {
    /// Continues from the [`crate::lasting_facts`] that an earlier process saved.
    pub fn resume(own: &IntegrityFacts) -> Judge {
        let differing = |other: &u64| {
            let outcome = Outcome::Differs(own.difference.clone());
            (pair(own.id, *other), Compared { outcome, at: Duration::ZERO, is_confirmed: true, is_by_hashes: false })
        };
        Judge {
            pairs: own.differing_ids.iter().map(differing).collect(),
            outvoted_ids: own.outvoted_ids.clone(),
            is_overruled: own.overruled,
        }
    }

    /// The data of this member has been replaced.
    pub fn forget(&mut self, own: &mut IntegrityFacts) {
        let id = own.id;
        Verdict::default().store_in(own);
        own.verdict_lost = false;
        self.is_overruled = false;
        self.pairs.retain(|(low, high), _| *low != id && *high != id);
        self.outvoted_ids.retain(|outvoted| *outvoted != id);
    }

    /// `facts` are those of all members that have just answered, including `own_id`. The members of `ids_without_facts` have
    /// answered without facts.
    pub fn update(
        &mut self,
        own_id: u64,
        members: &[Member],
        facts: &[IntegrityFacts],
        ids_without_facts: &[u64],
        now: Duration,
    ) -> Verdict {
        let opponents: Vec<&IntegrityFacts> = facts.iter().filter(|other| self.differ(own_id, other.id)).collect();
        self.compare_all(members, facts, now);
        // This member now has the data of a verified member that it differed from, so its differences from silent
        // members are obsolete.
        if opponents.iter().any(|other| other.verified && self.outcome(own_id, other.id) == Some(&Outcome::Equal)) {
            self.pairs.retain(|(low, high), pair| pair.at == now || ![*low, *high].contains(&own_id));
        }
        let verdict = self.decide(own_id, members, facts, ids_without_facts, now);
        self.outvoted_ids.clone_from(&verdict.outvoted_ids);
        self.is_overruled = verdict.is_overruled;
        verdict
    }

    fn decide(
        &self,
        own_id: u64,
        members: &[Member],
        facts: &[IntegrityFacts],
        ids_without_facts: &[u64],
        now: Duration,
    ) -> Verdict {
        let round = Round { judge: self, members, facts, ids_without_facts };
        let with_own = |wanted: fn(&Outcome) -> bool| -> Vec<u64> {
            round.ids().filter(|id| self.outcome(own_id, *id).is_some_and(wanted)).collect()
        };
        let differing_ids = with_own(|outcome| matches!(outcome, Outcome::Differs(_)));
        let stays_outvoted =
            self.outvoted_ids.contains(&own_id) && !differing_ids.is_empty() && !round.agrees_with_majority(own_id);
        let is_outvoted = |id: &u64| round.is_outvoted(*id) || (*id == own_id && stays_outvoted);
        let outvoted_ids: Vec<u64> = round.ids().filter(is_outvoted).collect();
        let yields_to = |id: u64, other: u64| {
            outvoted_ids.contains(&id) || (round.is_damaged(id) && (round.is_verified(other) || !round.is_verified(id)))
        };
        let is_wrong = outvoted_ids.contains(&own_id) || round.is_damaged(own_id);
        let has_suspicion = self.pairs.values().any(|pair| !pair.is_confirmed);
        let is_disputed = differing_ids.iter().any(|id| !yields_to(own_id, *id) && !yields_to(*id, own_id));
        let is_contradicted = differing_ids.iter().any(|id| round.is_verified(*id));
        let is_doubted = is_wrong || is_disputed || is_contradicted || has_suspicion;
        let difference = match differing_ids.first().and_then(|id| self.outcome(own_id, *id)) {
            Some(Outcome::Differs(difference)) => difference.clone(),
            _ => String::new(),
        };
        let is_verified_majority = |id: &u64| round.is_verified(*id) && round.agrees_with_majority(*id);
        let is_overruled =
            outvoted_ids.contains(&own_id) && (self.is_overruled || differing_ids.iter().any(is_verified_majority));
        Verdict {
            is_overruled,
            equal_ids: with_own(|outcome| *outcome == Outcome::Equal),
            equal_keys_ids: with_own(|outcome| *outcome == Outcome::EqualKeys),
            verifies: !is_doubted && round.has_witnesses(own_id, now),
            differing_ids,
            difference,
            outvoted_ids,
            is_disputed,
            has_suspicion,
        }
    }

    fn compare_all(&mut self, members: &[Member], facts: &[IntegrityFacts], now: Duration) {
        let is_member = |id: &u64| members.iter().any(|member| member.id == *id);
        self.pairs.retain(|(low, high), pair| {
            let lasts = pair.is_confirmed && matches!(pair.outcome, Outcome::Differs(_));
            is_member(low) && is_member(high) && (lasts || now.saturating_sub(pair.at) <= EQUAL_FOR)
        });
        let hashes: Vec<_> = facts.iter().flat_map(|facts| facts.compaction_hashes.iter().copied()).collect();
        let facts_of = |id: u64| facts.iter().find(|facts| facts.id == id);
        let all_pairs = members.iter().flat_map(|low| members.iter().map(|high| (low.id, high.id)));
        for (low, high) in all_pairs.filter(|(low, high)| low < high) {
            let both = facts_of(low).zip(facts_of(high));
            let outcome = both.map_or_else(|| by_hashes(&hashes, low, high), |(one, other)| by_digests(one, other));
            let Some(outcome) = outcome else {
                self.pairs.retain(|ids, pair| *ids != (low, high) || !pair.is_by_hashes);
                continue;
            };
            let differs = |outcome: &Outcome| matches!(outcome, Outcome::Differs(_));
            let has_differed = self.pairs.get(&(low, high)).is_some_and(|pair| differs(&pair.outcome));
            let is_confirmed = has_differed || !differs(&outcome);
            self.pairs.insert((low, high), Compared { outcome, at: now, is_confirmed, is_by_hashes: both.is_none() });
        }
    }

    fn compared(&self, one: u64, other: u64) -> Option<&Compared> {
        self.pairs.get(&pair(one, other)).filter(|pair| pair.is_confirmed)
    }

    /// Like `differ`, but also true for a difference that was seen only once.
    pub(crate) fn suspects(&self, one: u64, other: u64) -> bool {
        self.pairs.get(&pair(one, other)).is_some_and(|pair| matches!(pair.outcome, Outcome::Differs(_)))
    }

    /// Whether the round at this time has found the same digests.
    pub(crate) fn were_equal(&self, one: u64, other: u64, at: Duration) -> bool {
        self.compared(one, other).is_some_and(|pair| pair.outcome == Outcome::Equal && pair.at == at)
    }

    fn differ(&self, one: u64, other: u64) -> bool {
        matches!(self.outcome(one, other), Some(Outcome::Differs(_)))
    }

    fn outcome(&self, one: u64, other: u64) -> Option<&Outcome> {
        self.compared(one, other).map(|pair| &pair.outcome)
    }
}

fn pair(one: u64, other: u64) -> (u64, u64) {
    (one.min(other), one.max(other))
}

/// The comparisons so far, with what the members have just said.
struct Round<'a> {
    judge: &'a Judge,
    members: &'a [Member],
    facts: &'a [IntegrityFacts],
    ids_without_facts: &'a [u64],
}

impl Round<'_> {
    fn ids(&self) -> impl Iterator<Item = u64> {
        self.members.iter().map(|member| member.id)
    }

    fn is_damaged(&self, id: u64) -> bool {
        self.facts.iter().any(|facts| facts.id == id && !facts.damage.is_empty())
    }

    /// Damage does not change a digest, which is computed when the data is written.
    fn is_verified(&self, id: u64) -> bool {
        self.facts.iter().any(|facts| facts.id == id && facts.verified)
    }

    fn has_facts(&self, id: u64) -> bool {
        self.facts.iter().any(|facts| facts.id == id)
    }

    /// Damaged members have no say.
    fn is_majority(&self, includes: impl Fn(u64) -> bool) -> bool {
        let voters = || self.members.iter().filter(|member| !member.is_learner);
        voters().filter(|voter| includes(voter.id) && !self.is_damaged(voter.id)).count() > voters().count() / 2
    }

    fn agree(&self, one: u64, other: u64) -> bool {
        one == other || matches!(self.judge.outcome(one, other), Some(Outcome::Equal | Outcome::EqualKeys))
    }

    fn agrees_with_majority(&self, id: u64) -> bool {
        self.is_majority(|other| self.agree(id, other))
    }

    /// Whether the other members outvote this one.
    ///
    /// Unverified Quorate members don't count against a verified one, because they may all be copies of one damaged
    /// database, possibly that of an etcd member. A single unverified voter doesn't outvote a learner either. A silent
    /// member may be verified, so a majority counts against it only if it already did while the member answered.
    fn is_outvoted(&self, id: u64) -> bool {
        let has_several_voters = self.members.iter().filter(|member| !member.is_learner).count() > 1;
        let has_answered = self.has_facts(id) || self.ids_without_facts.contains(&id);
        let is_unverified = if has_answered { !self.is_verified(id) } else { self.judge.outvoted_ids.contains(&id) };
        let counts_numbers = has_several_voters && is_unverified;
        let wins = |opponent: u64| {
            let has_weight = counts_numbers || self.is_verified(opponent);
            self.is_majority(|other| {
                self.agree(opponent, other) && (has_weight || self.ids_without_facts.contains(&other))
            })
        };
        !self.agrees_with_majority(id) && self.ids().any(|other| self.judge.differ(id, other) && wins(other))
    }

    /// Whether a verified member or a majority has the same digest. Only this round counts, since a snapshot from the
    /// leader may have replaced the data after an earlier one. A majority counts only if no voter is silent, because that
    /// one may be verified and differ.
    fn has_witnesses(&self, id: u64, now: Duration) -> bool {
        let is_equal = |other: u64| self.judge.were_equal(id, other, now);
        let is_heard = |member: &Member| {
            let is_compared = self.judge.compared(id, member.id).is_some() || !self.is_verified(member.id);
            member.is_learner
                || self.ids_without_facts.contains(&member.id)
                || (self.has_facts(member.id) && is_compared)
        };
        let all_are_heard = self.members.iter().all(|member| member.id == id || is_heard(member));
        let has_majority = all_are_heard && self.is_majority(|other| other == id || is_equal(other));
        self.ids().any(|other| is_equal(other) && (has_majority || self.is_verified(other)))
    }
}
