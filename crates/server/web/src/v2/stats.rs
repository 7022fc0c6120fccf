//! The `/v2/stats/*` endpoints.

use std::collections::BTreeMap;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use axum::body::Body;
use axum::http::{Response, StatusCode, request};
use node::Role;
use serde::Serialize;

use super::{V2, refuse_method, response};
use access::table;
use member::monitor::v2_stats::Follower;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct SelfStats {
    name: String,
    id: String,
    state: &'static str,
    start_time: String,
    leader_info: LeaderInfo,
    #[serde(rename = "recvAppendRequestCnt")]
    received: u64,
    #[serde(rename = "recvPkgRate", skip_serializing_if = "is_zero")]
    received_rate: f64,
    #[serde(rename = "recvBandwidthRate", skip_serializing_if = "is_zero")]
    received_bytes_rate: f64,
    #[serde(rename = "sendAppendRequestCnt")]
    sent: u64,
    #[serde(rename = "sendPkgRate", skip_serializing_if = "is_zero")]
    sent_rate: f64,
    #[serde(rename = "sendBandwidthRate", skip_serializing_if = "is_zero")]
    sent_bytes_rate: f64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LeaderInfo {
    leader: String,
    uptime: String,
    start_time: String,
}

#[derive(Serialize)]
struct LeaderStats {
    leader: String,
    followers: BTreeMap<String, FollowerStats>,
}

#[derive(Serialize)]
struct FollowerStats {
    latency: Latency,
    counts: Counts,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Latency {
    current: f64,
    average: f64,
    standard_deviation: f64,
    minimum: f64,
    maximum: f64,
}

#[derive(Serialize)]
struct Counts {
    fail: u64,
    success: u64,
}

fn is_zero(number: &f64) -> bool {
    *number == 0.0
}

fn rfc3339(at: SystemTime) -> String {
    let since = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    gotext::format_time(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

impl From<&Follower> for FollowerStats {
    fn from(follower: &Follower) -> FollowerStats {
        let count = follower.success.max(1) as f64;
        let average = follower.sum / count;
        let variance = (follower.sum_of_squares / count - average * average).max(0.0);
        let latency = Latency {
            current: follower.current,
            average,
            standard_deviation: variance.sqrt(),
            minimum: follower.minimum.unwrap_or(0.0),
            maximum: follower.maximum,
        };
        FollowerStats { latency, counts: Counts { fail: follower.fail, success: follower.success } }
    }
}

impl V2 {
    pub(super) async fn stats(&self, path: &str, parts: &request::Parts) -> Response<Body> {
        if let Some(refusal) = refuse_method(&parts.method, "GET") {
            return refusal;
        }
        if !self.is_authorized_by_v3(&table::V2_STATS, parts).await {
            return response::insufficient_credentials();
        }
        let body: Body = match path {
            "/v2/stats/store" => self.handle.view().v2().stats_json().into(),
            "/v2/stats/self" => self.self_stats().into(),
            _ => match self.leader_stats() {
                Some(body) => body.into(),
                None => return response::message(StatusCode::FORBIDDEN, "not current leader"),
            },
        };
        response::json(StatusCode::OK, body)
    }

    fn self_stats(&self) -> String {
        let node = self.handle.status().get();
        self.stats.led_by(node.leader);
        let inner = self.stats.lock();
        let now = Instant::now();
        let ((received_rate, received_bytes_rate), (sent_rate, sent_bytes_rate)) =
            (inner.received.rates(now), inner.sent.rates(now));
        let (since, at) = inner.led_since;
        response::go_json(&SelfStats {
            name: self.stats.name.clone(),
            id: format!("{:x}", self.handle.member_id()),
            state: if node.role == Role::Leader { "StateLeader" } else { "StateFollower" },
            start_time: rfc3339(self.stats.started),
            leader_info: LeaderInfo {
                leader: if inner.leader == 0 { String::new() } else { format!("{:x}", inner.leader) },
                uptime: gotext::format_duration(at.elapsed().as_nanos() as i128),
                start_time: rfc3339(since),
            },
            received: inner.received.count,
            received_rate,
            received_bytes_rate,
            sent: inner.sent.count,
            sent_rate,
            sent_bytes_rate,
        })
    }

    /// `None` if another member leads.
    fn leader_stats(&self) -> Option<String> {
        let node = self.handle.status().get();
        if node.role != Role::Leader {
            return None;
        }
        let own = self.handle.member_id();
        let members = self.handle.view().members().clone();
        let inner = self.stats.lock();
        let follower =
            |id: u64| inner.followers.get(&id).map_or_else(|| (&Follower::default()).into(), FollowerStats::from);
        let others = members.iter().filter(|member| member.id != own);
        let followers = others.map(|member| (format!("{:x}", member.id), follower(member.id))).collect();
        Some(response::go_json(&LeaderStats { leader: format!("{own:x}"), followers }))
    }
}
