//! What the operator knows of one machine.

use std::collections::BTreeSet;
use std::time::Duration;

use super::cluster::Inheritance;
use crate::action::{Flags, Machine, Program};
use crate::backend::{MemberState, Observation, Setup};

#[derive(Clone, Debug, Default)]
pub(crate) struct MachineRecord {
    /// These three take effect at the next start.
    pub program: Program,
    pub host: Machine,
    pub flags: Flags,
    /// Present from a start until the operator stops or kills the server.
    pub process: Option<Process>,
    pub disk: Disk,
    pub backup: Option<Disk>,
    pub listed_since: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) struct Process {
    pub setup: Setup,
    pub started_at: Duration,
    pub is_frozen: bool,
    pub observation: Observation,
    /// Since when it has answered as a member at each look, without a fault in between.
    pub answers_since: Option<Duration>,
    /// The same for being ready.
    pub ready_since: Option<Duration>,
}

/// A data directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// The member that was last seen to run from it. Without one it may still have data that nobody has seen.
    pub owner: Option<Owner>,
    /// What it has from a snapshot, until its cluster is seen.
    pub restored: Option<Inheritance>,
    /// When it came to this machine.
    pub attached_at: Duration,
    pub first_started_at: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(crate) struct Owner {
    pub cluster: u64,
    pub id: u64,
    /// The machine on which the member was first seen, and the host name that it had there.
    pub machine: Machine,
    pub host: Machine,
    /// The directory has at least this revision.
    pub revision: i64,
    /// The voters, as far as this member has applied the log.
    pub voters: BTreeSet<u64>,
}

impl MachineRecord {
    pub fn state(&self) -> Option<&MemberState> {
        match &self.process.as_ref()?.observation {
            Observation::Member(state) => Some(state),
            Observation::Waiting | Observation::Ended | Observation::Crashed(_) => None,
        }
    }

    pub fn is_ready(&self) -> bool {
        self.state().is_some_and(|state| state.is_ready)
    }

    pub fn is_listed(&self) -> bool {
        self.listed_since.is_some()
    }

    pub fn has_data_of(&self, cluster: u64) -> bool {
        self.disk.owner.as_ref().is_some_and(|owner| owner.cluster == cluster)
    }

    pub fn runs(&self, program: Program) -> bool {
        self.process.as_ref().is_some_and(|process| process.setup.program == program)
    }

    /// Notes that a fault may have kept the member from its peers.
    pub fn disturb(&mut self) {
        if let Some(process) = &mut self.process {
            process.answers_since = None;
            process.ready_since = None;
        }
    }
}

impl Process {
    pub fn has_ended(&self) -> bool {
        matches!(self.observation, Observation::Ended | Observation::Crashed(_))
    }
}
