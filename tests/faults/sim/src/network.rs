//! The simulated network: partitions, loss, duplication and delays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rng::Rng;

/// The network between members, identified by host index.
#[derive(Debug, Default)]
pub struct Network {
    /// Directed connections that drop all messages.
    pub cut: BTreeSet<(usize, usize)>,
    pub loss_permille: u64,
    pub duplicate_permille: u64,
    pub delay_max: Duration,
    /// When the last message arrives on each directed connection that keeps the order.
    pub last_arrivals: BTreeMap<(usize, usize), Duration>,
}

impl Network {
    pub fn passes(&self, from: usize, to: usize) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Isolates a group. With `one_way`, only its outgoing messages are lost.
    pub fn split(&mut self, group: &BTreeSet<usize>, members: usize, one_way: bool) {
        for handle_member_event in group {
            for outside in (0..members).filter(|member| !group.contains(member)) {
                self.cut.insert((*handle_member_event, outside));
                if !one_way {
                    self.cut.insert((outside, *handle_member_event));
                }
            }
        }
    }

    pub fn heal(&mut self) {
        self.cut.clear();
    }

    /// The delay of each copy of a message that arrives.
    pub fn arrivals(&self, rng: &mut Rng, may_duplicate: bool) -> Vec<Duration> {
        let mut arrivals = Vec::new();
        if !rng.permille(self.loss_permille) {
            arrivals.push(self.delay(rng));
        }
        if may_duplicate && rng.permille(self.duplicate_permille) {
            arrivals.push(self.delay(rng));
        }
        arrivals
    }

    fn delay(&self, rng: &mut Rng) -> Duration {
        let max = self.delay_max.as_micros() as u64;
        // most messages are fast, but some are late enough to be overtaken
        let bound = if rng.permille(50) { max * 10 } else { max };
        Duration::from_micros(rng.between(100, bound.max(101)))
    }
}
