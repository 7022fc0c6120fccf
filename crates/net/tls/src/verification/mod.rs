//! Decides which certificates are accepted.

pub(crate) mod chain;
pub(crate) mod client_address;
pub(crate) mod host_names;
mod name_constraints;
pub(crate) mod verifier;
