//! Compares URLs after resolving their host names.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use resolver::{LookupError, StubResolver, canonical_url};
use tokio::time::{Instant, sleep, timeout_at};

use config::{Url, quote};
use telemetry::logging::{self, Value};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Why two lists of URLs don't have the same addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("len([{}]) != len([{}])", quote_all(.left), quote_all(.right))]
    Count { left: Vec<String>, right: Vec<String> },
    #[error("failed to resolve {} ({source})", quote(.url))]
    Unresolved { url: String, source: ResolveError },
    #[error("resolved urls: {} != {}", quote(.left), quote(.right))]
    Different { left: String, right: String },
}

/// Why the host of a URL has no address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResolveError {
    #[error("context deadline exceeded")]
    Timeout,
    #[error(transparent)]
    Lookup(#[from] LookupError),
}

fn quote_all(texts: &[String]) -> String {
    texts.iter().map(|text| quote(text)).collect::<Vec<_>>().join(" ")
}

/// The result of resolving URLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolved {
    /// Each URL with a host name or an unusual spelling, and the same URL with an address in its usual form.
    pub urls: BTreeMap<String, String>,
    /// The error for the first name that could not be resolved.
    pub error: Option<UrlError>,
}

/// Resolves the hosts of URLs. Repeats failed look-ups every second until the timeout of `resolver`. Texts that are not
/// URLs are skipped.
pub async fn resolve_urls<'a>(resolver: &StubResolver, urls: impl IntoIterator<Item = &'a str>) -> Resolved {
    let deadline = Instant::now() + resolver.retry_timeout();
    let mut resolved = Resolved::default();
    for text in urls {
        let Ok(url) = usertext::parse_url(text) else { continue };
        match resolve(resolver, &url, deadline).await {
            Ok(Some(found)) => drop(resolved.urls.insert(text.to_owned(), found)),
            Ok(None) => {}
            Err(source) => {
                resolved.error = resolved.error.or(Some(UrlError::Unresolved { url: text.to_owned(), source }))
            }
        }
    }
    resolved
}

/// Checks that two lists of URLs have the same addresses.
pub(super) async fn check_same(resolver: &StubResolver, left: &[Url], right: &[Url]) -> Result<(), UrlError> {
    let sorted = |urls: &[Url]| {
        let mut texts: Vec<String> = urls.iter().map(|url| canonical_url(&url.to_string())).collect();
        texts.sort();
        texts
    };
    let mut left = sorted(left);
    let mut right = sorted(right);
    if left.len() != right.len() {
        return Err(UrlError::Count { left, right });
    }
    if left == right {
        return Ok(());
    }
    let resolved = resolve_urls(resolver, left.iter().chain(&right).map(String::as_str)).await;
    if let Some(why) = resolved.error {
        return Err(why);
    }
    for texts in [&mut left, &mut right] {
        texts.iter_mut().for_each(|text| {
            if let Some(found) = resolved.urls.get(text) {
                text.clone_from(found);
            }
        });
        texts.sort();
    }
    match left.iter().zip(&right).find(|(left, right)| left != right) {
        Some((left, right)) => Err(UrlError::Different { left: left.clone(), right: right.clone() }),
        None => Ok(()),
    }
}

/// Replaces the host by an address in its usual form. `None` if the URL stays as it is.
async fn resolve(resolver: &StubResolver, url: &Url, deadline: Instant) -> Result<Option<String>, ResolveError> {
    let host = url.host();
    if url.socket_path().is_some() || host == "localhost" || host.parse::<std::net::IpAddr>().is_ok() {
        let text = url.to_string();
        return Ok(Some(canonical_url(&text)).filter(|canonical| *canonical != text));
    }
    let url_fields = || [("url", Value::from(url.to_string())), ("host", (&url.authority).into())];
    loop {
        let looked_up = timeout_at(deadline, address(resolver, url)).await.map_err(|_elapsed| ResolveError::Timeout);
        let why = match looked_up.and_then(|found| Ok(found?)) {
            Ok(found) => {
                let mut fields = url_fields().to_vec();
                fields.push(("resolved-addr", found.to_string().into()));
                logging::info("resolved URL Host", &fields);
                return Ok(Some(format!("{}://{found}", url.scheme)));
            }
            Err(why) => why,
        };
        let mut fields = url_fields().to_vec();
        fields.extend([("retry-interval", Value::from(RETRY_INTERVAL)), ("error", why.to_string().into())]);
        logging::warn("failed to resolve URL Host", &fields);
        if Instant::now() + RETRY_INTERVAL >= deadline {
            logging::warn("failed to resolve URL Host; returning", &fields);
            return Err(why);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Chooses the lowest address of the host, IPv4 before IPv6, so that the order of the DNS response does not matter.
async fn address(resolver: &StubResolver, url: &Url) -> Result<SocketAddr, LookupError> {
    let found = addresses(resolver, url).await?;
    found.first().copied().ok_or_else(|| LookupError::NoSuchHost { name: url.host().to_owned() })
}

/// All addresses of the URL's host; never empty.
pub(super) async fn addresses(resolver: &StubResolver, url: &Url) -> Result<Vec<SocketAddr>, LookupError> {
    let port = url.port().unwrap_or_default();
    let invalid = |_| LookupError::Invalid(format!("address {}: invalid port", url.authority));
    let port: u16 = port.parse().map_err(invalid)?;
    let found = resolver.addresses(url.host()).await?;
    Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}
