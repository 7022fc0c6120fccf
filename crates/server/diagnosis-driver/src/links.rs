//! Requests to the peer URLs of other members. Members of etcd answer all but the one for facts.

use crate::Doctor;
use diagnosis::timeline::millis;
use futures_util::future::join_all;
use nonpoison::Mutex;
use peer::{Dialing, PeerClient, ReportRequest, RequestError, Unanswered, WriteProof};
use prost::Message;
use proto::etcdserverpb::Member;
use proto::quoratepb::link_facts::Cause;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{Attempt, LinkFacts, MemberFacts};
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

/// The number of round trips to measure. The fastest one counts, and one below [`QUICK`] ends the measurement early.
const ROUND_TRIPS: usize = 3;
const QUICK: Duration = Duration::from_millis(5);
/// A large request may take this many times as long as a small one.
const LARGE_TIME_FACTOR: u32 = 4;
/// The time for receiving as much as the largest write has. A link that is slower counts as not checked.
const LARGEST_WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Everybody may ask for `/can-stop`, which must not keep a link full. So such a transfer counts for this many times as long
/// as it took.
const TRANSFER_REUSE_FACTOR: u32 = 4;
/// Older connections prove nothing about the link.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(5);
/// Follows the error of a request that has got no connection for this reason.
const LOSSY_HANDSHAKES: &str = ", because the link loses the large packets of the TLS handshake";

/// The recent connections to the other members.
pub(crate) struct Connections {
    current: Mutex<(Instant, PeerClient)>,
    /// By URL: until when the last transfer of the largest write counts, and whether it was complete.
    transfers: Mutex<BTreeMap<String, (Instant, bool)>>,
}

impl Connections {
    pub fn new(client: &PeerClient) -> Connections {
        let current = Mutex::new((Instant::now(), client.with_recent_connections(Duration::ZERO)));
        Connections { current, transfers: Mutex::default() }
    }

    pub fn client(&self) -> PeerClient {
        self.client_not_older_than(CONNECTION_AGE_MAX)
    }

    /// Later requests make new connections.
    pub fn renew(&self) {
        self.client_not_older_than(Duration::ZERO);
    }

    fn client_not_older_than(&self, age_max: Duration) -> PeerClient {
        let mut current = self.current.lock();
        if current.0.elapsed() >= age_max {
            *current = (Instant::now(), current.1.with_recent_connections(Duration::ZERO));
        }
        current.1.clone()
    }
}

/// What the peer URL of a member has told.
pub(crate) struct Reply {
    pub facts: MemberFacts,
    /// The link seems to work then, since the right cluster answers.
    pub is_of_other_member: bool,
}

impl Doctor {
    /// For a response on a connection that exists, and again for all round trips.
    pub(crate) fn timeout(&self) -> Duration {
        self.member.limits().peer_timeout()
    }

    /// The first URL of a member at which this cluster answers. That may need a lookup and a handshake too, and a link that is
    /// only slow must not count as broken.
    async fn find<'a>(&self, member: &'a Member) -> Result<&'a str, Unanswered> {
        self.peers.client().find(member, self.member.cluster_id(), 2 * self.timeout()).await
    }

    /// Like [`Self::find`], and also whether the link loses the large packets of TLS handshakes. That is tested in the second
    /// half of the wait, because a working link needs no test, and the member that has asked would not wait longer.
    async fn find_or_probe_handshakes<'a>(&self, member: &'a Member) -> (Result<&'a str, Unanswered>, bool) {
        let (dialing, timeout) = (self.member.dialing(), self.timeout());
        let mut has_lossy_handshakes = false;
        let probe = async {
            tokio::time::sleep(timeout).await;
            let probes = member.peer_urls.iter().map(|url| peer::handshake_loses_large_packets(url, dialing, timeout));
            has_lossy_handshakes = join_all(Vec::from_iter(probes)).await.contains(&true);
            std::future::pending().await
        };
        let found = tokio::select! {
            found = self.find(member) => found,
            never = probe => never,
        };
        (found, has_lossy_handshakes)
    }

    pub(crate) async fn link_to(&self, member: &Member, proof: WriteProof) -> LinkFacts {
        let failed = |error: String| LinkFacts { to: member.id, error, ..LinkFacts::default() };
        let (found, has_lossy_handshakes) = self.find_or_probe_handshakes(member).await;
        let url = match found {
            Ok(url) => url,
            Err(Unanswered::Request(error @ (RequestError::Unreachable { .. } | RequestError::TimedOut { .. }))) => {
                let cause = if let RequestError::Unreachable { cause, .. } = error { cause } else { Cause::Unknown };
                let has_old_connection = self.member.metrics().peers.is_connected(member.id);
                let explanation = if has_lossy_handshakes { LOSSY_HANDSHAKES } else { "" };
                return LinkFacts {
                    cause: cause as i32,
                    has_old_connection,
                    drops_large_packets: has_lossy_handshakes,
                    ..failed(format!("{error}{explanation}"))
                };
            }
            Err(error) => return failed(error.to_string()),
        };
        let (link, drops_large_packets) = tokio::join!(self.measure(url), self.drops_large_packets(url));
        let link = LinkFacts { to: member.id, ..link };
        let checked = match drops_large_packets {
            // Routine checks run at each scrape of the metrics, which is too often for that much data.
            Ok(false) if proof.is_thorough() => self.try_largest_write(url, link).await,
            outcome => outcome.map(|drops_large_packets| LinkFacts { drops_large_packets, ..link }),
        };
        checked.unwrap_or_else(|error| failed(error.to_string()))
    }

    /// A firewall may cut a connection after any amount of data, so only the largest amount shows that every write passes.
    /// Fails if a small request fails too.
    async fn try_largest_write(&self, url: &str, link: LinkFacts) -> Result<LinkFacts, RequestError> {
        let (peers, silence_max, began) = (self.peers.client(), 2 * self.timeout(), Instant::now());
        self.peers.transfers.lock().retain(|_, (stale_at, _)| began < *stale_at);
        if let Some(&(_, carries_largest_write)) = self.peers.transfers.lock().get(url) {
            return Ok(LinkFacts { carries_largest_write, ..link });
        }
        let received = peers.receive_padded(url, self.message_bytes_max, silence_max);
        let Ok(carries_largest_write) =
            tokio::time::timeout(LARGEST_WRITE_TIMEOUT, received).await.unwrap_or(Ok(false))
        else {
            return peers.time(url, silence_max).await.map(|_| LinkFacts { drops_large_packets: true, ..link });
        };
        let stale_at = began + began.elapsed() * TRANSFER_REUSE_FACTOR;
        self.peers.transfers.lock().insert(url.to_owned(), (stale_at, carries_largest_write));
        Ok(LinkFacts { carries_largest_write, ..link })
    }

    /// Why the member could not connect to the others after a start with these TLS settings. Members that it can't reach
    /// with the present settings prove nothing.
    pub(crate) async fn refusal_of(&self, next: &tls::Settings, members: &[Member]) -> Option<String> {
        // Files that can't be loaded are reported by their paths.
        let connector = tls::Connector::new(next, &[]).ok()?;
        let peers = PeerClient::new(Dialing { connector: Some(connector), ..self.member.dialing().clone() });
        let refusal_by = async |member: &Member| {
            let url = self.find(member).await.ok()?;
            peers.members(url, 2 * self.timeout()).await.err()
        };
        let others = members.iter().filter(|member| member.id != self.member.member_id());
        let refusal = join_all(Vec::from_iter(others.map(refusal_by))).await.into_iter().flatten().next()?;
        Some(format!("with its TLS settings for peers, a connection fails: {refusal}"))
    }

    /// See [`MemberFacts::moved_to`]. The flag alone proves nothing, since it may be outdated after a `member update`.
    pub(crate) async fn moved_to(&self, members: &[Member]) -> Vec<String> {
        let id = self.member.member_id();
        let is_elsewhere = |own: &Member| own.peer_urls.iter().all(|url| !self.peer_urls.contains(url));
        if !members.iter().any(|member| member.id == id && is_elsewhere(member)) {
            return Vec::new();
        }
        let peers = self.peers.client();
        let ask = self.peer_urls.iter().map(|url| peers.report(url, ReportRequest::Plain, self.timeout()));
        let answers_there = join_all(ask).await.into_iter().flatten().flatten().any(|report| report.id == id);
        if answers_there { self.peer_urls.clone() } else { Vec::new() }
    }

    /// Only the member's response to a large request shows that they pass. A busy member may be late once, and a slow link
    /// always. So a second large request gets several times as long as a small one beside it takes. Fails if the small one
    /// fails too.
    async fn drops_large_packets(&self, url: &str) -> Result<bool, RequestError> {
        let (peers, timeout) = (self.peers.client(), self.timeout());
        if peers.send_large(url, timeout).await.is_ok() {
            return Ok(false);
        }
        let (began, small_timeout) = (Instant::now(), 2 * timeout);
        let overdue = async {
            peers.time(url, small_timeout).await?;
            let large_timeout = timeout.max(LARGE_TIME_FACTOR * began.elapsed());
            tokio::time::sleep_until((began + large_timeout).into()).await;
            Ok(())
        };
        tokio::select! {
            biased;
            Ok(()) = peers.send_large(url, LARGE_TIME_FACTOR * small_timeout) => Ok(false),
            outcome = overdue => outcome.map(|()| true),
        }
    }

    /// The round trip and the other member's clock.
    async fn measure(&self, url: &str) -> LinkFacts {
        let peers = self.peers.client();
        let mut link = LinkFacts::default();
        let deadline = Instant::now() + self.timeout();
        let mut quickest = Duration::MAX;
        for _ in 0..ROUND_TRIPS {
            let sent_at = SystemTime::now();
            let began = Instant::now();
            let Ok(time) = peers.time(url, deadline.saturating_duration_since(began)).await else { break };
            let took = began.elapsed();
            if took < quickest {
                let ahead = time.duration_since(sent_at + took / 2);
                link.clock_ahead_ms = ahead.map_or_else(|behind| -millis(behind.duration()), millis);
                (link.round_trip_us, quickest) = (took.as_micros().max(1) as i64, took);
            }
            if quickest < QUICK {
                break;
            }
        }
        link
    }

    /// Makes the member do a linearizable read. This is the one request between members for which etcd does that too.
    pub(crate) async fn read_at(&self, member: &Member) -> Attempt {
        let read = async {
            let url = self.find(member).await?;
            Ok::<_, Unanswered>(self.peers.client().downgrade_enabled(url, 2 * self.timeout()).await?)
        };
        Attempt { error: read.await.err().map(|error| error.to_string()).unwrap_or_default(), took_ms: 0 }
    }

    /// The report of a member shows a stop signal at once. No answer counts as stopping too.
    pub(crate) async fn is_stopping(&self, member: &Member) -> bool {
        let Ok(url) = self.find(member).await else { return true };
        let report = self.peers.client().report(url, ReportRequest::Plain, 2 * self.timeout()).await;
        report.map_or(true, |report| report.is_some_and(|report| report.stopping))
    }

    /// `None` if the member can't be reached, which its link tells.
    pub(crate) async fn facts_of(&self, member: &Member, proof: WriteProof) -> Option<Reply> {
        let url = self.find(member).await.ok()?;
        let (mut detail, mut is_of_other_member) = (Detail::Nothing, false);
        // The other member may wait for its own links that long.
        let timeout = self.timeout() * 5 / 2 + if proof.is_thorough() { LARGEST_WRITE_TIMEOUT } else { Duration::ZERO };
        let error = match self.peers.client().facts(url, proof, timeout).await.map(MemberFacts::decode) {
            Ok(Ok(facts)) if facts.id == member.id => return Some(Reply { facts, is_of_other_member }),
            Ok(Ok(facts)) => {
                (detail, is_of_other_member) = (Detail::Version, true);
                format!("{url} leads to the member {:x}; its address or its data directory is mixed up", facts.id)
            }
            Ok(Err(error)) => error.to_string(),
            Err(RequestError::Status { status: 404, .. }) => {
                // Only a member that lacks this route is excused. After any other error, the member counts as failed.
                detail = Detail::Version;
                "it runs etcd".to_owned()
            }
            Err(error) => error.to_string(),
        };
        let version = self.peers.client().version(url, self.timeout()).await.ok()?.server.to_string();
        let facts = MemberFacts { id: member.id, detail: detail as i32, error, version, ..MemberFacts::default() };
        Some(Reply { facts, is_of_other_member })
    }
}
