//! What people do to the files of a cluster, with etcd as the oracle.
//!
//! A sequence of [`Step`]s runs on etcd first, and then on Quorate as far as etcd has come. Wherever etcd has a working
//! cluster whose members agree, Quorate must have one too, with the same data or newer. [`Exception`] lists the only
//! situations in which it may refuse.
//!
//! | to add | change |
//! |---|---|
//! | a procedure | a function and its row in `generator.rs` |
//! | a step | its variant, its text in `text.rs`, its effect in `history.rs`, and its arm in `operator-real` |

mod generator;
mod history;
mod step;
mod text;

pub use generator::generate;
pub use history::{Exception, History};
pub use step::{Disk, Identity, Launch, Layout, Manner, Part, Placement, Restore, Source, Step, Tools};
pub use text::{LAYOUTS, format_steps, parse_steps};
