//! A running member: joins the services with the listeners for clients and for other members, starts it and stops it.

pub mod clients;
mod error;
mod jobs;
pub mod join;
mod peers;
mod phases;

pub use datadir::joining::procedure::JoinError;
pub use error::{ConfigError, ServeError};
pub use phases::{Ended, OpenListener, bind_all, serve, serve_with};
