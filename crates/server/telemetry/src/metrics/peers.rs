//! Metrics of the peer protocol, with a series for each peer from its first message on, and the reasons of refused
//! promotions.

use super::Page;
use super::buckets::{Buckets, FROM_100MS_TO_51S, FROM_100US_TO_3S};
use super::text::{self, MetricType, label};
use crate::logging::lines;
use ::peer::{Observer, Sender};
use nonpoison::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// How many senders that are not members have series of their own. All others share one series, because anyone can
/// connect.
const UNKNOWN_SENDERS_MAX: usize = 64;
const OTHER_SENDERS: &str = "other";
const UNKNOWN_SNAPSHOT_SENDER: &str = "UNKNOWN_SNAPSHOT_SENDER";

/// Updated on the thread of the peer protocol, read for the metrics page.
#[derive(Debug, Default)]
pub struct Peers(Arc<Mutex<Series>>);

#[derive(Debug, Default)]
struct Series {
    /// The ID of this member.
    local: String,
    /// Counters and gauges, by family and label value.
    plain: BTreeMap<(Family, LabelValue), i64>,
    durations: BTreeMap<(DurationFamily, LabelValue), Durations>,
    unknown_senders: usize,
    /// When the certificate of a peer was last refused, and why.
    refusal: Option<(std::time::Instant, String)>,
    connected: BTreeSet<u64>,
}

/// The label value of a series. Member IDs are formatted only for the page, because they are used for every message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LabelValue {
    Member(u64),
    Named(String),
}

impl LabelValue {
    /// Sorts before all others.
    const FIRST: LabelValue = LabelValue::Member(0);
}

impl fmt::Display for LabelValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LabelValue::Member(id) => write!(f, "{id:x}"),
            LabelValue::Named(name) => f.write_str(name),
        }
    }
}

macro_rules! families {
    ($name:ident { $($variant:ident = $text:literal, $kind:expr, $labels:literal, $help:literal;)* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        enum $name { $($variant,)* }

        impl $name {
            const ALL: &[($name, &'static str, MetricType, &'static str, &'static str)] =
                &[$(($name::$variant, $text, $kind, $labels, $help),)*];
        }
    };
}

families! { Family {
    ActivePeers = "etcd_network_active_peers", MetricType::Gauge, "Remote", "Connected peers.";
    Disconnected = "etcd_network_disconnected_peers_total", MetricType::Counter, "Remote", "Lost connections to peers.";
    SentBytes = "etcd_network_peer_sent_bytes_total", MetricType::Counter, "To", "Bytes of raft messages sent.";
    ReceivedBytes = "etcd_network_peer_received_bytes_total", MetricType::Counter, "From", "Bytes of raft messages received.";
    SentFailures = "etcd_network_peer_sent_failures_total", MetricType::Counter, "To", "Raft messages that could not be sent.";
    ReceivedFailures = "etcd_network_peer_received_failures_total", MetricType::Counter, "From", "Raft messages that could not be received.";
    SnapshotSent = "etcd_network_snapshot_send_success", MetricType::Counter, "To", "Snapshots sent.";
    SnapshotSending = "etcd_network_snapshot_send_inflights_total", MetricType::Gauge, "To", "Snapshots being sent.";
    SnapshotSendFailed = "etcd_network_snapshot_send_failures", MetricType::Counter, "To", "Snapshots that could not be sent.";
    SnapshotReceived = "etcd_network_snapshot_receive_success", MetricType::Counter, "From", "Snapshots received.";
    SnapshotReceiving = "etcd_network_snapshot_receive_inflights_total", MetricType::Gauge, "From", "Snapshots being received.";
    PromotionFailed = "etcd_server_learner_promote_failures", MetricType::Counter, "Reason", "Promotions of learners that this leader refused.";
    SnapshotReceiveFailed = "etcd_network_snapshot_receive_failures", MetricType::Counter, "From", "Snapshots that could not be received.";
} }

families! { DurationFamily {
    RoundTrip = "etcd_network_peer_round_trip_time_seconds", MetricType::Histogram, "To", "Round-trip times to peers.";
    SnapshotSend = "etcd_network_snapshot_send_total_duration_seconds", MetricType::Histogram, "To", "Sending a snapshot.";
    SnapshotReceive = "etcd_network_snapshot_receive_total_duration_seconds", MetricType::Histogram, "From", "Receiving a snapshot.";
} }

impl DurationFamily {
    fn buckets(self) -> &'static Buckets {
        match self {
            DurationFamily::RoundTrip => &FROM_100US_TO_3S,
            DurationFamily::SnapshotSend | DurationFamily::SnapshotReceive => &FROM_100MS_TO_51S,
        }
    }
}

/// A histogram under the lock of the series.
#[derive(Clone, Debug)]
struct Durations {
    /// One for each bucket, and one for larger values.
    counts: Vec<u64>,
    sum: f64,
}

impl Peers {
    /// The observer that counts for this member.
    pub fn observer(&self, member: u64) -> PeerObserver {
        self.0.lock().local = LabelValue::Member(member).to_string();
        PeerObserver(self.0.clone())
    }

    /// Why the certificate of a peer was refused within this time, if one was.
    pub fn refusal_within(&self, age_max: Duration) -> Option<String> {
        self.0.lock().refusal.clone().filter(|(at, _)| at.elapsed() <= age_max).map(|(_, reason)| reason)
    }

    /// Whether raft has any connection to this peer.
    pub fn is_connected(&self, remote: u64) -> bool {
        self.0.lock().connected.contains(&remote)
    }

    /// Counts a promotion that this member refused as the leader.
    pub fn promotion_failed(&self, reason: &str) {
        self.0.lock().add(Family::PromotionFailed, LabelValue::Named(reason.to_owned()), 1);
    }

    pub(super) fn render(&self, page: &mut Page) {
        let series = self.0.lock();
        let local = format!("{},", label("Local", &series.local));
        for (family, name, kind, by, help) in Family::ALL {
            let both = if *by == "Remote" { local.as_str() } else { "" };
            page.family(name, help, *kind, |out| {
                for ((_, value), n) in
                    series.plain.range((*family, LabelValue::FIRST)..).take_while(|((f, _), _)| f == family)
                {
                    text::sample(out, name, &format!("{both}{}", label(by, &value.to_string())), *n as f64);
                }
            });
        }
        for (family, name, kind, by, help) in DurationFamily::ALL {
            page.family(name, help, *kind, |out| {
                for ((_, value), durations) in
                    series.durations.range((*family, LabelValue::FIRST)..).take_while(|((t, _), _)| t == family)
                {
                    let labels = label(by, &value.to_string());
                    text::buckets(out, name, &labels, family.buckets(), &durations.counts, durations.sum);
                }
            });
        }
    }
}

/// Counts the events of the peer protocol.
#[derive(Clone, Debug)]
pub struct PeerObserver(Arc<Mutex<Series>>);

impl Series {
    fn add(&mut self, family: Family, of: LabelValue, n: i64) {
        *self.plain.entry((family, of)).or_default() += n;
    }

    /// The label value for a sender.
    fn label_of(&mut self, sender: Sender<'_>) -> LabelValue {
        match sender {
            Sender::Member(id) => LabelValue::Member(id),
            Sender::UnknownSnapshot => LabelValue::Named(UNKNOWN_SNAPSHOT_SENDER.to_owned()),
            Sender::Address(address) => {
                let key = (Family::ReceivedFailures, LabelValue::Named(address.to_owned()));
                if self.plain.contains_key(&key) {
                    return key.1;
                }
                if self.unknown_senders >= UNKNOWN_SENDERS_MAX {
                    return LabelValue::Named(OTHER_SENDERS.to_owned());
                }
                self.unknown_senders += 1;
                key.1
            }
        }
    }

    fn observe(&mut self, family: DurationFamily, of: LabelValue, took: Duration) {
        let bounds = family.buckets().bounds;
        let durations = self.durations.entry((family, of));
        let durations = durations.or_insert_with(|| Durations { counts: vec![0; bounds.len() + 1], sum: 0.0 });
        let secs = took.as_secs_f64();
        let index = bounds.iter().position(|bound| secs <= *bound).unwrap_or(bounds.len());
        durations.counts[index] += 1;
        durations.sum += secs;
    }
}

fn to_i64(n: u64) -> i64 {
    i64::try_from(n).unwrap_or(i64::MAX)
}

impl Observer for PeerObserver {
    fn rejected(&self, remote: &str, rejected: &tls::RejectedConnection) {
        lines::rejected_connection("peer", remote, rejected);
        if rejected.certificate.is_some() && !rejected.quiet {
            self.0.lock().refusal = Some((std::time::Instant::now(), rejected.error.clone()));
        }
    }

    fn sent_bytes(&self, to: u64, bytes: u64) {
        self.0.lock().add(Family::SentBytes, LabelValue::Member(to), to_i64(bytes));
    }

    fn received_bytes(&self, from: u64, bytes: u64) {
        self.0.lock().add(Family::ReceivedBytes, LabelValue::Member(from), to_i64(bytes));
    }

    fn sent_failures(&self, to: u64, messages: u64) {
        self.0.lock().add(Family::SentFailures, LabelValue::Member(to), to_i64(messages));
    }

    fn received_failure(&self, from: Sender<'_>) {
        let mut series = self.0.lock();
        let name = series.label_of(from);
        series.add(Family::ReceivedFailures, name, 1);
    }

    fn round_trip(&self, to: u64, smoothed: Duration) {
        self.0.lock().observe(DurationFamily::RoundTrip, LabelValue::Member(to), smoothed);
    }

    fn activity(&self, remote: u64, active: bool) {
        let mut series = self.0.lock();
        series.add(Family::ActivePeers, LabelValue::Member(remote), if active { 1 } else { -1 });
        if !active {
            series.add(Family::Disconnected, LabelValue::Member(remote), 1);
        }
    }

    fn connected(&self, remote: u64, is_connected: bool) {
        let connected = &mut self.0.lock().connected;
        if is_connected {
            connected.insert(remote);
        } else {
            connected.remove(&remote);
        }
    }

    fn snapshot_send_began(&self, to: u64) {
        self.0.lock().add(Family::SnapshotSending, LabelValue::Member(to), 1);
    }

    fn snapshot_send_ended(&self, to: u64, outcome: Result<Duration, ()>) {
        let mut series = self.0.lock();
        series.add(Family::SnapshotSending, LabelValue::Member(to), -1);
        match outcome {
            Ok(took) => {
                series.add(Family::SnapshotSent, LabelValue::Member(to), 1);
                series.observe(DurationFamily::SnapshotSend, LabelValue::Member(to), took);
            }
            Err(()) => series.add(Family::SnapshotSendFailed, LabelValue::Member(to), 1),
        }
    }

    fn snapshot_receive_began(&self, from: u64) {
        self.0.lock().add(Family::SnapshotReceiving, LabelValue::Member(from), 1);
    }

    fn snapshot_receive_ended(&self, from: u64, outcome: Result<Duration, ()>) {
        let mut series = self.0.lock();
        series.add(Family::SnapshotReceiving, LabelValue::Member(from), -1);
        match outcome {
            Ok(took) => {
                series.add(Family::SnapshotReceived, LabelValue::Member(from), 1);
                series.observe(DurationFamily::SnapshotReceive, LabelValue::Member(from), took);
            }
            Err(()) => series.add(Family::SnapshotReceiveFailed, LabelValue::Member(from), 1),
        }
    }

    fn snapshot_receive_refused(&self, from: Sender<'_>) {
        let mut series = self.0.lock();
        let name = series.label_of(from);
        series.add(Family::SnapshotReceiveFailed, name, 1);
    }
}
