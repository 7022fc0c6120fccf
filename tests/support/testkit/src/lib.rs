//! What tests of several crates share: scripts with expected output, programs and clusters as child processes, and recorded sessions.

mod awkward;
pub mod cluster;
pub mod datadriven;
pub mod events;
mod eventually;
pub mod faults;
pub mod gateway;
mod golden;
pub mod history;
pub mod http;
pub mod ports;
pub mod process;
pub mod production;
pub mod server;
mod skip;
mod temp_dir;
pub mod transcripts;

pub use awkward::awkward_pairs;
pub use eventually::{WAIT_TIMEOUT, eventually};
pub use golden::golden;
pub use rng::Rng;
pub use skip::skip;
pub use temp_dir::TempDir;
