//! Discovers endpoints with DNS SRV records, and compares URLs by their addresses.

use std::net::ToSocketAddrs;

use resolver::{StubResolver, canonical_url};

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

/// Whether two lists of URLs lead to the same addresses. Host names are looked up only if the lists differ.
pub(crate) fn have_same_addresses(left: &[String], right: &[String]) -> bool {
    let are_equal_as = |form: fn(&str) -> String| {
        let [left, right] = [left, right].map(|urls| {
            let mut urls: Vec<String> = urls.iter().map(|url| form(url)).collect();
            urls.sort();
            urls
        });
        left == right
    };
    are_equal_as(canonical_url) || are_equal_as(|url| canonical_url(resolve(url).as_deref().unwrap_or(url)))
}

/// Replaces the host by its lowest address, as the server does. As in etcd, `localhost` equals no address.
fn resolve(url: &str) -> Option<String> {
    let url = gotext::Url::parse(url).ok().filter(|url| url.socket_path().is_none() && url.host() != "localhost")?;
    // An unknown name stays, and the caller reports the difference.
    let address = url.authority.to_socket_addrs().ok()?.min()?;
    Some(format!("{}://{address}", url.scheme))
}
