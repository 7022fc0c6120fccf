//! Measures the round-trip time and the clock difference to a peer.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use serde::Deserialize;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::Peer;
use crate::wire::{HttpRequest, time};

const PROBE_INTERVAL: Duration = Duration::from_secs(4);
/// The time between reports while the peer doesn't respond, and before the first one.
const REPORT_INTERVAL_UNHEALTHY: Duration = Duration::from_secs(5);
/// The time between reports while the peer responds.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
const CLOCK_DRIFT_MAX: Duration = Duration::from_secs(1);
const RESPONSE_BYTES_MAX: usize = 4096;
/// etcd probes each of its two HTTP transports, and reports them by these names. Here one probe stands for both.
const ROUND_TRIPPERS: [&str; 2] = ["ROUND_TRIPPER_RAFT_MESSAGE", "ROUND_TRIPPER_SNAPSHOT"];

#[derive(Deserialize)]
struct Health {
    #[serde(rename = "OK")]
    ok: bool,
    #[serde(rename = "Now")]
    now: String,
}

/// The results of the probes.
#[derive(Debug, Default)]
struct ProbeStatus {
    smoothed_rtt: Duration,
    clock_drift: Duration,
    error: Option<String>,
}

impl ProbeStatus {
    fn record(&mut self, round_trip: Duration, sent_at: SystemTime, remote_time: Option<SystemTime>) {
        let first = self.smoothed_rtt.is_zero();
        self.smoothed_rtt = if first { round_trip } else { (self.smoothed_rtt * 7 + round_trip) / 8 };
        if let Some(remote_time) = remote_time {
            let expected = sent_at + round_trip / 2;
            let clock_drift = remote_time.duration_since(expected).or_else(|_| expected.duration_since(remote_time));
            self.clock_drift = clock_drift.unwrap_or_default();
        }
        self.error = None;
    }
}

/// Probes a peer forever.
pub(super) async fn probe(peer: Arc<Peer>) {
    let mut status = ProbeStatus::default();
    let mut report_at = Instant::now() + REPORT_INTERVAL_UNHEALTHY;
    let mut ticker = interval(PROBE_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticker.tick().await;
        let (sent_at, started) = (SystemTime::now(), Instant::now());
        match request_time(&peer).await {
            Ok(remote_time) => status.record(started.elapsed(), sent_at, remote_time),
            Err(error) => status.error = Some(error),
        }
        if Instant::now() >= report_at {
            ROUND_TRIPPERS.iter().for_each(|name| report(&peer, name, &status));
            report_at =
                Instant::now() + if status.error.is_none() { REPORT_INTERVAL } else { REPORT_INTERVAL_UNHEALTHY };
        }
    }
}

/// Requests the peer's time. `None` if it is unreadable.
async fn request_time(peer: &Peer) -> Result<Option<SystemTime>, String> {
    let url = peer.urls().current().ok_or("the peer has no usable URL")?;
    let request = HttpRequest {
        method: Method::GET,
        path: "/raft/probing".to_owned(),
        headers: HeaderMap::new(),
        body: Bytes::new(),
    };
    let response = peer.shared.http_client.request(&url, request, RESPONSE_BYTES_MAX, PROBE_INTERVAL).await;
    let response = response.map_err(|error| error.to_string())?;
    if response.status() != StatusCode::OK {
        return Err(format!("the peer answered {}", response.status()));
    }
    let health: Health = serde_json::from_slice(response.body()).map_err(|error| error.to_string())?;
    if !health.ok {
        return Err("the peer reports that it is unhealthy".to_owned());
    }
    Ok(time::parse(&health.now))
}

fn report(peer: &Peer, round_tripper_name: &str, status: &ProbeStatus) {
    let remote_peer_id = format!("{:x}", peer.id);
    let rtt = go_duration(status.smoothed_rtt);
    if let Some(error) = &status.error {
        tracing::warn!(
            "round-tripper-name" = round_tripper_name,
            "remote-peer-id" = %remote_peer_id,
            %rtt,
            %error,
            "prober detected unhealthy status"
        );
    }
    if status.clock_drift > CLOCK_DRIFT_MAX {
        let clock_drift = go_duration(status.clock_drift);
        tracing::warn!(
            "round-tripper-name" = round_tripper_name,
            "remote-peer-id" = %remote_peer_id,
            "clock-drift" = %clock_drift,
            %rtt,
            "prober found high clock drift"
        );
    }
    peer.shared.observer.round_trip(peer.id, status.smoothed_rtt);
}

/// Formats a duration similarly to Go.
fn go_duration(duration: Duration) -> String {
    if duration.is_zero() { "0s".to_owned() } else { format!("{duration:?}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_are_smoothed_and_clock_drift_is_absolute() {
        let mut status = ProbeStatus::default();
        let at = SystemTime::now();
        status.record(Duration::from_millis(8), at, Some(at + Duration::from_millis(2004)));
        assert_eq!((status.smoothed_rtt, status.clock_drift), (Duration::from_millis(8), Duration::from_secs(2)));
        status.record(Duration::from_millis(16), at, Some(at - Duration::from_millis(1992)));
        assert_eq!((status.smoothed_rtt, status.clock_drift), (Duration::from_millis(9), Duration::from_secs(2)));
    }
}
