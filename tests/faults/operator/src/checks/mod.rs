//! The checks that run at each look. Each compares the look with the record as it was before.
//!
//! Those that need more than a look, such as for lost writes and for recovery, are in `runner`.

mod agreement;
mod clusters;
mod membership;

pub(crate) use agreement::difference_at_one_index;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::backend::{ClientEvent, LEASE_TTL, Observation};
use crate::events::Counts;
use crate::record::{Look, Promise, Record};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The promise that was broken. A shortened run must break the same one.
    pub check: &'static str,
    pub detail: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        write!(out, "it does not hold that {}: {}", self.check, self.detail)
    }
}

struct Check {
    name: &'static str,
    promise: Promise,
    /// For how long the same objection must stand. Members are not looked at in one instant, and some promises give
    /// the cluster time.
    grace_period: Duration,
    find: fn(&mut Evidence) -> Vec<Objection>,
}

const AT_ONCE: Duration = Duration::ZERO;

const CHECKS: [Check; 11] = [
    Check { name: "no server crashes", promise: Promise::Unconditional, grace_period: AT_ONCE, find: crashes },
    Check {
        name: "members agree at equal indexes",
        promise: Promise::OneHistory,
        grace_period: Duration::from_secs(3),
        find: agreement::differences,
    },
    Check { name: "a renewed lease lives", promise: Promise::OneHistory, grace_period: AT_ONCE, find: lost_leases },
    Check {
        name: "an instance that runs stays registered",
        promise: Promise::OneHistory,
        grace_period: AT_ONCE,
        find: removed_instances,
    },
    Check {
        name: "no cluster is founded beside another",
        promise: Promise::Unconditional,
        grace_period: AT_ONCE,
        find: clusters::rash_foundings,
    },
    Check {
        name: "a cluster with a minority of the addresses is not ready",
        promise: Promise::Unconditional,
        // A member that has stopped still counts for 30 s, and the addresses are checked only every few seconds.
        grace_period: Duration::from_secs(40),
        find: clusters::ready_minorities,
    },
    Check {
        name: "no member gives up its data for a lone forced member",
        promise: Promise::Unconditional,
        grace_period: AT_ONCE,
        find: clusters::data_given_up,
    },
    Check {
        name: "only the operator removes a healthy voter",
        promise: Promise::OwnSettings,
        grace_period: AT_ONCE,
        find: membership::healthy_voters_removed,
    },
    Check {
        name: "no automatic step costs a majority",
        promise: Promise::OneHistory,
        grace_period: AT_ONCE,
        find: membership::majorities_lost,
    },
    Check {
        name: "automatic steps that repeat come to an end",
        promise: Promise::Unconditional,
        grace_period: AT_ONCE,
        find: membership::endless_joins,
    },
    Check {
        name: "only the operator changes size and pause",
        promise: Promise::OwnSettings,
        grace_period: Duration::from_secs(30),
        find: membership::foreign_settings,
    },
];

struct Evidence<'a> {
    record: &'a Record,
    look: &'a Look,
    /// The events to count.
    events: Vec<&'static str>,
    /// The subjects that this look can't judge. An objection to them stays as it is.
    undecided: Vec<String>,
}

struct Objection {
    /// Identifies the objection from one look to the next.
    subject: String,
    detail: String,
}

/// The objections that stand, by check and subject, with the time since when.
#[derive(Default)]
pub(crate) struct Checker(BTreeMap<(&'static str, String), Duration>);

impl Checker {
    /// Returns the events that the checks have counted.
    pub fn check(&mut self, record: &Record, look: &Look) -> Result<Counts, Failure> {
        let earlier = std::mem::take(&mut self.0);
        let mut counts = Counts::new();
        for check in CHECKS.iter().filter(|check| record.promises(check.promise)) {
            let mut evidence = Evidence { record, look, events: Vec::new(), undecided: Vec::new() };
            for Objection { subject, detail } in (check.find)(&mut evidence) {
                let key = (check.name, subject);
                let since = earlier.get(&key).copied().unwrap_or(look.working_time);
                if look.working_time >= since + check.grace_period {
                    return Err(Failure { check: check.name, detail });
                }
                self.0.insert(key, since);
            }
            for subject in evidence.undecided {
                let key = (check.name, subject);
                self.0.extend(earlier.get(&key).map(|since| (key, *since)));
            }
            evidence.events.into_iter().for_each(|event| *counts.entry(event).or_default() += 1);
        }
        Ok(counts)
    }

    /// Whether a check needs more time to decide.
    pub fn has_objections(&self) -> bool {
        !self.0.is_empty()
    }
}

fn crashes(evidence: &mut Evidence) -> Vec<Objection> {
    let Evidence { record, look, .. } = evidence;
    let mut objections = Vec::new();
    for (machine, observation) in &look.observations {
        let Observation::Crashed(cause) = observation else { continue };
        // A panic is how etcd says that its log contradicts the leader's.
        let is_etcd = record.machines[machine].process.as_ref().is_some_and(|process| process.setup.program.is_etcd());
        let is_expected = is_etcd && !record.promises(Promise::OneHistory);
        if !is_expected {
            objections.push(Objection { subject: machine.to_string(), detail: format!("machine {machine}: {cause}") });
        }
    }
    objections
}

fn lost_leases(evidence: &mut Evidence) -> Vec<Objection> {
    let lost = |event: &ClientEvent| {
        let ClientEvent::Expired { cluster, lease, answered_at } = event else { return None };
        let renewed_at = evidence.record.clusters.get(cluster)?.leases.get(lease)?;
        let age = answered_at.saturating_sub(*renewed_at);
        let detail = format!("the cluster {cluster:x} has lost the lease {lease:x} only {age:.1?} after a renewal");
        (age < LEASE_TTL).then(|| Objection { subject: lease.to_string(), detail })
    };
    evidence.look.client_events.iter().filter_map(lost).collect()
}

fn removed_instances(evidence: &mut Evidence) -> Vec<Objection> {
    let removed = |event: &ClientEvent| {
        let ClientEvent::LookedUp { cluster, is_registered: false } = event else { return None };
        Some(Objection { subject: format!("{cluster:x}"), detail: format!("the cluster {cluster:x} has removed it") })
    };
    evidence.look.client_events.iter().filter_map(removed).collect()
}
