//! The first start of clusters with discovery: by DNS, with both kinds of discovery services, and as a v2 proxy if the
//! cluster is full already.
//!
//! Tests that need a missing program are skipped with a message on stderr.

mod by_url;
mod configurations;
mod dns;
mod process;
mod programs;
mod public;
mod registry;
mod secured;
mod support;
mod v2_proxy;
