//! The commands of the v2 API.

pub mod auth;
pub mod health;
pub mod keys;
pub mod member;
pub mod watch;
