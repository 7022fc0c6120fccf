//! The facts that a member of etcd has only on its page of metrics.

use std::collections::BTreeSet;

use proto::etcdserverpb::Member;
use proto::quoratepb::{LinkFacts, MemberFacts};

/// Empty if the page could not be read.
pub struct Metrics<'a>(pub &'a str);

impl Metrics<'_> {
    /// Labels and value of each series.
    fn series<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a str, f64)> {
        let rests =
            self.0.lines().filter_map(move |line| line.strip_prefix(name)).filter(|rest| rest.starts_with([' ', '{']));
        rests.filter_map(|rest| rest.rsplit_once(' ')).filter_map(|(labels, value)| Some((labels, value.parse().ok()?)))
    }

    pub fn value(&self, name: &str) -> Option<i64> {
        self.number(name).map(|number| number as i64)
    }

    /// Like [`Metrics::value`], with its fraction.
    pub fn number(&self, name: &str) -> Option<f64> {
        self.series(name).next().map(|(_, value)| value)
    }

    pub fn is_quorate(&self) -> bool {
        self.0.contains("\nquorate_")
    }

    pub fn is_release_3_4(&self) -> bool {
        self.series("etcd_server_version").any(|(labels, _)| labels.contains("server_version=\"3.4."))
    }

    pub fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(self.series("etcd_server_id").next()?.0.split('"').nth(1)?, 16).ok()
    }

    /// The kinds of the findings that a member of Quorate has, each once.
    pub fn finding_kinds(&self) -> BTreeSet<&str> {
        self.series("quorate_finding").filter_map(|(labels, _)| labels.split('"').nth(1)).collect()
    }

    pub fn is_connected(&self, peer: u64) -> bool {
        let remote = format!("Remote=\"{peer:x}\"");
        self.series("etcd_network_active_peers").any(|(labels, value)| labels.contains(&remote) && value > 0.0)
    }

    /// Adds nothing if the page is that of a proxy or of another member.
    pub fn complete(&self, facts: &mut MemberFacts, members: &[Member]) {
        if self.member_id() != Some(facts.id) {
            return;
        }
        if let Some(store) = &mut facts.store {
            store.quota_bytes = self.value("etcd_server_quota_backend_bytes").unwrap_or(store.quota_bytes).max(0);
            store.compact_revision = self.value("etcd_debugging_mvcc_compact_revision").unwrap_or(0).max(0);
        }
        let link = |to: u64| LinkFacts {
            to,
            error: if self.is_connected(to) { "" } else { "it has no connection" }.to_owned(),
            ..LinkFacts::default()
        };
        facts.links = members.iter().map(|member| member.id).filter(|id| *id != facts.id).map(link).collect();
    }
}
