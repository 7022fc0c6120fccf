//! Slows down the pings with which grpc-go measures the bandwidth.
//!
//! That client sends such a ping (a *probe*) whenever data arrives and the last one has been answered. With small
//! responses this doubles the reads and writes of both sides, although the result matters only if two thirds of its
//! window, 43 KB, arrive during a ping. So the answer to a probe is delayed if the last probe was recent and little
//! data has followed it. Other pings are never delayed.

use super::Connection;
use crate::frame::kind;
use std::time::{Duration, Instant};

const PROBE: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
const INTERVAL: Duration = Duration::from_millis(200);
const DATA_BYTES: usize = 32 << 10;

#[derive(Debug, Default)]
pub(super) struct Probes {
    /// Until then, a probe waits.
    next_answer: Option<Instant>,
    is_waiting: bool,
    /// Sent since the last answer.
    data_bytes: usize,
}

impl Connection {
    /// When the caller must call [`Connection::answer_probe`].
    pub fn probe_due(&self) -> Option<Instant> {
        self.probes.next_answer.filter(|_| self.probes.is_waiting)
    }

    /// Answers the probe that waits, if there is one.
    pub fn answer_probe(&mut self, now: Instant) {
        self.probes.next_answer = Some(now + INTERVAL);
        self.release_probe();
    }

    pub(super) fn answer_ping(&mut self, payload: &[u8], now: Instant) {
        // Answers keep their order.
        self.release_probe();
        if payload != PROBE {
            return self.reply(kind::PING, payload);
        }
        self.probes.is_waiting = true;
        if self.probes.data_bytes >= DATA_BYTES || self.probes.next_answer.is_none_or(|next| next <= now) {
            self.answer_probe(now);
        }
    }

    /// Call this after each DATA frame.
    #[inline]
    pub(super) fn count_for_probes(&mut self, bytes: usize) {
        self.probes.data_bytes = self.probes.data_bytes.saturating_add(bytes);
        if self.probes.data_bytes >= DATA_BYTES {
            self.release_probe();
        }
    }

    fn release_probe(&mut self) {
        if std::mem::take(&mut self.probes.is_waiting) {
            self.probes.data_bytes = 0;
            self.reply(kind::PING, &PROBE);
        }
    }
}
