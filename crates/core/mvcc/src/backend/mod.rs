//! The database: in-memory overlays of changes above a bolt file.
//!
//! Changes collect in the live overlay. Sealing freezes it at an entry boundary; a job then writes it to the file in
//! one bolt transaction, together with the consistent index and term of its last entry, while a new live overlay
//! collects further changes. A read sees a pinned commit of the file, the frozen overlays above it, and a snapshot of
//! the live overlay.

mod commit;
pub(crate) mod file_view;
pub(crate) mod layers;
pub(crate) mod overlay;
pub(crate) mod record_log;
pub(crate) mod scan;
mod schema;
pub(crate) mod shrink;
mod source;
mod swept;

pub use commit::{CommitJob, Committed, LeasedKeys};
pub use scan::RawScan;
pub use schema::{Bucket, MetaKey};
pub use shrink::{ShrinkJob, Shrunk};
pub use source::{SnapshotChunks, SnapshotSource};
