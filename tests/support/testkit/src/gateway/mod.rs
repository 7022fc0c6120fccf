//! The JSON gateway: replays recorded calls, and compares random calls with a reference.

pub mod differential;
pub mod replay;
