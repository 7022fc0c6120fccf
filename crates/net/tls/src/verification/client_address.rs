//! Compares the names in a client certificate with the client's address. etcd's members do this with each other.

use std::net::IpAddr;
use std::pin::Pin;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::certificate::Certificate;
use crate::error::CertError;
use crate::verification::host_names;

/// The result of a lookup.
pub type LookupFuture<'a, T> = Pin<Box<dyn Future<Output = Result<Vec<T>, String>> + Send + 'a>>;

/// Whether the result of a lookup matches the certificate.
type MatchFuture<'a> = Pin<Box<dyn Future<Output = Result<bool, String>> + Send + 'a>>;

/// Looks up hosts by name and by address.
pub trait HostLookup: Send + Sync {
    /// The addresses of a host name.
    fn addresses<'a>(&'a self, name: &'a str) -> LookupFuture<'a, IpAddr>;
    /// The host names of an address.
    fn names(&self, address: IpAddr) -> LookupFuture<'_, String>;
}

/// Checks that the certificate contains the address, or a host name that resolves to it, or a host name that it
/// resolves to. Wildcard names are only compared with the latter. Certificates without addresses and host names are
/// accepted.
pub(crate) async fn check(
    certificate: &Certificate,
    remote: IpAddr,
    host_lookup: &dyn HostLookup,
) -> Result<(), CertError> {
    let (ips, dns) = (certificate.ip_addresses(), certificate.dns_names());
    if ips.is_empty() && dns.is_empty() {
        return Ok(());
    }
    let remote = remote.to_canonical();
    if !ips.is_empty() {
        match host_names::check_host(certificate, &remote.to_string()) {
            Ok(()) => return Ok(()),
            Err(error) if dns.is_empty() => return Err(CertError::WrongAddress(error.to_string())),
            Err(_) => {}
        }
    }
    // All lookups run concurrently, because one match is sufficient, and others can take as long as a name server's
    // timeout.
    let mut lookups: FuturesUnordered<MatchFuture<'_>> = FuturesUnordered::new();
    lookups.push(Box::pin(async {
        let found = host_lookup.names(remote).await?;
        Ok(found.iter().any(|name| dns.iter().any(|pattern| matches_pattern(pattern, name))))
    }));
    for name in dns.iter().filter(|name| !name.contains('*')) {
        lookups.push(Box::pin(async {
            let found = host_lookup.addresses(name).await?;
            Ok(found.iter().any(|address| address.to_canonical() == remote))
        }));
    }
    let mut lookup_error = String::new();
    while let Some(result) = lookups.next().await {
        match result {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(failure) => lookup_error = format!(" ({failure})"),
        }
    }
    let text = format!("tls: {:?} does not match any of DNSNames {dns:?}{lookup_error}", remote.to_string());
    Err(CertError::WrongAddress(text))
}

/// Whether a host name matches a name in the certificate. A leading `*.` stands for any subdomain; elsewhere a `*`
/// stands for a part of a label.
fn matches_pattern(pattern: &str, name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name);
    if let Some(domain) = pattern.strip_prefix('*').filter(|rest| rest.starts_with('.')) {
        let start = name.len().checked_sub(domain.len());
        return start.and_then(|start| name.get(start..)).is_some_and(|end| end.eq_ignore_ascii_case(domain));
    }
    let (pattern, name): (Vec<&str>, Vec<&str>) = (pattern.split('.').collect(), name.split('.').collect());
    pattern.len() == name.len() && pattern.iter().zip(&name).all(|(pattern, label)| matches_label(pattern, label))
}

fn matches_label(pattern: &str, label: &str) -> bool {
    let Some((before, after)) = pattern.split_once('*') else { return pattern.eq_ignore_ascii_case(label) };
    let fixed = before.len() + after.len();
    !after.contains('*') && label.len() >= fixed && label.starts_with(before) && label.ends_with(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_wildcard_matches_any_subdomain() {
        for (pattern, name) in
            [("*.b.c", "a.b.c."), ("*.b.c", "a.b.c"), ("*.b.c", "x.a.B.c."), ("a.b.c", "A.b.c."), ("n*.b.c", "n1.b.c")]
        {
            assert!(matches_pattern(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in
            [("*.b.c", "b.c"), ("*.b.c", "ab.c"), ("*.b.c", "c"), ("a.b.c", "x.a.b.c"), ("n*.b.c", "m1.b.c")]
        {
            assert!(!matches_pattern(pattern, name), "{pattern} {name}");
        }
    }
}
