//! Sockets and TLS, for listeners and for connections to other members.

pub mod dialing;
pub mod listen;
pub mod security;
pub mod tcp;

pub use security::SecurityError;
