//! The TCP gateway, which forwards connections, and the gRPC proxy, which forwards calls and combines equal watches and
//! reads of several clients.
//!
//! This crate talks to the cluster through `client`. It knows nothing of the internals of a member, of flags or of log
//! formats.

pub mod gateway;
pub mod grpc;
