//! The metrics of the autopilot and of `--join`.

use proto::quoratepb::{ConflictFacts, MemberHealth};

use super::Page;
use super::text::{self, MetricType, label};

const STATES: [&str; 5] = ["healthy", "behind", "stopping", "silent", "dead"];

#[derive(Clone, Debug, Default)]
pub struct AutopilotScrape {
    pub is_enabled: bool,
    pub is_paused: bool,
    /// 0 if none is set.
    pub size: usize,
    pub voters: usize,
    pub steps: u64,
    /// Empty unless this member leads and has just had a round.
    pub members: Vec<MemberHealth>,
    pub conflicts: ConflictFacts,
}

impl AutopilotScrape {
    pub(super) fn render(&self, page: &mut Page) {
        let conflicts = &self.conflicts;
        let gauges = [
            ("quorate_autopilot_enabled", "Whether the member runs with --autopilot.", usize::from(self.is_enabled)),
            ("quorate_autopilot_paused", "Whether automatic changes are paused.", usize::from(self.is_paused)),
            ("quorate_autopilot_size", "The wanted number of voters; 0 if none is set.", self.size),
            ("quorate_autopilot_voters", "The number of voters.", self.voters),
            (
                "quorate_autopilot_stopped_steps",
                "Steps that were given up, because they were repeated without success.",
                conflicts.stopped_steps.len(),
            ),
            (
                "quorate_membership_differs",
                "Whether another member has another list of members at the same index.",
                usize::from(!conflicts.membership.is_empty()),
            ),
            (
                "quorate_join_other_cluster",
                "Whether an address of --join leads to another cluster, or members of another cluster call this one.",
                usize::from(!conflicts.other_cluster.is_empty() || !conflicts.strangers.is_empty()),
            ),
        ];
        for (name, help, value) in gauges {
            page.family(name, help, MetricType::Gauge, |out| text::sample(out, name, "", value as f64));
        }
        let name = "quorate_autopilot_steps_total";
        page.family(name, "Steps that this member's autopilot has taken.", MetricType::Counter, |out| {
            text::sample(out, name, "", self.steps as f64);
        });
        if self.members.is_empty() {
            return;
        }
        let name = "quorate_autopilot_members";
        page.family(name, "The members by their state, as the leader sees them.", MetricType::Gauge, |out| {
            for state in STATES {
                let count = self.members.iter().filter(|member| member.state == state).count();
                text::sample(out, name, &label("state", state), count as f64);
            }
        });
    }
}
