//! Operation counters, stored in the tree: `GET /v2/stats/store`, and `Stats` in a snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::json::JsonWriter;

macro_rules! stats {
    ($($field:ident = $json:literal;)*) => {
        /// Numbers of successful and failed operations, counted in the same way as in etcd.
        #[derive(Clone, Debug, Default)]
        #[allow(missing_docs, reason = "the names explain them")]
        pub struct Stats { $(pub $field: u64,)* reads: Arc<ReadCounters> }

        impl Stats {
            /// The counter with this JSON name. Does not include the read counters.
            pub(super) fn counter(&mut self, name: &str) -> Option<&mut u64> {
                match name { $($json => Some(&mut self.$field),)* _ => None }
            }

            fn changes(&self) -> [(&'static str, u64); [$($json),*].len()] {
                [$(($json, self.$field)),*]
            }
        }
    };
}

stats! {
    sets_success = "setsSuccess";
    sets_fail = "setsFail";
    delete_success = "deleteSuccess";
    delete_fail = "deleteFail";
    update_success = "updateSuccess";
    update_fail = "updateFail";
    create_success = "createSuccess";
    create_fail = "createFail";
    compare_and_swap_success = "compareAndSwapSuccess";
    compare_and_swap_fail = "compareAndSwapFail";
    compare_and_delete_success = "compareAndDeleteSuccess";
    compare_and_delete_fail = "compareAndDeleteFail";
    expire_count = "expireCount";
}

/// Increments a counter. Wrapping, because a forged snapshot may contain any number.
pub(super) fn count(counter: &mut u64) {
    *counter = counter.wrapping_add(1);
}

/// Read counters, shared by all copies of the tree, because any thread can read.
#[derive(Debug, Default)]
struct ReadCounters {
    success: AtomicU64,
    fail: AtomicU64,
    /// Since the tree was loaded: reads of a node or one level, recursive reads, and requested watches.
    plain: AtomicU64,
    recursive: AtomicU64,
    watch_requests: AtomicU64,
    /// Current number of watchers. Reported with the counters, but only the applier knows it.
    watchers: AtomicU64,
}

impl Stats {
    /// Successful reads.
    pub fn gets_success(&self) -> u64 {
        self.reads.success.load(Relaxed)
    }

    /// Failed reads.
    pub fn gets_fail(&self) -> u64 {
        self.reads.fail.load(Relaxed)
    }

    /// All reads since the tree was loaded: plain and recursive ones.
    pub fn reads(&self) -> (u64, u64) {
        (self.reads.plain.load(Relaxed), self.reads.recursive.load(Relaxed))
    }

    pub(super) fn count_get(&self, success: bool, recursive: bool) {
        if success { &self.reads.success } else { &self.reads.fail }.fetch_add(1, Relaxed);
        if recursive { &self.reads.recursive } else { &self.reads.plain }.fetch_add(1, Relaxed);
    }

    /// Watches requested since the tree was loaded.
    pub fn watch_requests(&self) -> u64 {
        self.reads.watch_requests.load(Relaxed)
    }

    pub(super) fn count_watch(&self) {
        self.reads.watch_requests.fetch_add(1, Relaxed);
    }

    pub(super) fn set_gets(&mut self, success: u64, fail: u64) {
        self.reads = Arc::new(ReadCounters { success: success.into(), fail: fail.into(), ..ReadCounters::default() });
    }

    /// The number of active watchers.
    pub fn watchers(&self) -> u64 {
        self.reads.watchers.load(Relaxed)
    }

    pub(super) fn set_watchers(&self, watchers: u64) {
        self.reads.watchers.store(watchers, Relaxed);
    }

    /// Whether no change was attempted between the two copies.
    pub(super) fn is_same(&self, other: &Stats) -> bool {
        self.changes() == other.changes() && Arc::ptr_eq(&self.reads, &other.reads)
    }

    pub(super) fn write(&self, w: &mut JsonWriter) {
        let watchers = self.watchers();
        let reads = [("getsSuccess", self.gets_success()), ("getsFail", self.gets_fail())];
        let mut comma = "{\"";
        for (name, value) in reads.into_iter().chain(self.changes()).chain([("watchers", watchers)]) {
            w.raw(comma);
            w.raw(name);
            w.raw("\":");
            w.number(value);
            comma = ",\"";
        }
        w.raw("}");
    }
}
