//! The JSON mapping of etcd's v3 API: the paths of the gRPC gateway, and the conversion between JSON and encoded
//! Protobuf messages.
//!
//! The conversion uses a table that `cargo xtask codegen` generates from the `.proto` files. This crate does no I/O.
//!
//! `pbjson` converts only to and from decoded Rust structs and knows no HTTP routes, whereas the gateway passes encoded
//! messages to the gRPC services and must escape strings as Go does.

mod converter;
mod from_json;
mod generated;
mod integer;
mod splitter;
pub mod table;
mod to_json;

pub use converter::Converter;
pub use from_json::{JsonError, from_json};
pub use splitter::Splitter;
pub use to_json::{Escape, WireError, to_json};

/// The OpenAPI document of the gateway.
pub const OPENAPI: &str = include_str!("generated/openapi.json");

#[cfg(test)]
mod tests;
