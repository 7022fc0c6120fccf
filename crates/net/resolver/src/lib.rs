//! Looks up host names, addresses and SRV records, in the hosts file and by DNS. Error texts are those of Go's
//! resolver.
//!
//! [`StubResolver::endpoints`] finds the endpoints for clients of a cluster. The server crate does the discovery
//! between members.

mod connected_udp;
mod endpoints;
mod resolv_conf;
mod spelling;
mod stub_resolver;
mod system_resolver;

pub use endpoints::Endpoint;
pub use resolv_conf::ResolvConf;
pub use spelling::{canonical_url, find_url};
pub use stub_resolver::{LookupError, SrvRecord, StubResolver};
pub use system_resolver::SystemResolver;
