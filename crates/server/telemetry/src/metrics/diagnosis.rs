//! Gauges of the findings that `etcdctl doctor` prints, as this member sees them.

use std::collections::BTreeSet;

use proto::quoratepb::{CertificateFacts, Diagnosis, Finding};

use super::Page;
use super::text::{self, MetricType, label};

#[derive(Clone, Debug, Default)]
pub struct DiagnosisScrape {
    pub diagnosis: Diagnosis,
    /// The certificates of this member.
    pub certificates: Vec<CertificateFacts>,
}

fn level(is_critical: bool) -> String {
    label("level", if is_critical { "critical" } else { "warning" })
}

impl DiagnosisScrape {
    pub(super) fn render(&self, page: &mut Page) {
        let mut gauge = |name: &'static str, help: &str, series: Vec<(String, i64)>| {
            page.family(name, help, MetricType::Gauge, |out| {
                series.iter().for_each(|(labels, value)| text::sample(out, name, labels, *value as f64));
            });
        };
        let findings = &self.diagnosis.findings;
        let count =
            |is_critical| (level(is_critical), findings.iter().filter(|it| it.critical == is_critical).count() as i64);
        gauge("quorate_findings", "Findings of the diagnosis, by level.", vec![count(true), count(false)]);
        let labels = |finding: &Finding| {
            let member = if finding.member_id == 0 { String::new() } else { format!("{:x}", finding.member_id) };
            [label("kind", &finding.kind), level(finding.critical), label("member", &member)].join(",")
        };
        let present = findings.iter().map(|finding| (labels(finding), 1)).collect::<BTreeSet<_>>();
        gauge("quorate_finding", "1 for each finding of the diagnosis.", present.into_iter().collect());
        let help = "Voting members that may still fail before the cluster stops.";
        gauge("quorate_failures_tolerated", help, vec![(String::new(), self.diagnosis.failures_tolerated)]);
        let readable = self.certificates.iter().filter(|file| file.error.is_empty());
        let ends = readable.map(|file| (label("flag", &file.flag), file.not_after_ms / 1000));
        let help = "When the first certificate in the file of a flag ends, in seconds since 1970.";
        gauge("quorate_certificate_expiry_timestamp_seconds", help, ends.collect());
    }
}
