//! Finds a member that can serve a call.
//!
//! A learner refuses most calls before it begins them, and so does a member without a leader if the call requires one. So
//! the proxy requires a leader on behalf of its caller, and passes a refused call on to the next member. Only if all refuse
//! is the call made as the caller has made it.

use std::time::Duration;

use client::{Client, Connection};
use http::{HeaderMap, HeaderValue};
use proto::errors::ClientError;
use tokio::time::Instant;
use tonic::Status;

use super::upstream::CONNECT_TIMEOUT;

const HAS_LEADER: &str = "hasleader";
/// The time between looks for a new connection while only learners are connected.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The attempts of one call.
pub struct Route {
    /// Whether the proxy requires a leader although the caller does not.
    adds_requirement: bool,
    refusing_endpoints: Vec<usize>,
    began: Instant,
}

impl Route {
    /// A member ends a stream that requires a leader when it has none, so that is only for streams that the proxy reopens.
    pub fn new(metadata: &HeaderMap, may_require_leader: bool) -> Route {
        let adds_requirement = may_require_leader && !metadata.contains_key(HAS_LEADER);
        Route { adds_requirement, refusing_endpoints: Vec::new(), began: Instant::now() }
    }

    /// The connection and the metadata for the next attempt. `offered` is the connection whose turn it is.
    pub fn next(&mut self, client: &Client, offered: Connection, mut metadata: HeaderMap) -> (Connection, HeaderMap) {
        self.adds_requirement &= client.endpoints().len() > 1;
        if self.adds_requirement {
            metadata.insert(HAS_LEADER, HeaderValue::from_static("true"));
        }
        let other = self.refusing_endpoints.contains(&offered.endpoint_index()).then(|| self.untried(client));
        (other.flatten().unwrap_or(offered), metadata)
    }

    /// Whether a call that has failed at once with this status gets another attempt.
    pub async fn goes_on(&mut self, client: &Client, connection: &Connection, status: &Status) -> bool {
        let is_learner = status.message() == ClientError::NotSupportedForLearner.text();
        if !is_learner && !lacks_leader(status) {
            return false;
        }
        if !self.refusing_endpoints.contains(&connection.endpoint_index()) {
            self.refusing_endpoints.push(connection.endpoint_index());
        }
        if self.untried(client).is_some() {
            return true;
        }
        if std::mem::take(&mut self.adds_requirement) {
            self.refusing_endpoints.clear();
            return true;
        }
        let may_connect = self.refusing_endpoints.len() < client.endpoints().len();
        let waits = is_learner && may_connect && self.began.elapsed() < CONNECT_TIMEOUT;
        if waits {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        waits
    }

    fn untried(&self, client: &Client) -> Option<Connection> {
        client.open_connections().into_iter().find(|open| !self.refusing_endpoints.contains(&open.endpoint_index()))
    }
}

pub fn lacks_leader(status: &Status) -> bool {
    status.message() == ClientError::NoLeader.text()
}
