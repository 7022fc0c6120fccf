//! The members' episodes of one kind, as the rules about the past read them.

use proto::quoratepb::episode::Kind;
use proto::quoratepb::{Episode, Finding, MemberFacts};

use crate::cluster::Cluster;
use crate::finding::{Parts, count, span};

/// An intermittent fault counts as over after this long without an episode.
const OVER_AFTER_MS: i64 = 60_000;

/// Episodes of one kind, each with the member that reported it. There is at least one.
pub(crate) struct Series<'a>(pub Vec<(&'a MemberFacts, &'a Episode)>);

impl<'a> Series<'a> {
    pub fn of(members: impl Iterator<Item = &'a MemberFacts>, kind: Kind) -> Option<Series<'a>> {
        let all = members.flat_map(|facts| facts.episodes.iter().map(move |episode| (facts, episode)));
        // A later release may have more kinds. They must not be mistaken for the default kind.
        let entries: Vec<_> = all.filter(|(_, episode)| episode.kind == kind as i32).collect();
        (!entries.is_empty()).then_some(Series(entries))
    }

    /// The episodes that meet a condition, if there are any.
    pub fn filter(mut self, is_kept: impl Fn(&Episode) -> bool) -> Option<Series<'a>> {
        self.0.retain(|(_, episode)| is_kept(episode));
        (!self.0.is_empty()).then_some(self)
    }

    pub fn episodes(&self) -> impl Iterator<Item = &'a Episode> {
        self.0.iter().map(|(_, episode)| *episode)
    }

    pub fn newest(&self) -> Option<(&'a MemberFacts, &'a Episode)> {
        // Among episodes with the same time, the last one has the detail.
        self.0.iter().rev().min_by_key(|(_, episode)| episode.ended_ms_ago).copied()
    }

    /// The names of the members that reported the episodes.
    pub fn members(&self, cluster: &Cluster<'_>) -> String {
        cluster.names(self.member_ids())
    }

    pub fn member_ids(&self) -> impl Iterator<Item = u64> {
        self.0.iter().map(|(facts, _)| facts.id)
    }

    pub fn longest_ms(&self) -> i64 {
        self.0.iter().map(|(_, episode)| episode.length_ms).max().unwrap_or(0)
    }

    pub fn count(&self, noun: &str) -> String {
        count(self.0.len() as u64, noun)
    }

    /// Completes a finding with the time of the last episode, and whether the fault is over.
    pub fn complete_finding(&self, finding: Finding, evidence: &str, remedy: &str) -> Finding {
        let (time_ms, ago_ms) = self.newest().map_or((0, 0), |(facts, episode)| (facts.time_ms, episode.ended_ms_ago));
        let time = gotext::format_unix_seconds(time_ms.saturating_sub(ago_ms) / 1000);
        let state = if ago_ms < OVER_AFTER_MS { "It may not be over." } else { "It seems to be over." };
        Finding { past: true, ..finding }
            .because(format!("{evidence} The last time was {} ago, at {time}. {state}", span(ago_ms)))
            .remedy(format!("{remedy} This finding ends within 15 minutes if it doesn't happen again."))
    }
}
