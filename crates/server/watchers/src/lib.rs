//! Delivers applied changes to watchers: each client thread has a feed and a watch hub.
//!
//! The applier fills the feeds and never waits for them. Which events a watcher gets is decided in `mvcc::watch`.

pub mod feeds;
pub mod hub;
pub mod key_watchers;
