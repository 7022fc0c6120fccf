//! Decides which source has the most data, and which members' writes may be missing from it. Does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use super::losses::Losses;

/// What one source contains.
#[derive(Clone, Debug)]
pub struct Summary {
    /// The path, endpoint or URL.
    pub name: String,
    pub kind: Kind,
    pub cluster_id: u64,
    /// The names of the voting members by id, or none if the source does not know them.
    pub voters: BTreeMap<u64, String>,
    /// The last entry that the source contains and knows to be committed.
    pub commit_index: u64,
    /// The term of that entry. A running member only tells its current term, which may be higher.
    pub commit_term: u64,
    pub commit_revision: i64,
    /// The terms of the log's entries after `commit_index`. A majority may have had them.
    pub tail_terms: Vec<u64>,
    /// The revision with those entries.
    pub revision: i64,
    /// Whether checksums show that its own database is right.
    pub is_verified: bool,
    /// A hash of the keys, values, leases, users and roles after the last entry. Only an unverified database that was read here has one.
    pub content_hash: Option<[u8; 32]>,
    /// Empty unless it was salvaged.
    pub losses: Losses,
    /// What the operator should know of it, as clauses that follow its name.
    pub warnings: Vec<String>,
}

/// In the order of preference among sources with the same content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Archive {
        time: String,
    },
    Member {
        id: u64,
        has_leader: bool,
    },
    /// A data directory without its log, which is damaged.
    Database {
        id: u64,
    },
    Directory {
        id: u64,
    },
}

impl Summary {
    pub fn last_index(&self) -> u64 {
        self.commit_index + self.tail_terms.len() as u64
    }

    /// Whether this source certainly has all committed entries of the other one.
    fn contains(&self, other: &Summary) -> bool {
        let Some(position) = other.commit_index.checked_sub(self.commit_index + 1) else { return true };
        let Some(term) = self.tail_terms.get(position as usize) else { return false };
        match other.kind {
            // A log that ends in this term or a later one comes from a leader, which had all that was committed.
            Kind::Member { .. } => self.tail_terms.last() >= Some(&other.commit_term),
            Kind::Archive { .. } | Kind::Database { .. } | Kind::Directory { .. } => *term == other.commit_term,
        }
    }

    fn rank(&self) -> impl Ord {
        // The term of a running member says nothing about its entries.
        let known_term = if matches!(self.kind, Kind::Member { .. }) { 0 } else { self.commit_term };
        let last_term = self.tail_terms.last().copied().unwrap_or(known_term);
        (last_term, self.last_index(), self.is_verified, self.commit_index, &self.kind)
    }

    pub fn has_leader(&self) -> bool {
        matches!(self.kind, Kind::Member { has_leader: true, .. })
    }
}

/// Returns the position of the source with the most data: among those with every committed entry, the one that raft
/// would elect. Among equal logs, a verified database wins, and then the higher commit index. `differing` names the
/// sources that are known to have different data, so that their revisions say nothing about their history.
pub fn choose(sources: &[Summary], differing: &BTreeSet<String>) -> Result<usize, String> {
    for (a, b) in sources.iter().flat_map(|a| sources.iter().map(move |b| (a, b))) {
        if a.cluster_id != b.cluster_id {
            let (a, b) = (format!("{} ({:x})", a.name, a.cluster_id), format!("{} ({:x})", b.name, b.cluster_id));
            return Err(format!("{a} and {b} belong to different clusters; leave one of them out"));
        }
        // A member with a leader may apply entries while it reports its index and its revision.
        let is_settled = !a.has_leader() && !b.has_leader();
        let lag = if matches!(a.kind, Kind::Archive { .. }) { archive::REVISION_LAG_MAX } else { 0 };
        let is_comparable = is_settled && !differing.contains(&a.name) && !differing.contains(&b.name);
        let has_lower_revision = is_comparable && a.commit_revision.saturating_add(lag) < b.commit_revision;
        // A running member tells its current term, and a database of etcd 3.4 none.
        let has_lower_term = !matches!(b.kind, Kind::Member { .. }) && (1..b.commit_term).contains(&a.commit_term);
        if a.commit_index >= b.commit_index && (has_lower_revision || has_lower_term) {
            return Err(different_histories(&a.name, &b.name));
        }
    }
    let complete = sources.iter().enumerate().filter(|(_, source)| sources.iter().all(|other| source.contains(other)));
    let best = complete.rev().max_by_key(|(_, source)| source.rank());
    best.map(|(position, _)| position).ok_or_else(|| "no source can be read".to_owned())
}

pub fn different_histories(one: &str, other: &str) -> String {
    format!(
        "{one} and {other} have the same cluster id but different histories, as after a restore or --force-new-cluster; \
         leave one of them out"
    )
}

/// The names of the databases that lead to the same data as an unverified source, and of those that don't. The database
/// that the source was made from counts as agreeing.
#[derive(Default)]
pub struct Witnesses {
    pub agreeing: Vec<String>,
    pub differing: Vec<String>,
}

impl Witnesses {
    /// Whether the witnesses leave no reason, other than a guess, to prefer the source's data.
    pub fn refute(&self) -> bool {
        !self.differing.is_empty() && self.differing.len() >= self.agreeing.len()
    }

    /// A clause that follows the source's name.
    pub fn warning(&self) -> Option<String> {
        if !self.differing.is_empty() {
            let [agreeing, differing] = [&self.agreeing, &self.differing].map(|names| names.join(" and "));
            return Some(format!("has the data of {agreeing}, which differs from {differing}"));
        }
        (self.agreeing.len() < 2).then(|| "has data that neither checksums nor another source confirm".to_owned())
    }
}

/// What the chosen source may lack.
#[derive(Debug, PartialEq, Eq)]
pub enum Risk {
    /// Every majority includes a member whose log was read.
    None { logs: usize, voters: usize },
    /// These members, whose logs were not read, can have acknowledged writes on their own. Empty if they are unknown.
    UnreadLogs(Vec<String>),
}

pub fn risk(sources: &[Summary], chosen: &Summary) -> Risk {
    let log_of = |id: u64| sources.iter().find(|source| source.kind == Kind::Directory { id });
    let mut unread: Vec<String> =
        chosen.voters.iter().filter(|(id, _)| log_of(**id).is_none()).map(|(_, name)| name.clone()).collect();
    unread.sort();
    let voters = chosen.voters.len();
    // A source that is ahead of every log shows that the directories are older copies.
    if matches!(chosen.kind, Kind::Directory { .. }) && voters > 0 && unread.len() <= voters / 2 {
        return Risk::None { logs: voters - unread.len(), voters };
    }
    Risk::UnreadLogs(unread)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(id: u64, (commit_term, commit_index): (u64, u64), tail_terms: &[u64]) -> Summary {
        Summary {
            name: format!("d{id}"),
            kind: Kind::Directory { id },
            cluster_id: 7,
            voters: (1..=3).map(|id| (id, format!("m{id}"))).collect(),
            commit_index,
            commit_term,
            commit_revision: commit_index as i64,
            tail_terms: tail_terms.to_vec(),
            revision: commit_index as i64 + tail_terms.len() as i64,
            is_verified: false,
            content_hash: None,
            losses: Losses::default(),
            warnings: Vec::new(),
        }
    }

    fn member(term: u64, applied: u64) -> Summary {
        Summary { kind: Kind::Member { id: 3, has_leader: false }, ..directory(3, (term, applied), &[]) }
    }

    fn archive(term: u64, index: u64) -> Summary {
        Summary { kind: Kind::Archive { time: String::new() }, ..directory(0, (term, index), &[]) }
    }

    #[test]
    fn the_source_with_the_most_is_chosen() {
        for (why, better, worse) in [
            ("a longer log", directory(1, (2, 9), &[2, 2]), directory(2, (2, 10), &[])),
            ("a later term", directory(1, (2, 10), &[3]), directory(2, (2, 10), &[2, 2, 2])),
            ("committed entries replaced the tail", archive(3, 11), directory(2, (2, 10), &[2, 2, 2])),
            ("also a tail of a later term", archive(2, 11), directory(2, (1, 10), &[3, 3])),
            ("the tail goes on after the archive", directory(1, (2, 10), &[2, 2]), archive(2, 11)),
            ("the tail goes on after the member", directory(1, (2, 10), &[2, 2]), member(2, 11)),
            ("the member may have other entries", member(3, 11), directory(1, (2, 10), &[2, 2])),
            ("elections add nothing", directory(1, (2, 10), &[2]), member(9, 10)),
            ("a higher commit index", directory(1, (2, 11), &[]), directory(2, (2, 10), &[2])),
            ("soundness", Summary { is_verified: true, ..directory(1, (2, 10), &[2]) }, directory(2, (2, 11), &[])),
            (
                "the log before soundness",
                directory(1, (2, 10), &[2]),
                Summary { is_verified: true, ..directory(2, (2, 10), &[]) },
            ),
            ("the same is read locally", directory(1, (2, 10), &[]), archive(2, 10)),
        ] {
            assert_eq!(choose(&[better.clone(), worse.clone()], &BTreeSet::new()), Ok(0), "{why}");
            assert_eq!(choose(&[worse, better], &BTreeSet::new()), Ok(1), "{why}");
        }
    }

    #[test]
    fn another_history_is_refused() {
        let restored = Summary { commit_revision: 1_000_000_010, ..directory(2, (2, 5), &[]) };
        let sources = [directory(1, (2, 10), &[]), restored];
        assert!(choose(&sources, &BTreeSet::new()).unwrap_err().contains("different histories"));
        assert_eq!(choose(&sources, &BTreeSet::from(["d2".to_owned()])), Ok(0));
        let forced = [directory(1, (2, 10), &[]), directory(2, (3, 5), &[])];
        assert!(choose(&forced, &BTreeSet::new()).unwrap_err().contains("different histories"));
    }

    #[test]
    fn nothing_is_at_risk_only_if_every_majority_was_read() {
        let (one, two) = (directory(1, (2, 10), &[]), directory(2, (2, 10), &[]));
        let unread = Risk::UnreadLogs(vec!["m2".into(), "m3".into()]);
        assert_eq!(risk(&[one.clone(), one.clone(), member(2, 10)], &one), unread);
        assert_eq!(risk(&[one.clone(), two.clone()], &one), Risk::None { logs: 2, voters: 3 });
        assert_eq!(risk(&[one, two, member(2, 11)], &member(2, 11)), Risk::UnreadLogs(vec!["m3".into()]));
    }
}
