//! The statistics of `/v2/stats`, collected while the v2 API is served.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant, SystemTime};

use nonpoison::{Mutex, MutexGuard};
use proto::raftpb::{Message, MessageType};

/// The number of messages that a rate is computed from, and the age of the last one beyond which the rate is zero.
const SAMPLES_MAX: usize = 200;
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(1);

/// The statistics of this member since its start.
#[derive(Debug)]
pub struct V2Stats {
    pub name: String,
    pub started: SystemTime,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
pub struct Inner {
    pub leader: u64,
    pub led_since: (SystemTime, Instant),
    pub received: Flow,
    pub sent: Flow,
    pub followers: BTreeMap<u64, Follower>,
}

/// Append messages in one direction.
#[derive(Debug, Default)]
pub struct Flow {
    pub count: u64,
    samples: VecDeque<(Instant, usize)>,
}

/// Append messages to one follower; latencies in milliseconds.
#[derive(Clone, Debug, Default)]
pub struct Follower {
    /// When the oldest append without a response was sent.
    asked: Option<Instant>,
    pub success: u64,
    pub fail: u64,
    pub current: f64,
    pub sum: f64,
    pub sum_of_squares: f64,
    pub minimum: Option<f64>,
    pub maximum: f64,
}

impl Flow {
    fn add(&mut self, bytes: usize, now: Instant) {
        self.count += 1;
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back((now, bytes));
    }

    /// Messages and bytes a second.
    pub fn rates(&self, now: Instant) -> (f64, f64) {
        let (Some((first, _)), Some((last, _))) = (self.samples.front(), self.samples.back()) else {
            return (0.0, 0.0);
        };
        let span = last.duration_since(*first).as_secs_f64();
        if now.duration_since(*last) > SAMPLE_AGE_MAX || span == 0.0 {
            return (0.0, 0.0);
        }
        let bytes: usize = self.samples.iter().map(|(_, bytes)| bytes).sum();
        (self.samples.len() as f64 / span, bytes as f64 / span)
    }
}

impl Follower {
    fn answered(&mut self, now: Instant) {
        let Some(asked) = self.asked.take() else { return };
        let millis = now.duration_since(asked).as_secs_f64() * 1000.0;
        self.success += 1;
        self.current = millis;
        self.sum += millis;
        self.sum_of_squares += millis * millis;
        self.minimum = Some(self.minimum.map_or(millis, |least| least.min(millis)));
        self.maximum = self.maximum.max(millis);
    }
}

fn bytes_of(message: &Message) -> usize {
    message.entries.iter().map(|entry| entry.data.len()).sum()
}

impl V2Stats {
    /// For a member that starts now.
    pub fn new(name: &str) -> V2Stats {
        let led_since = (SystemTime::now(), Instant::now());
        let (received, sent) = (Flow::default(), Flow::default());
        let inner = Inner { leader: 0, led_since, received, sent, followers: BTreeMap::new() };
        V2Stats { name: name.to_owned(), started: led_since.0, inner: Mutex::new(inner) }
    }

    pub fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Records the current leader.
    pub fn led_by(&self, leader: u64) {
        let mut inner = self.lock();
        if inner.leader != leader {
            inner.leader = leader;
            inner.led_since = (SystemTime::now(), Instant::now());
        }
    }

    /// Records messages that are sent.
    pub fn sends(&self, messages: &[Message]) {
        let now = Instant::now();
        for message in messages.iter().filter(|message| message.msg_type == MessageType::MsgApp as i32) {
            let mut inner = self.lock();
            inner.sent.add(bytes_of(message), now);
            inner.followers.entry(message.to).or_default().asked.get_or_insert(now);
        }
    }

    /// Records messages that were received.
    pub fn receives(&self, messages: &[Message]) {
        let now = Instant::now();
        for message in messages {
            if message.msg_type == MessageType::MsgApp as i32 {
                self.lock().received.add(bytes_of(message), now);
            } else if message.msg_type == MessageType::MsgAppResp as i32 {
                // Any peer may send a response, but only followers that were sent an append count.
                if let Some(follower) = self.lock().followers.get_mut(&message.from) {
                    follower.answered(now);
                }
            }
        }
    }

    /// Records that a message to this peer was lost.
    pub fn fails(&self, peer: u64) {
        let mut inner = self.lock();
        let follower = inner.followers.entry(peer).or_default();
        follower.fail += 1;
        follower.asked = None;
    }
}
