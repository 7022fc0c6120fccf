//! Discovers endpoints with DNS SRV records, and compares URLs by their addresses.

use std::net::ToSocketAddrs;

use resolver::{StubResolver, canonical_url, find_url};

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
    let covers = |urls: &[String], others: &[String]| {
        others.iter().all(|other| {
            find_url(urls, other).is_some() || {
                let wanted = spellings(other);
                urls.iter().flat_map(|url| spellings(url)).any(|spelling| wanted.contains(&spelling))
            }
        })
    };
    left.len() == right.len() && covers(left, right) && covers(right, left)
}

/// The URL as it is, and with each address of its host: resolvers disagree on which of them comes first. As in etcd,
/// `localhost` equals no address.
fn spellings(text: &str) -> Vec<String> {
    let mut spellings = vec![canonical_url(text)];
    if let Some(url) =
        usertext::parse_url(text).ok().filter(|url| url.socket_path().is_none() && url.host() != "localhost")
    {
        // The C library doesn't find a name with a final dot in the hosts file.
        let found = url.authority.to_socket_addrs().or_else(|_| url.authority.replace(".:", ":").to_socket_addrs());
        // An unknown name has no addresses, and the caller reports the difference.
        spellings
            .extend(found.unwrap_or_default().map(|address| canonical_url(&format!("{}://{address}", url.scheme))));
    }
    spellings
}
