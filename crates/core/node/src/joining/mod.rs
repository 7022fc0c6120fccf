//! What a member with `--join` does until it is a voter (docs/autopilot.md). The caller asks the addresses, takes the
//! [`Step`] that follows from their answers, and asks again.
//!
//! A member without a log never takes an ID from the list of members: an earlier disk may have voted with it. It starts
//! only with the ID that its own addition has returned, or that follows from a founding which this disk has agreed to.

mod founding;
#[cfg(test)]
mod tests;

use autopilot::stored::Stored;
use autopilot::{Options, name_of};
use proto::etcdserverpb::Member;
use serde::{Deserialize, Serialize};

pub use self::founding::{Founder, Founding};
use crate::boot::{ExistingCluster, InitialMember};

/// What a member without a log keeps on its disk. It must be gone before the member sends its first message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// A random text that tells this disk from earlier ones of the member.
    pub nonce: String,
    /// The newest last.
    pub agreed: Vec<Founding>,
    /// The folder with the data of this member, which was removed.
    pub set_aside: Option<String>,
}

/// What a member without a log tells the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub founder: Founder,
    pub size: Option<usize>,
    pub token: String,
    pub agreed: Option<Founding>,
    pub was_removed: bool,
}

/// What an address has answered.
#[derive(Clone, Debug)]
pub enum Answer {
    /// With the cause. It may be a member that has data.
    Nothing(String),
    Empty(Offer),
    /// A member has refused the credentials.
    Denied(String),
    /// A member, and the result of linearizable reads through it.
    Member {
        cluster_id: u64,
        read: Result<ClusterView, String>,
    },
}

impl std::fmt::Display for Answer {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Answer::Nothing(why) | Answer::Denied(why) | Answer::Member { read: Err(why), .. } => out.write_str(why),
            Answer::Empty(_) => out.write_str("it waits to join"),
            Answer::Member { cluster_id, .. } => write!(out, "it is a member of the cluster {cluster_id:x}"),
        }
    }
}

#[derive(Clone, Debug)]
pub struct ClusterView {
    pub members: Vec<Member>,
    pub stored: Stored,
    /// Those whom the autopilot would replace. Their places count as free.
    pub dead: Vec<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// By address.
    pub answers: Vec<(String, Answer)>,
    /// The clusters that run at the peer URLs of agreed foundings. A member serves no clients before it has a majority.
    pub founded: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Wait(String),
    /// End the process with this cause.
    Refuse(String),
    /// Add this to the record, durably, before the offer shows it.
    Agree(Founding),
    Found(Founding),
    /// Remove the member that this one was on an earlier disk, unless it still answers.
    Remove(u64),
    AddLearner,
}

/// How a member starts for the first time.
#[derive(Clone, Debug)]
pub struct FirstStart {
    pub members: Vec<InitialMember>,
    pub token: String,
    pub existing: Option<ExistingCluster>,
}

/// The flags of a member with `--join`.
#[derive(Clone, Debug)]
pub struct Joiner {
    pub name: String,
    /// Sorted.
    pub peer_urls: Vec<String>,
    pub size: Option<usize>,
    pub token: String,
    pub cluster_id: Option<u64>,
    pub learners_max: usize,
    pub autopilot: Options,
}

impl Joiner {
    pub fn offer(&self, record: &Record) -> Offer {
        Offer {
            founder: Founder {
                name: self.name.clone(),
                peer_urls: self.peer_urls.clone(),
                nonce: record.nonce.clone(),
            },
            size: self.size,
            token: self.token.clone(),
            agreed: record.agreed.last().cloned(),
            was_removed: record.set_aside.is_some(),
        }
    }

    pub fn decide(&self, record: &Record, survey: &Survey) -> Step {
        let mut members = Vec::new();
        for (address, answer) in &survey.answers {
            match answer {
                Answer::Denied(why) => {
                    return Step::Refuse(format!(
                        "{address} does not take this member for root ({why}); check --root-password-file or --join-cert-file"
                    ));
                }
                Answer::Member { cluster_id, read } => members.push((address, *cluster_id, read)),
                Answer::Nothing(_) | Answer::Empty(_) => {}
            }
        }
        let wanted = self.cluster_id.or(members.first().map(|(_, id, _)| *id));
        if let Some(((address, id, _), wanted)) = members.iter().find(|(_, id, _)| Some(*id) != wanted).zip(wanted) {
            let source = if self.cluster_id.is_some() { "--join-cluster-id names" } else { "another address leads to" };
            return Step::Refuse(format!("{address} leads to the cluster {id:x}, but {source} {wanted:x}"));
        }
        let own = self.offer(record);
        let runs = |id: u64| survey.founded.contains(&id) || members.iter().any(|(_, found, _)| *found == id);
        let is_begun = |founding: &&Founding| founding.0.contains(&own.founder) && runs(founding.cluster_id());
        if let Some(founding) = record.agreed.iter().find(is_begun) {
            return Step::Found(founding.clone());
        }
        match (survey.cluster(), members.first()) {
            (Some((_, cluster)), _) => self.enter(cluster, own.was_removed),
            (None, Some((address, _, Err(why)))) => {
                Step::Wait(format!("no majority of the cluster answers ({address}: {why}); {RECOVER}"))
            }
            (None, _) => founding::decide(&own, &survey.answers),
        }
    }

    fn enter(&self, cluster: &ClusterView, was_removed: bool) -> Step {
        let ClusterView { members, stored, dead } = cluster;
        if let Some(token) = stored.token.as_ref().filter(|token| *token != self.token.trim()) {
            let own = &self.token;
            return Step::Refuse(format!(
                "the cluster has the token {token:?}, but --initial-cluster-token is {own:?}"
            ));
        }
        let shares_url = |member: &Member| member.peer_urls.iter().any(|url| self.peer_urls.contains(url));
        let is_own = |member: &Member| {
            member.peer_urls.len() == self.peer_urls.len()
                && member.peer_urls.iter().all(|url| self.peer_urls.contains(url))
                && (member.name.is_empty() || member.name == self.name)
        };
        if let Some(other) =
            members.iter().find(|other| (other.name == self.name || shares_url(other)) && !is_own(other))
        {
            let (name, urls, id) = (name_of(other), other.peer_urls.join(","), other.id);
            let what = if other.name == self.name { "name" } else { "peer URL" };
            return Step::Refuse(format!(
                "the member {name} at {urls} has the same {what}; choose another one, or if that member is gone for good, \
                 run `etcdctl member remove {id:x}`"
            ));
        }
        if stored.is_paused {
            return Step::Wait("changes of members are paused until `etcdctl autopilot resume`".to_owned());
        }
        if let Some(earlier) = members.iter().find(|member| is_own(member)) {
            return Step::Remove(earlier.id);
        }
        let taken =
            members.iter().filter(|member| !self.autopilot.stays_learner(member) && !dead.contains(&member.id)).count();
        if was_removed && stored.size.or(self.size).is_none_or(|size| taken >= size) {
            let remedy = format!("`etcdctl autopilot set-size {}` makes one", taken + 1);
            return Step::Wait(format!("this member was removed, and no place is free; {remedy}"));
        }
        let learners: Vec<String> = members.iter().filter(|member| member.is_learner).map(name_of).collect();
        if learners.len() >= self.learners_max {
            return Step::Wait(format!("--max-learners allows no learner beside {}", learners.join(", ")));
        }
        Step::AddLearner
    }

    /// After the cluster has added this member with this ID.
    pub fn first_start(&self, id: u64, existing: ExistingCluster) -> FirstStart {
        // Other members may have no names yet, or equal ones.
        let initial = |member: &state::members::Member| InitialMember {
            name: if member.id == id { self.name.clone() } else { format!("{:x}", member.id) },
            peer_urls: member.peer_urls.clone(),
        };
        let members = existing.members.iter().map(initial).collect();
        FirstStart { members, token: self.token.clone(), existing: Some(existing) }
    }

    /// Whether a learner that has caught up asks for a vote. Free places go to the lowest IDs, so that two learners
    /// don't take the same one.
    pub fn wants_vote(&self, id: u64, cluster: &ClusterView) -> bool {
        let ClusterView { members, stored, .. } = cluster;
        let is_spare =
            |member: &Member| member.is_learner && !member.name.is_empty() && !self.autopilot.stays_learner(member);
        let ahead = members.iter().filter(|other| !other.is_learner || (is_spare(other) && other.id < id)).count();
        let has_place = stored.size.or(self.size).is_none_or(|size| ahead < size);
        has_place && !stored.is_paused && members.iter().any(|member| member.id == id && is_spare(member))
    }
}

const RECOVER: &str = "if a cluster has lost its majority for good, use `etcdutl recover`";

impl Survey {
    /// The first answer that a majority has confirmed, with its position.
    pub fn cluster(&self) -> Option<(usize, &ClusterView)> {
        self.answers.iter().enumerate().find_map(|(position, (_, answer))| match answer {
            Answer::Member { read: Ok(cluster), .. } => Some((position, cluster)),
            _ => None,
        })
    }
}
