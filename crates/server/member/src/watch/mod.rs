//! Delivers applied changes to watchers: each client thread has a feed and a watch hub.

pub mod feeds;
pub mod hub;
pub mod key_watchers;
