//! The metrics of the continuous archive. They exist only on members that have one.

use std::time::Duration;

use super::Page;
use super::text::{self, MetricType};

#[derive(Clone, Debug, Default)]
pub struct ArchiveScrape {
    pub status: archive::Status,
    pub revision: i64,
    pub lag: Duration,
    pub has_failed_check: bool,
}

impl ArchiveScrape {
    pub(super) fn render(&self, page: &mut Page) {
        use MetricType::{Counter, Gauge};
        let status = &self.status;
        let flag = |is_set: bool| f64::from(u8::from(is_set));
        let seconds = |time: Option<archive::Time>| time.map_or(0.0, |time| (time.unix_millis() / 1000) as f64);
        let snapshot_time = seconds(status.snapshot.map(|snapshot| snapshot.position.time()));
        #[rustfmt::skip]
        let samples = [
            ("quorate_archive_writing", "Whether this member writes the archive.", Gauge, flag(status.is_writing)),
            ("quorate_archive_lag_seconds", "Age of the oldest entry that the archive is not known to have.", Gauge, self.lag.as_secs_f64()),
            ("quorate_archive_revision", "Newest revision that is known to be restorable.", Gauge, self.revision as f64),
            ("quorate_archive_restorable", "Whether the store was seen to have a full snapshot and all changes after it.", Gauge, flag(status.is_restorable)),
            ("quorate_archive_failing", "Whether the last attempt to read or write the archive has failed.", Gauge, flag(status.error.is_some())),
            ("quorate_archive_failures_total", "Failed attempts to read, write or delete objects.", Counter, status.failures as f64),
            ("quorate_archive_losses_total", "Times that the store was found to lack objects.", Counter, status.losses as f64),
            ("quorate_archive_written_bytes_total", "Bytes written to the archive.", Counter, status.written_bytes as f64),
            ("quorate_archive_snapshot_timestamp_seconds", "Time of the newest full snapshot; 0 if there is none.", Gauge, snapshot_time),
            ("quorate_archive_verified_timestamp_seconds", "Time of the last scheduled check that passed; 0 if none has.", Gauge, seconds(status.verified)),
            ("quorate_archive_check_failed", "Whether the last scheduled check on this member has failed.", Gauge, flag(self.has_failed_check)),
        ];
        for (name, help, kind, value) in samples {
            page.family(name, help, kind, |out| text::sample(out, name, "", value));
        }
    }
}
