//! Sockets and TLS, for listeners and for connections to other members.

pub mod dialing;
pub mod security;
pub mod sockets;
pub mod tcp;

pub use security::SecurityError;
