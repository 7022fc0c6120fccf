//! Detects heartbeats that a leader sends late: its followers may start an election.

use proto::raftpb::{Message, MessageType};
use std::collections::BTreeMap;
use std::time::Duration;
use telemetry::logging;

/// The time of the last heartbeat to each peer.
pub struct HeartbeatMonitor {
    interval: Duration,
    last: BTreeMap<u64, Duration>,
}

impl HeartbeatMonitor {
    pub fn new(interval: Duration) -> HeartbeatMonitor {
        HeartbeatMonitor { interval, last: BTreeMap::new() }
    }

    /// Forgets earlier heartbeats, after a change of term or role.
    pub fn restart(&mut self) {
        self.last.clear();
    }

    /// Records messages that are sent now. Returns how many heartbeats among them are late, and logs each.
    pub fn observe(&mut self, messages: &[Message], now: Duration) -> u64 {
        let mut late = 0;
        for message in messages.iter().filter(|message| message.msg_type == MessageType::MsgHeartbeat as i32) {
            let Some(last) = self.last.insert(message.to, now) else { continue };
            let expected = self.interval * 2;
            let exceeded = now.saturating_sub(last).saturating_sub(expected);
            if !exceeded.is_zero() {
                late += 1;
                self.log_late(message.to, expected, exceeded);
            }
        }
        late
    }

    fn log_late(&self, to: u64, expected: Duration, exceeded: Duration) {
        let fields = [
            ("to", format!("{to:x}").into()),
            ("heartbeat-interval", self.interval.into()),
            ("expected-duration", expected.into()),
            ("exceeded-duration", exceeded.into()),
        ];
        let message =
            "leader failed to send out heartbeat on time; took too long, leader is overloaded likely from slow disk";
        logging::warn(message, &fields);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_is_late_after_twice_its_interval() {
        let ms = Duration::from_millis;
        let to = |to, kind: MessageType| Message { to, msg_type: kind as i32, ..Default::default() };
        let (beat, other) = (to(2, MessageType::MsgHeartbeat), to(2, MessageType::MsgApp));
        let mut monitor = HeartbeatMonitor::new(ms(100));
        assert_eq!(
            monitor.observe(&[beat.clone(), to(3, MessageType::MsgHeartbeat)], ms(1000)),
            0,
            "the first has no predecessor"
        );
        assert_eq!(monitor.observe(std::slice::from_ref(&beat), ms(1200)), 0);
        assert_eq!(monitor.observe(std::slice::from_ref(&other), ms(1300)), 0, "only heartbeats count");
        assert_eq!(monitor.observe(&[beat.clone(), to(3, MessageType::MsgHeartbeat)], ms(1401)), 2);
        monitor.restart();
        assert_eq!(monitor.observe(&[beat], ms(9000)), 0, "a new leadership starts anew");
    }
}
