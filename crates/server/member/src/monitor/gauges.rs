//! Values for the metrics page that no view and no status holds.

use crate::pins::Pins;
use nonpoison::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Updated by the threads that do the work.
#[derive(Default)]
pub struct Gauges {
    /// The end of the last compaction, in seconds since 1970; 0 if there was none.
    compaction_last: AtomicI64,
    /// The number of defragmentations in progress.
    defragmenting: watch::Sender<usize>,
    installing: AtomicBool,
    data_unfit: AtomicBool,
    data_trusted: AtomicBool,
    data_refuted: AtomicBool,
    data_overruled: AtomicBool,
    differing_ids: Mutex<Vec<u64>>,
    membership_in_doubt: AtomicBool,
    outnumbered: AtomicBool,
    writes_stall: AtomicBool,
    commit_began: Mutex<Option<Instant>>,
    pub pins: Arc<Pins>,
}

/// A defragmentation in progress.
pub struct Defragmenting<'a>(&'a Gauges);

impl Gauges {
    pub fn compacted_at(&self, unix_secs: i64) {
        self.compaction_last.store(unix_secs, Ordering::Relaxed);
    }

    pub fn compaction_last(&self) -> i64 {
        self.compaction_last.load(Ordering::Relaxed)
    }

    /// Counts a defragmentation until the guard is dropped.
    pub fn defragmenting(&self) -> Defragmenting<'_> {
        self.defragmenting.send_modify(|running| *running += 1);
        Defragmenting(self)
    }

    /// Sets whether a received snapshot is being installed.
    pub fn set_installing(&self, installing: bool) {
        self.installing.store(installing, Ordering::Relaxed);
    }

    pub fn is_installing(&self) -> bool {
        self.installing.load(Ordering::Relaxed)
    }

    /// Sets whether the data is damaged, gone, or differs from that of the majority.
    pub fn set_data_unfit(&self, is_unfit: bool) {
        self.data_unfit.store(is_unfit, Ordering::Relaxed);
    }

    pub fn is_data_unfit(&self) -> bool {
        self.data_unfit.load(Ordering::Relaxed)
    }

    /// Sets whether the data is trusted: no past or imminent comparison with other members casts doubt on it.
    pub fn set_data_trusted(&self, is_trusted: bool) {
        self.data_trusted.store(is_trusted, Ordering::Relaxed);
    }

    pub fn is_data_trusted(&self) -> bool {
        self.data_trusted.load(Ordering::Relaxed)
    }

    /// Sets whether the data differs from that of a member that is more likely to be right.
    pub fn set_data_refuted(&self, is_refuted: bool) {
        self.data_refuted.store(is_refuted, Ordering::Relaxed);
    }

    pub fn is_data_refuted(&self) -> bool {
        self.data_refuted.load(Ordering::Relaxed)
    }

    /// Sets the members whose data differs from that of a majority. This member is also among them if no majority decides.
    pub fn set_differing_ids(&self, ids: Vec<u64>) {
        *self.differing_ids.lock() = ids;
    }

    pub fn differs(&self, member_id: u64) -> bool {
        self.differing_ids.lock().contains(&member_id)
    }

    /// Sets whether lists of members differ, and no majority has this member's, as after a restore of the cluster without it.
    pub fn set_membership_in_doubt(&self, is_in_doubt: bool) {
        self.membership_in_doubt.store(is_in_doubt, Ordering::Relaxed);
    }

    pub fn is_membership_in_doubt(&self) -> bool {
        self.membership_in_doubt.load(Ordering::Relaxed)
    }

    /// Sets whether a majority that includes a verified member has different data, so that this member must not answer
    /// for the cluster.
    pub fn set_data_overruled(&self, is_overruled: bool) {
        self.data_overruled.store(is_overruled, Ordering::Relaxed);
    }

    pub fn is_data_overruled(&self) -> bool {
        self.data_overruled.load(Ordering::Relaxed)
    }

    /// Sets whether the addresses of `--join` show that the member is in the wrong cluster.
    pub fn set_outnumbered(&self, is_outnumbered: bool) {
        self.outnumbered.store(is_outnumbered, Ordering::Relaxed);
    }

    pub fn is_outnumbered(&self) -> bool {
        self.outnumbered.load(Ordering::Relaxed)
    }

    /// Sets whether entries have waited for seconds, for the disk or for a majority.
    pub fn set_writes_stall(&self, do_stall: bool) {
        self.writes_stall.store(do_stall, Ordering::Relaxed);
    }

    pub fn are_writes_stalled(&self) -> bool {
        self.writes_stall.load(Ordering::Relaxed)
    }

    pub(crate) fn set_committing(&self, is_committing: bool) {
        *self.commit_began.lock() = is_committing.then(Instant::now);
    }

    /// For how long the current commit of the database has been running.
    pub fn commit_age(&self) -> Duration {
        self.commit_began.lock().map_or(Duration::ZERO, |began| began.elapsed())
    }

    pub fn is_defragmenting(&self) -> bool {
        *self.defragmenting.borrow() > 0
    }

    /// Observes the number of defragmentations in progress.
    pub fn defragmentations(&self) -> watch::Receiver<usize> {
        self.defragmenting.subscribe()
    }
}

impl Drop for Defragmenting<'_> {
    fn drop(&mut self) {
        self.0.defragmenting.send_modify(|running| *running -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_defragmentation_counts_while_it_runs() {
        let gauges = Gauges::default();
        let (first, second) = (gauges.defragmenting(), gauges.defragmenting());
        drop(first);
        assert!(gauges.is_defragmenting());
        drop(second);
        assert!(!gauges.is_defragmenting());
    }
}
