//! An HTTP client of the v2 API.

pub mod cluster;
pub mod members;
pub mod node;
pub mod request;
pub mod transport;
