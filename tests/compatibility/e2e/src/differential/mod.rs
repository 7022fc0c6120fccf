//! Sends the same requests to several servers and compares the responses field by field.
//!
//! A generator creates valid and invalid requests with few keys. Each is sent to all servers in turn, and the responses
//! must be equal, except for ids and times. Watches receive the changes meanwhile, and their events must be equal too.
//! [`differences`] lists the intended differences with their reasons.

mod auth;
mod client;
pub mod differences;
mod generate;
mod normalise;
mod run;
mod watches;

pub use auth::run_auth;
pub use run::{Server, run};
