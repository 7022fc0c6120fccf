//! Tests of a node's limits, deadlines and counters. The scripts in `testdata/` show single exchanges in full; these tests let
//! [`cluster::Cluster`] answer for the other members, and compare many cases by one result each.

mod backlog;
mod cluster;
mod conf_changes;
mod elections;
mod health;
mod leader_tasks;
mod leases;
mod limits;
mod links;
mod log;
mod slow_disk;
mod timeouts;
mod v2_support;

use std::time::Duration;

use proto::errors::ClientError;
use proto::peer::Program;
use proto::raftpb::{ConfChangeType, Entry, Message, MessageType};
use state::Version;

use self::cluster::Cluster;
use crate::captured_log::logged;
use crate::{Action, Config, Event, NodeResponse, ProposalKind, Role};

/// Prepares one case of a table.
type Setup = fn(&mut Cluster);

fn failed(error: ClientError) -> Option<NodeResponse> {
    Some(NodeResponse::Failed(error))
}

fn with_priority(priority: u64) -> Config {
    Config { autopilot: autopilot::Options { priority: Some(priority), ..Default::default() }, ..Config::default() }
}
