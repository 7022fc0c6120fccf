//! `--bootstrap-defrag-threshold-megabytes`: defragments before clients are served, if that frees enough space.

use crate::handle::MemberHandle;
use telemetry::logging::{self, Field};

/// Defragments if that frees at least `threshold_bytes`. If it fails, the member serves nevertheless.
pub async fn defragment(handle: &MemberHandle, threshold_bytes: u64) {
    let sizes = || {
        let view = handle.view();
        (view.kv().size(), view.kv().size_in_use())
    };
    let (size, in_use) = sizes();
    if size.saturating_sub(in_use) < threshold_bytes {
        let fields: [Field<'_>; 6] = [
            ("current-db-size-bytes", size.into()),
            ("current-db-size", gotext::human_bytes(size).into()),
            ("current-db-size-in-use-bytes", in_use.into()),
            ("current-db-size-in-use", gotext::human_bytes(in_use).into()),
            ("bootstrap-defrag-threshold-bytes", threshold_bytes.into()),
            ("bootstrap-defrag-threshold", gotext::human_bytes(threshold_bytes).into()),
        ];
        return logging::info("Skipping defragmentation", &fields);
    }
    // A failure is logged there.
    drop(crate::defrag::run(handle).await);
}
