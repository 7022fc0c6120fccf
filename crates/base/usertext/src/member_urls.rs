//! etcd's rules for the URLs at which a member listens, and which it advertises: lists of `scheme://host:port`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use gotext::{Url, split_host_port};

/// Parses a URL of a flag: `http` and `https` need a port and have no path.
pub fn parse_url(text: &str) -> Result<Url, String> {
    let text = text.trim();
    let url = Url::parse_any(text)?;
    match url.scheme.as_str() {
        "http" | "https" => {
            if split_host_port(&url.authority).is_none() {
                return Err(format!("URL address does not have the form \"host:port\": {text}"));
            }
            if !url.path.is_empty() {
                return Err(format!("URL must not contain a path: {text}"));
            }
        }
        "unix" | "unixs" => {}
        _ => return Err(format!("URL scheme must be http, https, unix, or unixs: {text}")),
    }
    Ok(url)
}

/// Parses a comma-separated list. The result is sorted and has no duplicates. Superfluous commas are ignored.
pub fn parse_url_list(text: &str) -> Result<Vec<Url>, String> {
    let words = crate::split_endpoints(&[text]);
    if words.is_empty() {
        return parse_url(text).map(|url| vec![url]);
    }
    let mut urls = words.iter().map(|word| parse_url(word)).collect::<Result<Vec<_>, _>>()?;
    urls.sort_by_key(ToString::to_string);
    urls.dedup();
    Ok(urls)
}

/// Returns an error unless the host is an IP address or `localhost`, which is required to listen on it.
pub fn check_bind(url: &Url) -> Result<(), String> {
    if url.socket_path().is_some() || url.host() == "localhost" || url.host().parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    Err(format!("expected IP in URL for binding ({url})"))
}

/// Returns an error if the host is empty, because other hosts could not use such a URL.
pub fn check_advertise(url: &Url) -> Result<(), String> {
    if url.socket_path().is_none() && url.host().is_empty() {
        return Err(format!("unexpected empty host ({url})"));
    }
    Ok(())
}

/// Formats URLs as a comma-separated list.
pub fn join_urls(urls: &[Url]) -> String {
    urls.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// The sorted URLs of each member, by name.
pub type NamedUrls = BTreeMap<String, Vec<Url>>;

/// Parses `name=url,name=url,...`. A member with several URLs appears several times.
pub fn parse_named_urls(text: &str) -> Result<NamedUrls, String> {
    let mut named = NamedUrls::new();
    for part in text.split(',').filter(|part| !part.is_empty()) {
        let (name, url) = part.split_once('=').unwrap_or((part, ""));
        if !name.is_empty() {
            named.entry(name.to_owned()).or_default().push(parse_url(url)?);
        }
    }
    for urls in named.values_mut() {
        urls.sort_by_key(ToString::to_string);
    }
    Ok(named)
}

/// Formats members as [`parse_named_urls`] reads them, sorted.
pub fn join_named_urls(named: &NamedUrls) -> String {
    let pairs = named.iter().flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")));
    let mut pairs: Vec<String> = pairs.collect();
    pairs.sort_unstable();
    pairs.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        parse_url(text).unwrap_err()
    }

    #[test]
    fn parses_like_go() {
        let url = parse_url(" HTTP://127.0.0.1:2379 ").unwrap();
        assert_eq!(
            (url.host(), url.port(), url.to_string().as_str()),
            ("127.0.0.1", Some("2379"), "http://127.0.0.1:2379")
        );
        assert_eq!(parse_url("http://[::1]:1").unwrap().host(), "::1");
        assert_eq!(parse_url("unix://localhost:2").unwrap().socket_path().unwrap(), "localhost:2");
        assert_eq!(parse_url("unix:///run/a.sock").unwrap().socket_path().unwrap(), "/run/a.sock");
        let list = parse_url_list("http://b:1,http://a:2,http://b:1").unwrap();
        assert_eq!(join_urls(&list), "http://a:2,http://b:1");
    }

    #[test]
    fn named_urls() {
        let named = parse_named_urls("b=http://y:1,a=http://x:2,,a=http://x:1").unwrap();
        assert_eq!(join_urls(&named["a"]), "http://x:1,http://x:2");
        assert_eq!(named.keys().collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(join_named_urls(&named), "a=http://x:1,a=http://x:2,b=http://y:1");
        assert_eq!(parse_named_urls("a").unwrap_err(), "URL scheme must be http, https, unix, or unixs: ");
        assert!(parse_named_urls("").unwrap().is_empty());
    }

    #[test]
    fn errors_have_the_text_of_go() {
        assert_eq!(error("127.0.0.1:1"), "parse \"127.0.0.1:1\": first path segment in URL cannot contain colon");
        assert_eq!(error("http://127.0.0.1"), "URL address does not have the form \"host:port\": http://127.0.0.1");
        assert_eq!(error("http://127.0.0.1:1/x"), "URL must not contain a path: http://127.0.0.1:1/x");
        assert_eq!(error("ftp://127.0.0.1:1"), "URL scheme must be http, https, unix, or unixs: ftp://127.0.0.1:1");
        assert_eq!(error("localhost:2379"), "URL scheme must be http, https, unix, or unixs: localhost:2379");
        assert_eq!(error("nohost"), "URL scheme must be http, https, unix, or unixs: nohost");
        assert_eq!(error("http://a:b"), "parse \"http://a:b\": invalid port \":b\" after host");
        assert_eq!(error(":1"), "parse \":1\": missing protocol scheme");
        assert_eq!(error("http://a b:1"), "parse \"http://a b:1\": invalid character \" \" in host name");
    }

    #[test]
    fn only_addresses_and_localhost_can_be_bound() {
        assert!(check_bind(&parse_url("http://localhost:1").unwrap()).is_ok());
        assert!(check_bind(&parse_url("http://0.0.0.0:1").unwrap()).is_ok());
        let named = parse_url("http://example.com:1").unwrap();
        assert_eq!(check_bind(&named).unwrap_err(), "expected IP in URL for binding (http://example.com:1)");
        assert!(check_advertise(&named).is_ok());
        let empty = parse_url("http://:1").unwrap();
        assert_eq!(check_advertise(&empty).unwrap_err(), "unexpected empty host (http://:1)");
    }
}
