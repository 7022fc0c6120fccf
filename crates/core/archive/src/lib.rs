//! The continuous archive: full snapshots of the database, and between them the log entries that change data
//! (`docs/formats/archive.md`).
//!
//! [`Writer`] keeps an archive up to date from a member's log. [`Archive`] reads one: it lists what can be restored,
//! replays it to a revision or a moment ([`Replay`]), and verifies it.
//!
//! This crate uses no threads, sockets or clocks. Objects go through [`store::Store`], files through `disk`; the caller
//! passes in the time and random bytes.

mod catalog;
mod error;
mod format;
mod key;
mod marks;
mod objects;
mod replay;
pub mod retention;
pub mod store;
mod successor;
mod time;
mod times;
mod typed_time;
mod verify;
mod writer;

pub use catalog::{Archive, Span};
pub use error::{Error, Result};
pub use format::{Manifest, Position, REVISION_LAG_MAX};
pub use key::Key;
pub use marks::{Mark, Marks};
pub use objects::{check_key, has_data};
pub use replay::{Progress, Replay, Target, Workspace};
pub use successor::{forget_successor, name_successor, successor};
pub use time::Time;
pub use times::{EarlierTimes, SAVE_INTERVAL, TimesFile};
pub use typed_time::{TypedTime, Zones};
pub use verify::Verified;
pub use writer::{CLOCK_LEAD_MAX, Member, MemberCondition, Notice, Now, Run, Status, Writer, WriterOptions};
