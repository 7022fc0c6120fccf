//! The members that run checks, and the messages between them.

use crate::{Change, InstanceId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most items in one request or response.
pub(super) const ITEMS_MAX: usize = 500;

/// The request that each member sends to every other member at short intervals. It names instances, never addresses: a
/// member calls only the addresses in its own copy of the registry.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Request {
    pub from: u64,
    pub questions: Vec<Question>,
    /// Instances whose last results a client wants to see. Such a request names no sender, so the response carries no
    /// answers to questions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub wanted_results: Vec<String>,
}

/// Asks for a second opinion on a failure.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Question {
    pub(super) instance: String,
    pub(super) fingerprint: u64,
    pub(super) round: u64,
    /// The number of consecutive failures, including this one. If the asking member stops, the asked member continues
    /// from this count.
    pub(super) failures: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Response {
    pub from: u64,
    pub is_active: bool,
    /// To earlier questions.
    pub answers: Vec<Answer>,
    /// Those of the wanted results that the member has.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub results: BTreeMap<String, Change>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Answer {
    pub(super) instance: String,
    pub(super) round: u64,
    /// `None` if the member does not know this check yet.
    pub(super) outcome: Option<Outcome>,
}

/// The result of one call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcome {
    pub is_passing: bool,
    pub output: String,
    /// The instance itself has reported that it is unhealthy, so a second call would not confirm anything.
    #[serde(skip)]
    pub is_own_report: bool,
    /// The member may not call the address, so it has learned nothing about the instance.
    #[serde(default)]
    pub is_forbidden: bool,
    /// The instance's host has not responded at all, so the network may have failed.
    #[serde(default)]
    pub is_silent: bool,
}

/// How a request has ended.
#[derive(Clone, Debug)]
pub enum Reply {
    Response(Response),
    /// The member runs etcd, or has no checks.
    NoChecks,
    Failed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PeerState {
    /// Also assumed at the start, so that a member that starts does not take all checks.
    #[default]
    Active,
    Absent,
    NoChecks,
}

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub state: PeerState,
    pub questions: BTreeMap<InstanceId, Question>,
    pub answers: BTreeMap<InstanceId, Answer>,
}

/// The active member with the highest rank checks an instance, and the next one confirms failures. So if a member
/// leaves, only its own checks move, each to the member that has seen its failures.
pub(super) fn rank(member: u64, id: &InstanceId) -> (u64, u64) {
    (crate::hash(&[&member.to_be_bytes(), id.path().as_bytes()]), member)
}

pub(super) fn take<T>(items: &mut BTreeMap<InstanceId, T>) -> Vec<T> {
    std::iter::from_fn(|| items.pop_first()).take(ITEMS_MAX).map(|(_, item)| item).collect()
}
