//! The metrics of the continuous archive. They exist only on members that have one.

use proto::quoratepb::ArchiveStatusResponse;

use super::Page;
use super::text::{self, MetricType};

#[derive(Clone, Debug, Default)]
pub struct ArchiveScrape {
    pub status: archive::Status,
    pub response: ArchiveStatusResponse,
    pub is_restorable: bool,
    pub has_failed_check: bool,
}

impl ArchiveScrape {
    pub(super) fn render(&self, page: &mut Page) {
        use MetricType::{Counter, Gauge};
        let ArchiveScrape { status, response, .. } = self;
        let flag = |is_set: bool| f64::from(u8::from(is_set));
        let seconds = |time: Option<archive::Time>| time.map_or(0.0, |time| (time.unix_millis() / 1000) as f64);
        let snapshot_time = seconds(status.snapshot.map(|snapshot| snapshot.position.time()));
        #[rustfmt::skip]
        let samples = [
            ("quorate_archive_writing", "Whether this member writes the archive.", Gauge, flag(status.is_writing)),
            ("quorate_archive_lag_seconds", "Age of the oldest entry that the archive is not known to have.", Gauge, response.lag_ms as f64 / 1000.0),
            ("quorate_archive_revision", "Newest revision that is known to be restorable.", Gauge, response.revision as f64),
            ("quorate_archive_restorable", "Whether the store was seen to have a full snapshot and all changes after it.", Gauge, flag(self.is_restorable)),
            ("quorate_archive_failing", "Whether the status of the archive has an error.", Gauge, flag(!response.error.is_empty())),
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
