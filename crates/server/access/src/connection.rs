//! What a connection reveals about its client besides the address.

use std::sync::Arc;

/// Determined once per connection, and passed in the extensions of each of its requests if it is not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnInfo {
    /// The common name in the client's certificate, if the listener requires and verifies certificates
    /// (`--client-cert-auth`). `None` if the certificate has none.
    pub common_name: Option<Arc<str>>,
}

/// The common name of a client of the JSON gateway. It identifies the caller in limits and logs, but grants no
/// permissions.
#[derive(Clone, Debug)]
pub struct GatewayName(pub Arc<str>);

/// The common name of a request's client, whichever interface it uses.
pub fn common_name(extensions: &http::Extensions) -> Option<Arc<str>> {
    let direct = extensions.get::<ConnInfo>().and_then(|conn| conn.common_name.clone());
    direct.or_else(|| extensions.get::<GatewayName>().map(|name| name.0.clone()))
}
