//! Discovers endpoints with DNS SRV records.

use resolver::StubResolver;

/// The records to look up, and the endpoints to accept.
#[derive(Clone, Copy, Debug)]
pub struct SrvQuery<'a> {
    pub domain: &'a str,
    /// The suffix of the service names; may be empty.
    pub service: &'a str,
    /// Whether to accept endpoints without TLS. Otherwise they are ignored, with a message on stderr.
    pub insecure: bool,
}

/// Returns the URLs of the accepted endpoints, those with TLS first. Fails if there are no records.
pub async fn discover_endpoints(resolver: &StubResolver, query: SrvQuery<'_>) -> Result<Vec<String>, String> {
    let found = resolver.endpoints(query.domain, query.service).await?;
    let (good, plain): (Vec<_>, _) = found.into_iter().partition(|found| query.insecure || found.is_secured());
    for endpoint in plain {
        cli::errln!("ignoring discovered insecure endpoint {}", gotext::quote(&endpoint.url));
    }
    Ok(good.into_iter().map(|endpoint| endpoint.url).collect())
}
