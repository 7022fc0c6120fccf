//! The audit log without I/O: which calls the [`Policy`] selects, the JSON line of an [`Event`], the [`Chain`] of hashes
//! between lines, and the [`Verifier`] that checks it. docs/audit.md describes the formats.

mod chain;
mod event;
mod policy;
pub mod rotation;
mod verify;

pub use chain::{Chain, Resumed};
pub use event::{Event, KeyAccess, Kind, Notice, Outcome, Request};
pub use policy::{Decision, Level, OnFailure, Policy};
pub use verify::{Finding, Report, Verifier};

/// No line is longer.
pub const LINE_BYTES_MAX: usize = 4 << 20;
/// The lowest limit of a line. It suits syslog: rsyslog cuts messages at 8 KiB by default.
pub const SHORT_LINE_BYTES: usize = 8000;
pub const SYSLOG_TAG: &str = "etcd-audit";
