//! Decides what to do if members have different member lists at the same log index.
//!
//! That must never happen, but members that run etcd cause it if their `--max-learners` differ. Two
//! lists can have two different majorities, and during a partition both would accept writes.

use std::collections::BTreeMap;

use proto::etcdserverpb::Member;

use crate::{majority, name_of};

/// What a comparison with another member has shown.
#[derive(Clone, Debug)]
pub enum Compared {
    Equal,
    /// The other member's list, at an index where this member had a different one.
    Differs(Vec<Member>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// No member is known to differ, or a majority has this member's list.
    #[default]
    Trusted,
    /// Lists differ, and none has a majority. No change of members is proposed.
    Disputed,
    /// A majority has another list. This member must not lead.
    Outvoted,
}

/// The last result for each member. It is kept while the member is unreachable, because it matters most during a
/// partition.
#[derive(Debug, Default)]
pub struct Comparison {
    results: BTreeMap<u64, Compared>,
    standing: Standing,
}

/// The members with their roles, which is all that majorities depend on.
pub fn roles(members: &[Member]) -> BTreeMap<u64, bool> {
    members.iter().map(|member| (member.id, member.is_learner)).collect()
}

/// Members with the same hash need not fetch each other's lists. It is part of the peer protocol, and never 0.
pub fn roles_hash(cluster_id: u64, roles: &BTreeMap<u64, bool>) -> u64 {
    let numbers = roles.iter().flat_map(|(id, is_learner)| [*id, u64::from(*is_learner)]);
    let mix = |hash: u64, number: u64| (hash ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    [cluster_id].into_iter().chain(numbers).fold(1, mix).max(1)
}

impl Comparison {
    pub fn update(
        &mut self,
        own_id: u64,
        own: &[Member],
        results: impl IntoIterator<Item = (u64, Compared)>,
    ) -> Standing {
        self.results.extend(results);
        self.results.retain(|id, _| own.iter().any(|member| member.id == *id));
        let shares_own = |id: u64| id == own_id || matches!(self.results.get(&id), Some(Compared::Equal));
        let is_outvoted = self.differing().any(|(_, list)| {
            let holders = || self.differing().filter(|(_, held)| roles(held) == roles(list)).map(|(holder, _)| holder);
            // After `--force-new-cluster`, a single member is a majority of its own list. It must not be able to stop
            // the others.
            holders().count() > 1 && has_majority(list, |id| holders().any(|holder| holder == id))
        });
        self.standing = if is_outvoted {
            Standing::Outvoted
        } else if self.differing().next().is_none() || has_majority(own, shares_own) {
            Standing::Trusted
        } else if self.standing == Standing::Outvoted {
            // While the majority changes its members, some results are older than others.
            Standing::Outvoted
        } else {
            Standing::Disputed
        };
        self.standing
    }

    /// How the lists differ; `None` if none does.
    pub fn describe(&self, own: &[Member]) -> Option<String> {
        let name = |id: u64| own.iter().find(|member| member.id == id).map_or_else(|| format!("{id:x}"), name_of);
        let others: Vec<String> =
            self.differing().map(|(id, list)| format!("{} has {}", name(id), text(list))).collect();
        (!others.is_empty())
            .then(|| format!("this member has the members {}, but {}", text(own), others.join(", and ")))
    }

    fn differing(&self) -> impl Iterator<Item = (u64, &[Member])> {
        self.results.iter().filter_map(|(id, result)| match result {
            Compared::Equal => None,
            Compared::Differs(list) => Some((*id, &list[..])),
        })
    }
}

/// Whether a majority of the voters in `list` have this same list.
fn has_majority(list: &[Member], has_it: impl Fn(u64) -> bool) -> bool {
    let voters = || list.iter().filter(|member| !member.is_learner);
    voters().filter(|voter| has_it(voter.id)).count() >= majority(voters().count())
}

fn text(list: &[Member]) -> String {
    let with_role = |member: &Member| name_of(member) + if member.is_learner { " (learner)" } else { "" };
    let mut names: Vec<String> = list.iter().map(with_role).collect();
    names.sort();
    format!("[{}]", names.join(", "))
}
