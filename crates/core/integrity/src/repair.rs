//! Decides whether a member may replace its data now, and from which member (the *donor*).

use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::quoratepb::IntegrityFacts;

use crate::{applied_index, is_fit};

/// The time for which a repair counts as recent.
pub const DAY: Duration = Duration::from_hours(24);
/// The most repairs that a member starts by itself in a day. It keeps this many replaced databases, so these repairs
/// never delete one from the last day.
pub const REPAIRS_PER_DAY_MAX: usize = 2;

/// Why a member does not repair itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("--auto-repair is off")]
    TurnedOff,
    #[error("`etcdctl autopilot pause` is in effect")]
    Paused,
    #[error("the damage has come back after {REPAIRS_PER_DAY_MAX} repairs within a day; check the disk and the memory")]
    CameBack,
    #[error("the data directory has too many directories with old data; delete those that you no longer need")]
    OldCopies,
    #[error("its data directory is gone")]
    LostDirectory,
    #[error(
        "its data also differs from that of the others, and may be the only right copy; save a snapshot of it first"
    )]
    Differs,
    #[error("the cluster has no other member")]
    Alone,
    #[error("no other member that answers runs Quorate and has verified, undamaged and undisputed data")]
    NoDonor,
    #[error("the other members are no majority with undamaged data, or none of them is verified")]
    NoSoundMajority,
    #[error("its log may be an older copy, and the other members that answer are no majority; start them")]
    LogInDoubt,
    #[error("its repair has begun already")]
    Running,
    #[error("the member {0:x} is repaired first")]
    Waits(u64),
}

impl Obstacle {
    /// Whether the obstacle may disappear without an operator's help.
    pub fn is_transient(&self) -> bool {
        matches!(self, Obstacle::NoDonor | Obstacle::NoSoundMajority | Obstacle::LogInDoubt | Obstacle::Waits(_))
    }
}

/// What a member knows when it decides.
pub struct Situation<'a> {
    pub own: &'a IntegrityFacts,
    pub members: &'a [Member],
    /// The facts of the other members that have sent some.
    pub others: &'a [IntegrityFacts],
    /// The other members that have answered without facts, because they run etcd.
    pub ids_without_facts: &'a [u64],
}

/// Whether others may copy the member's database.
pub fn can_donate(facts: &IntegrityFacts) -> bool {
    facts.verified && is_fit(facts) && !facts.disputed && !facts.repairing
}

impl Situation<'_> {
    /// The donor for a repair that an operator has asked for.
    pub fn donor(&self) -> Result<u64, Obstacle> {
        if !self.own.lost_directory.is_empty() {
            return Err(Obstacle::LostDirectory);
        }
        if self.members.iter().all(|member| member.id == self.own.id) {
            return Err(Obstacle::Alone);
        }
        if let Some(other) = self.others.iter().find(|other| other.repairing) {
            return Err(Obstacle::Waits(other.id));
        }
        let donors = self.others.iter().filter(|other| can_donate(other) && !self.is_blamed(other.id));
        donors.max_by_key(|donor| applied_index(donor)).map(|donor| donor.id).ok_or(Obstacle::NoDonor)
    }

    /// The donor for an automatic repair. If several members are damaged, the one with the lowest ID goes first.
    pub fn automatic_donor(&self, is_enabled: bool) -> Result<u64, Obstacle> {
        let donor = self.donor();
        if donor != Err(Obstacle::Alone) {
            self.allows_automation(is_enabled)?;
        }
        if donor.as_ref().is_ok_and(|donor| self.is_blamed(self.own.id) || self.own.differing_ids.contains(donor)) {
            return Err(Obstacle::Differs);
        }
        match self.others.iter().find(|other| other.wants_repair && other.id < self.own.id) {
            Some(first) => donor.and(Err(Obstacle::Waits(first.id))),
            None => donor,
        }
    }

    /// Whether a member with a damaged log may set its data aside, and join as a new member.
    pub fn may_rejoin(&self, is_enabled: bool, can_keep_more: bool) -> Result<(), Obstacle> {
        self.allows_automation(is_enabled)?;
        if !can_keep_more {
            return Err(Obstacle::OldCopies);
        }
        let is_sound = |facts: &IntegrityFacts| is_fit(facts) && !facts.disputed && !facts.log_damage_needed;
        // This member's database may be the only verified one. Members of etcd can't tell.
        let has_witness = self.others.is_empty() || self.others.iter().any(can_donate);
        (has_witness && self.have_majority(is_sound)).then_some(()).ok_or(Obstacle::NoSoundMajority)
    }

    /// Whether all committed writes survive the loss of a database that can't be read. If the log is an older copy, that database
    /// may be this member's only record of some of them, so the others must be a majority by themselves.
    pub fn has_all_writes(&self, is_log_whole: bool) -> Result<(), Obstacle> {
        (is_log_whole || self.has_other_majority()).then_some(()).ok_or(Obstacle::LogInDoubt)
    }

    /// Whether the cluster works without this member, so that an operator can end a pause.
    pub fn has_other_majority(&self) -> bool {
        self.have_majority(|facts| facts.lost_directory.is_empty())
    }

    /// The members to which a damaged leader may hand over.
    pub fn successors(&self) -> Vec<u64> {
        let fit = self.others.iter().filter(|other| is_fit(other)).map(|other| other.id);
        fit.chain(self.ids_without_facts.iter().copied()).filter(|id| !self.is_blamed(*id)).collect()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &IntegrityFacts> {
        self.others.iter().chain([self.own])
    }

    pub(crate) fn is_blamed(&self, id: u64) -> bool {
        self.all().any(|facts| facts.outvoted_ids.contains(&id))
    }

    fn allows_automation(&self, is_enabled: bool) -> Result<(), Obstacle> {
        // A damaged member may be unable to apply a pause or its end.
        let newest = self.all().max_by_key(|facts| (applied_index(facts), facts.id != self.own.id));
        if !is_enabled {
            Err(Obstacle::TurnedOff)
        } else if newest.is_some_and(|facts| facts.paused) {
            Err(Obstacle::Paused)
        } else if self.own.repairs_in_last_day >= REPAIRS_PER_DAY_MAX as i64 {
            Err(Obstacle::CameBack)
        } else {
            Ok(())
        }
    }

    /// Whether enough other voters have answered. A voter with facts is counted only if `counts` returns true for them.
    fn have_majority(&self, counts: impl Fn(&IntegrityFacts) -> bool) -> bool {
        let voters = || self.members.iter().filter(|member| !member.is_learner);
        let is_counted = |id: u64| {
            self.ids_without_facts.contains(&id) || self.others.iter().any(|other| other.id == id && counts(other))
        };
        voters().filter(|voter| is_counted(voter.id)).count() > voters().count() / 2
    }
}
