//! What a member with `--join` does until it is a voter (docs/autopilot.md). [`procedure`] asks the addresses, takes the
//! [`Step`] that follows from their answers, and asks again.
//!
//! A member without a log never takes an ID from the list of members: an earlier disk may have voted with it. It starts
//! only with the ID that its own addition has returned, or that follows from a founding which this disk has agreed to.
//!
//! `addresses` judges, while the member runs, whether the addresses of `--join` lead to another cluster too. `removal`
//! judges whether a member that was told of its removal may give up its data. `strangers` notices members of another
//! cluster that call this one. `unused` judges whether a member with a log may start anew.

pub mod addresses;
mod founding;
pub mod procedure;
pub mod removal;
pub mod strangers;
#[cfg(test)]
mod tests;
pub mod unused;

use std::time::Duration;

use autopilot::stored::Stored;
use autopilot::{Options, name_of};
use proto::etcdserverpb::Member;
use proto::quoratepb::AutopilotStatusResponse;
use serde::{Deserialize, Serialize};

pub use self::founding::{Founder, Founding};
use crate::boot::{ExistingCluster, InitialMember};

/// Members call each peer at least once a second. A call counts for this long, and after listening for this long without
/// one, a member knows that nobody calls.
pub const CALL_WINDOW: Duration = Duration::from_secs(2);
/// A member stops after it has removed this many of its earlier IDs without managing to start.
const REMOVALS_MAX: u32 = 4;
/// A member that was removed this many times within [`REJOIN_WINDOW`] waits before it joins again.
const RECENT_SET_ASIDES_MAX: usize = 3;
const REJOIN_WINDOW: Duration = Duration::from_hours(1);
/// A member stops if it has this many old data directories.
const SET_ASIDES_MAX: usize = wal::aside::KEPT_MAX;

/// What a member without a log keeps on its disk. It must be gone before the member sends its first message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// A random text that tells this disk from earlier ones of the member.
    pub nonce: String,
    /// The foundings that this member has agreed to, oldest first.
    pub agreed: Vec<Founding>,
    /// The subdirectory with the earlier data of this member.
    pub set_aside: Option<String>,
    /// Whether that data is of a cluster that was never used. Otherwise the member was removed.
    pub was_unused: bool,
    /// How many earlier members it has removed.
    pub removals: u32,
    /// Whether one of them was a voter.
    pub was_voter: bool,
}

impl Record {
    /// Must be called before [`Step::Remove`] is carried out, because its response may get lost.
    pub fn note_earlier(&mut self, id: u64, cluster: &ClusterView) {
        // The member has been added to the cluster again.
        self.set_aside = None;
        self.was_voter |= cluster.members.iter().any(|member| member.id == id && !member.is_learner);
    }

    fn was_removed(&self) -> bool {
        self.set_aside.is_some() && !self.was_unused
    }
}

/// What a member without a log tells the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub founder: Founder,
    pub size: Option<usize>,
    pub token: String,
    pub agreed: Option<Founding>,
    pub was_removed: bool,
    /// The IP addresses of its own host name. Those of one family may be silent, because it listens on the other.
    #[serde(default)]
    pub own_addresses: Vec<std::net::IpAddr>,
}

/// What an address has answered.
#[derive(Clone, Debug)]
pub enum Answer {
    /// There was no usable answer, for this reason. The address may still belong to a member that has data.
    Nothing(String),
    Empty(Offer),
    /// A member has refused the credentials.
    Denied(String),
    /// A member, and the result of linearizable reads through it.
    Member {
        cluster_id: u64,
        member_id: u64,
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

#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    pub members: Vec<Member>,
    pub stored: Stored,
    /// Whether the leader is about to rewrite the keys of the settings, so that the token may be wrong or missing.
    pub rewrites_settings: bool,
    /// The members that the autopilot would replace. Their places count as free.
    pub dead: Vec<u64>,
    pub leader: u64,
    /// The members from which the leader has just heard, if it reports them.
    pub heard: Vec<u64>,
    /// The leader's `--max-learners`; `None` if a member may apply another limit.
    pub learners_max: Option<usize>,
}

impl ClusterView {
    /// `status` is the leader's, or the default if it has none.
    pub fn new(members: Vec<Member>, stored: Stored, leader: u64, status: &AutopilotStatusResponse) -> ClusterView {
        ClusterView {
            members,
            // The keys may be a copy, or deleted, until the leader has rewritten them. Its status is not affected.
            stored: if status.members.is_empty() && status.size == 0 && !status.paused {
                stored
            } else {
                Stored { size: Some(status.size as usize).filter(|size| *size > 0), is_paused: status.paused, ..stored }
            },
            rewrites_settings: status.rewrites_settings,
            dead: autopilot::dead_members(status),
            leader,
            heard: autopilot::heard_members(status),
            learners_max: Some(status.max_learners as usize).filter(|max| *max > 0),
        }
    }
}

/// A request of a member that has arrived at the peer URL of one that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerCall {
    pub cluster_id: u64,
    pub from: u64,
    /// The member that the caller expects there.
    pub to: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The answer of each address.
    pub answers: Vec<(String, Answer)>,
    /// The clusters that run at the peer URLs of agreed foundings. A member serves no clients before it has a majority.
    pub founded: Vec<u64>,
    /// The calls within the last [`CALL_WINDOW`].
    pub calls: Vec<PeerCall>,
    /// Whether the member has listened for calls during all of that time.
    pub has_listened: bool,
    /// The ages of the subdirectories with data that it has set aside.
    pub set_aside_ages: Vec<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Wait(String),
    /// End the process with this cause.
    Refuse(String),
    /// Add this to the record, durably, before the offer shows it.
    Agree(Founding),
    Found(Founding),
    /// Remove the member that this one was on an earlier disk, and count that in the record.
    Remove(u64),
    AddLearner,
    /// Take back the place of the earlier member. The cluster then has as many voters as before its removal.
    AddVoter,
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
    /// The member's peer URLs, sorted.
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
            was_removed: record.was_removed(),
            own_addresses: Vec::new(),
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
                Answer::Member { cluster_id, read, .. } => members.push((address, *cluster_id, read)),
                Answer::Nothing(_) | Answer::Empty(_) => {}
            }
        }
        let wanted = self.cluster_id.or(members.first().map(|(_, id, _)| *id));
        if let Some(((address, id, _), wanted)) = members.iter().find(|(_, id, _)| Some(*id) != wanted).zip(wanted) {
            let source = if self.cluster_id.is_some() { "--join-cluster-id names" } else { "another address leads to" };
            return Step::Refuse(format!("{address} leads to the cluster {id:x}, but {source} {wanted:x}"));
        }
        let own = self.offer(record);
        let runs = |id: u64| {
            survey.founded.contains(&id)
                || members.iter().any(|(_, found, _)| *found == id)
                || survey.calls.iter().any(|call| call.cluster_id == id)
        };
        let is_begun = |founding: &&Founding| founding.0.contains(&own.founder) && runs(founding.cluster_id());
        if let Some(founding) = record.agreed.iter().find(is_begun) {
            return Step::Found(founding.clone());
        }
        if let Some((one, other)) = survey.split() {
            return Step::Wait(format!(
                "{one} does not list the member at {other}, so they may be two clusters with one ID, as after \
                 --force-new-cluster; stop one of them, or correct --join"
            ));
        }
        match (survey.cluster(), members.first()) {
            (Some((_, cluster)), _) => self.enter(cluster, record, survey),
            (None, Some((address, _, Err(why)))) => {
                Step::Wait(format!("no majority of the cluster answers ({address}: {why}); {RECOVER}"))
            }
            (None, _) => founding::decide(&own, survey),
        }
    }

    fn enter(&self, cluster: &ClusterView, record: &Record, survey: &Survey) -> Step {
        let ClusterView { members, stored, dead, .. } = cluster;
        let was_removed = record.was_removed();
        if cluster.rewrites_settings {
            return Step::Wait("the leader is storing the settings of the cluster".to_owned());
        }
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
            return replace(earlier, cluster, record, survey);
        }
        let taken =
            members.iter().filter(|member| !self.autopilot.stays_learner(member) && !dead.contains(&member.id)).count();
        if was_removed && stored.size.or(self.size).is_none_or(|size| taken >= size) {
            let remedy = format!("`etcdctl autopilot set-size {}` makes one", taken + 1);
            return Step::Wait(format!("this member was removed, and no place is free; {remedy}"));
        }
        if let Some(why) = why_not_rejoin(&survey.set_aside_ages).filter(|_| was_removed) {
            return Step::Wait(why);
        }
        if record.was_voter && self.would_lose_place(cluster) {
            return Step::AddVoter;
        }
        self.why_no_learner(cluster).map_or(Step::AddLearner, Step::Wait)
    }

    /// Whether a spare would take a free place before this member could earn it as a learner. The limit on learners may
    /// not even admit it beside the spare.
    fn would_lose_place(&self, cluster: &ClusterView) -> bool {
        let ClusterView { members, stored, .. } = cluster;
        let voters = members.iter().filter(|member| !member.is_learner).count();
        let has_place = stored.size.or(self.size).is_some_and(|size| voters < size);
        has_place && members.iter().any(|member| self.is_spare(member))
    }

    fn is_spare(&self, member: &Member) -> bool {
        member.is_learner && !member.name.is_empty() && !self.autopilot.stays_learner(member)
    }

    fn why_no_learner(&self, cluster: &ClusterView) -> Option<String> {
        let learners: Vec<String> = cluster.members.iter().filter(|member| member.is_learner).map(name_of).collect();
        let names = learners.join(", ");
        match cluster.learners_max {
            _ if learners.len() >= self.learners_max => {
                Some(format!("--max-learners allows no learner beside {names}"))
            }
            Some(max) if learners.len() >= max => Some(format!(
                "the leader's --max-learners, or a cluster version below 3.6, allows no learner beside {names}"
            )),
            None if !learners.is_empty() => Some(format!(
                "the --max-learners of a member is unknown, because it runs etcd, or has not \
                 answered, like a learner that was never started; so no learner joins by itself beside {names}. Promote or remove that learner, or upgrade, \
                 start or remove that member"
            )),
            _ => None,
        }
    }

    /// After the cluster has added this member with this ID.
    pub fn first_start(&self, id: u64, existing: ExistingCluster) -> FirstStart {
        // Other members may have no names yet, or equal ones.
        let initial = |member: &state::members::Member| InitialMember {
            name: if member.id == id { self.name.clone() } else { format!("{:x}", member.id) },
            peer_urls: member.peer_urls.clone(),
        };
        let members = existing.members.iter().map(initial).collect();
        let existing = ExistingCluster { has_admitted_it: true, ..existing };
        FirstStart { members, token: self.token.clone(), existing: Some(existing) }
    }

    /// Whether a learner has kept up with the log for long enough. With a vote it may be needed for the majority at once.
    pub fn is_stable(&self, current_for: Duration) -> bool {
        !self.autopilot.is_enabled || current_for >= self.autopilot.stable_after
    }

    /// Whether a learner that has caught up asks for a vote. Free places go to the lowest IDs, so that two learners
    /// don't take the same one.
    pub fn wants_vote(&self, id: u64, cluster: &ClusterView) -> bool {
        let ClusterView { members, stored, .. } = cluster;
        let ahead = members.iter().filter(|other| !other.is_learner || (self.is_spare(other) && other.id < id)).count();
        let has_place = stored.size.or(self.size).is_none_or(|size| ahead < size);
        has_place && !stored.is_paused && members.iter().any(|member| member.id == id && self.is_spare(member))
    }
}

/// A name and a peer URL don't prove that this machine has taken the member's place: a duplicate of the machine has
/// both. The proof is that the leader looks for that member here, and does not hear from it.
fn replace(earlier: &Member, cluster: &ClusterView, record: &Record, survey: &Survey) -> Step {
    let id = earlier.id;
    let name = name_of(earlier);
    let urls = earlier.peer_urls.join(",");
    let is_that_member = |answer: &Answer| matches!(answer, Answer::Member { member_id, .. } if *member_id == id);
    if let Some((address, _)) = survey.answers.iter().find(|(_, answer)| is_that_member(answer)) {
        return Step::Refuse(format!(
            "a living member has the name {name} and the peer URL {urls}; it answers at {address}. Give this machine a \
             name and a peer URL of its own"
        ));
    }
    if cluster.heard.contains(&id) || cluster.leader == id {
        return Step::Wait(format!(
            "the member {name} at {urls} has the same name and peer URL, and the leader still hears from it; if it runs \
             on another machine, give this one a name and a peer URL of its own"
        ));
    }
    if !survey.calls.iter().any(|call| call.from == cluster.leader && call.to == id) {
        return Step::Wait(format!(
            "the member {name} has the same name and peer URL, but the leader's calls to {urls} don't arrive here; make \
             that URL lead to this machine, or give this machine a name and a peer URL of its own"
        ));
    }
    if record.removals >= REMOVALS_MAX {
        return Step::Wait(format!(
            "this member has been added {} times without getting to its start, and has stopped trying; look for the cause \
             in its log, then run `etcdctl member remove {id:x}`",
            record.removals
        ));
    }
    Step::Remove(id)
}

fn why_not_rejoin(set_aside_ages: &[Duration]) -> Option<String> {
    let remedy = "find out what removes it, then delete the subdirectories removed-* in its data directory";
    let recent = set_aside_ages.iter().filter(|age| **age < REJOIN_WINDOW).count();
    if set_aside_ages.len() >= SET_ASIDES_MAX {
        Some(format!("this member was removed {} times, and has stopped joining again; {remedy}", set_aside_ages.len()))
    } else if recent >= RECENT_SET_ASIDES_MAX {
        Some(format!(
            "this member was removed {recent} times in the last hour, and waits before it joins again; {remedy}"
        ))
    } else {
        None
    }
}

/// What a member with data says if no address leads to a majority.
pub const NO_MAJORITY: &str =
    "no majority of the cluster answers; start the other voters, or if they are lost for good, use `etcdutl recover`";
const RECOVER: &str = "if a cluster has lost its majority for good, use `etcdutl recover`";

impl Survey {
    /// Two addresses that both have a majority, of which the first does not list the member at the second.
    fn split(&self) -> Option<(&str, &str)> {
        let confirmed = || {
            self.answers.iter().filter_map(|(address, answer)| match answer {
                Answer::Member { member_id, read: Ok(view), .. } => Some((address.as_str(), *member_id, view)),
                _ => None,
            })
        };
        confirmed().find_map(|(one, _, view)| {
            let (other, ..) = confirmed().find(|(_, id, _)| view.members.iter().all(|member| member.id != *id))?;
            Some((one, other))
        })
    }

    /// The first answer that a majority has confirmed, with its position.
    pub fn cluster(&self) -> Option<(usize, &ClusterView)> {
        self.answers.iter().enumerate().find_map(|(position, (_, answer))| match answer {
            Answer::Member { read: Ok(cluster), .. } => Some((position, cluster)),
            _ => None,
        })
    }
}
